package franz

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"weir/compat/checks"
	"weir/compat/client"
	"weir/compat/record"
)

type transactor struct {
	producer
	isOpen bool
}

func transactional(id, topic string, timeout time.Duration) []kgo.Opt {
	return []kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(timeout), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(20), kgo.ProducerLinger(5 * time.Millisecond),
		kgo.RetryTimeout(checks.Patience)}
}

// Transactor is client.Transactional's.
func (c *Client) Transactor(id, topic string, timeout time.Duration) (client.Transactor, error) {
	made, err := kgo.NewClient(append(common(c.bootstrap), transactional(id, topic, timeout)...)...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := patient()
	defer cancel()
	if _, _, err := made.ProducerID(ctx); err != nil {
		made.Close()
		return nil, err
	}
	return &transactor{producer: producer{made}}, nil
}

func (t *transactor) Send(records []record.Record) []client.Answer {
	if !t.isOpen {
		if err := t.client.BeginTransaction(); err != nil {
			return []client.Answer{{Err: err}}
		}
		t.isOpen = true
	}
	return t.producer.Send(records)
}

func (t *transactor) End(commits bool) error {
	ctx, cancel := patient()
	defer cancel()
	t.isOpen = false
	return t.client.EndTransaction(ctx, kgo.TransactionEndTry(commits))
}

// Copy is client.Transactional's. The library aborts by itself when it is unsure of its group; the round is then made again.
func (c *Client) Copy(copy client.Copy) ([]record.Record, error) {
	settings := append(c.groupOptions(client.GroupOptions{Group: copy.Group, Topic: copy.From}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	session, err := kgo.NewGroupTransactSession(append(settings, transactional(copy.Group, copy.To, client.LongTimeout)...)...)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	ctx, cancel := patient()
	defer cancel()
	for {
		read, err := poll(ctx, session.Client(), copy.Count, false)
		if err != nil {
			return read, err
		}
		if err := session.Begin(); err != nil {
			return read, err
		}
		for _, answer := range (&producer{session.Client()}).Send(read) {
			if answer.Err != nil {
				return read, answer.Err
			}
		}
		committed, err := session.End(ctx, kgo.TransactionEndTry(copy.Commits))
		if err != nil || committed == copy.Commits {
			return read, err
		}
		if !checks.WithKills {
			return read, errors.New("the library aborted instead of committing")
		}
	}
}
