package franz

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weir/compat/client"
)

type shareMember struct {
	client *kgo.Client
	mutex  sync.Mutex
	// Of acknowledgements since the last commit.
	failure error
}

// ConfigureGroup is client.Sharing's.
func (c *Client) ConfigureGroup(group string, settings map[string]string) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for name, value := range settings {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	ctx, cancel := patient()
	defer cancel()
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	answer, err := request.RequestWith(ctx, c.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(answer.Resources[0].ErrorCode)
}

// ShareMember is client.Sharing's.
func (c *Client) ShareMember(topic string) (client.ShareMember, error) {
	m := &shareMember{}
	var err error
	m.client, err = kgo.NewClient(append(common(c.bootstrap), kgo.ShareGroup(topic), kgo.ConsumeTopics(topic),
		kgo.MaxConcurrentFetches(0), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			m.mutex.Lock()
			defer m.mutex.Unlock()
			m.failure = errors.Join(m.failure, results.Error())
		}))...)
	return m, err
}

func (m *shareMember) Poll() ([]client.Delivery, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	fetches := m.client.PollFetches(ctx)
	var deliveries []client.Delivery
	fetches.EachRecord(func(each *kgo.Record) {
		deliveries = append(deliveries, client.Delivery{Record: fromLibrary(each), Count: int(each.DeliveryCount()),
			Acknowledge: func(fate client.Fate) { each.Ack(kgo.AckStatus(fate)) }})
	})
	if err := fetches.Err(); !errors.Is(err, context.DeadlineExceeded) {
		return deliveries, err
	}
	return deliveries, nil
}

func (m *shareMember) Commit() error {
	ctx, cancel := patient()
	defer cancel()
	err := m.client.FlushAcks(ctx)
	m.mutex.Lock()
	defer m.mutex.Unlock()
	err, m.failure = errors.Join(err, m.failure), nil
	return err
}

func (m *shareMember) Close() { m.client.Close() }
