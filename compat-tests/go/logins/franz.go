package logins

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"weir/compat/checks"
)

type franz struct{}

func (franz) connect(as login, options ...kgo.Opt) *kgo.Client {
	mechanisms := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: as.user, Pass: as.secret}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: as.user, Pass: as.secret}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: as.user, Pass: as.secret}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: as.secret}.AsMechanism(),
	}
	if as.mechanism != "" {
		options = append(options, kgo.SASL(mechanisms[as.mechanism]))
	}
	return checks.Must(kgo.NewClient(append(options, kgo.SeedBrokers(as.address), kgo.DialTLSConfig(as.tls()))...))
}

func (f franz) write(ctx context.Context, as login, values []string) error {
	client := f.connect(as, kgo.DefaultProduceTopic(as.topic))
	defer client.Close()
	// A producer would try again and again.
	if err := client.Ping(ctx); err != nil {
		return err
	}
	var all []*kgo.Record
	for _, value := range values {
		all = append(all, kgo.StringRecord(value))
	}
	return client.ProduceSync(ctx, all...).FirstErr()
}

func (f franz) read(ctx context.Context, as login, group string, wantsMore func([]byte) bool) error {
	client := f.connect(as, kgo.ConsumerGroup(group), kgo.ConsumeTopics(as.topic))
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			if !wantsMore(record.Value) {
				return client.CommitRecords(ctx, record)
			}
		}
	}
}

// The challenge with which a token is refused ends the login in the library.
func (franz) isRefusal(err error) bool {
	return errors.Is(err, kerr.SaslAuthenticationFailed) || err != nil && strings.Contains(err.Error(), "unexpected data in oauth response")
}
