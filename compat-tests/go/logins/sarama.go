//go:build !franzonly

package logins

import (
	"context"
	"errors"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

type ibm struct{}

func init() { libraries["sarama"] = ibm{} }

func (ibm) config(as login) *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Net.MaxOpenRequests = 1
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Net.TLS.Enable, config.Net.TLS.Config = true, as.tls()
	login := &config.Net.SASL
	login.Enable, login.Mechanism, login.User, login.Password = as.mechanism != "", sarama.SASLMechanism(as.mechanism), as.user, as.secret
	login.TokenProvider = token(as.secret)
	hashes := map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}
	login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{hash: hashes[as.mechanism]} }
	return config
}

func (i ibm) write(_ context.Context, as login, values []string) error {
	producer, err := sarama.NewSyncProducer([]string{as.address}, i.config(as))
	if err != nil {
		return err
	}
	var all []*sarama.ProducerMessage
	for _, value := range values {
		all = append(all, &sarama.ProducerMessage{Topic: as.topic, Value: sarama.StringEncoder(value)})
	}
	return errors.Join(producer.SendMessages(all), producer.Close())
}

func (i ibm) read(ctx context.Context, as login, group string, wantsMore func([]byte) bool) error {
	consumer, err := sarama.NewConsumerGroup([]string{as.address}, group, i.config(as))
	if err != nil {
		return err
	}
	return errors.Join(consumer.Consume(ctx, []string{as.topic}, handler(wantsMore)), consumer.Close())
}

func (ibm) isRefusal(err error) bool { return errors.Is(err, sarama.ErrSASLAuthenticationFailed) }

type token string

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

// conversation is SCRAM, which sarama leaves to the program.
type conversation struct {
	hash scram.HashGeneratorFcn
	*scram.ClientConversation
}

func (c *conversation) Begin(user, password, actingAs string) error {
	client, err := c.hash.NewClient(user, password, actingAs)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

// handler ends the session when it wants no more.
type handler func([]byte) bool

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (wantsMore handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		if !wantsMore(message.Value) {
			break
		}
	}
	return nil
}
