package sarama

import (
	"fmt"
	"time"

	"github.com/IBM/sarama"

	"weir/compat/checks"
	"weir/compat/client"
	"weir/compat/record"
)

type transactor struct {
	producer
}

// Transactor is client.Transactional's.
func (c *Client) Transactor(id, topic string, timeout time.Duration) (client.Transactor, error) {
	return c.transactor(id, topic, timeout)
}

func (c *Client) transactor(id, topic string, timeout time.Duration) (*transactor, error) {
	config := settings()
	config.Producer.Return.Successes = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Flush.Frequency = 5 * time.Millisecond
	config.Producer.Transaction.ID, config.Producer.Transaction.Timeout = id, timeout
	pause := 100 * time.Millisecond
	config.Producer.Retry.Max, config.Producer.Retry.Backoff = int(checks.Patience/pause), pause
	config.Producer.Transaction.Retry.Max, config.Producer.Transaction.Retry.Backoff = int(checks.Patience/pause), pause
	made, err := sarama.NewSyncProducer(client.Addresses(c.bootstrap), config)
	if err != nil {
		return nil, err
	}
	return &transactor{producer{made, topic}}, nil
}

func (t *transactor) Send(records []record.Record) []client.Answer {
	if raw := t.producer.producer; raw.TxnStatus()&sarama.ProducerTxnFlagInTransaction == 0 {
		if err := raw.BeginTxn(); err != nil {
			return []client.Answer{{Err: err}}
		}
	}
	return t.producer.Send(records)
}

func (t *transactor) End(commits bool) error {
	if commits {
		return t.producer.producer.CommitTxn()
	}
	return t.producer.producer.AbortTxn()
}

// Copy is client.Transactional's. It reads by assignment, and commits in the group's name.
func (c *Client) Copy(copy client.Copy) ([]record.Record, error) {
	copier, err := c.transactor(copy.Group, copy.To, client.LongTimeout)
	if err != nil {
		return nil, err
	}
	defer copier.Close()
	committed, err := c.Committed(copy.Group, copy.From, 1)
	if err != nil {
		return nil, err
	}
	start := max(0, committed[0].At)
	reader, err := c.Reader(copy.From, map[int32]int64{0: start}, client.ReaderOptions{ReadCommitted: true})
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	read, err := reader.Read(copy.Count, checks.Patience)
	if err != nil {
		return read, err
	}
	for _, answer := range copier.Send(read) {
		if answer.Err != nil {
			return read, answer.Err
		}
	}
	offsets := map[string][]*sarama.PartitionOffsetMetadata{copy.From: {{Offset: start + int64(len(read)), LeaderEpoch: -1}}}
	if err := copier.producer.producer.AddOffsetsToTxn(offsets, copy.Group); err != nil {
		return read, fmt.Errorf("adding offsets: %w", err)
	}
	return read, copier.End(copy.Commits)
}
