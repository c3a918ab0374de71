//go:build !franzonly

package logins

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"

	"weir/compat/checks"
)

type segmentio struct{}

func init() { libraries["kafka-go"] = segmentio{} }

func (segmentio) mechanism(as login) sasl.Mechanism {
	switch as.mechanism {
	case "PLAIN":
		return plain.Mechanism{Username: as.user, Password: as.secret}
	case "SCRAM-SHA-256":
		return checks.Must(scram.Mechanism(scram.SHA256, as.user, as.secret))
	case "SCRAM-SHA-512":
		return checks.Must(scram.Mechanism(scram.SHA512, as.user, as.secret))
	}
	return nil
}

func (s segmentio) write(ctx context.Context, as login, values []string) error {
	transport := &kafka.Transport{TLS: as.tls(), SASL: s.mechanism(as), DialTimeout: checks.Patience}
	defer transport.CloseIdleConnections()
	writer := &kafka.Writer{Addr: kafka.TCP(as.address), Topic: as.topic, RequiredAcks: kafka.RequireAll, BatchSize: len(values), Transport: transport}
	var all []kafka.Message
	for _, value := range values {
		all = append(all, kafka.Message{Value: []byte(value)})
	}
	return errors.Join(writer.WriteMessages(ctx, all...), writer.Close())
}

func (s segmentio) read(ctx context.Context, as login, group string, wantsMore func([]byte) bool) error {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{as.address}, GroupID: group, Topic: as.topic,
		MaxWait: 100 * time.Millisecond, Dialer: &kafka.Dialer{TLS: as.tls(), SASLMechanism: s.mechanism(as)}})
	defer reader.Close()
	for {
		message, err := reader.FetchMessage(ctx)
		if err != nil {
			return err
		}
		if !wantsMore(message.Value) {
			return reader.CommitMessages(ctx, message)
		}
	}
}

func (segmentio) isRefusal(err error) bool { return errors.Is(err, kafka.SASLAuthenticationFailed) }
