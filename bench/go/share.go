package main

import (
	"crypto/rand"
	"encoding/base64"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sharedRecords, sharedBytes = 100, 100
	// Batches that wait in each partition: who takes one writes another.
	waitingBatches = 40
	shareVersion   = 2
	accept         = 1
)

// sharer is a member of the share group that has the topic's name. It has one partition, and a connection for its session.
type sharer struct {
	*connection
	beat       kmsg.ShareGroupHeartbeatRequest
	assigned   []partition
	own        partition
	id         string
	session    int32
	held       []int64
	topic      string
	refillWith []byte
}

// shareGroup: each member fetches a batch, and acknowledges every record by a request whose answer it waits for.
func shareGroup(address, topic string, size, partitions int, warm, length time.Duration) {
	common, batch, earliest := connect(address), plainBatch(sharedRecords, sharedBytes), "earliest"
	ask(common, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: &earliest}}}}},
		1, func(answer *kmsg.IncrementalAlterConfigsResponse) int16 { return answer.Resources[0].ErrorCode })
	for index := range waitingBatches * partitions {
		common.produce(nil, topic, int32(index%partitions), batch)
	}
	common.awaitCoordinator(topic, 0)
	members, loops := make([]*sharer, size), make([]func(), size)
	for index := range members {
		uuid := make([]byte, 16)
		must(rand.Read(uuid))
		id := base64.RawURLEncoding.EncodeToString(uuid)
		members[index] = &sharer{connection: connect(address), id: id, topic: topic, refillWith: batch,
			beat: kmsg.ShareGroupHeartbeatRequest{GroupID: topic, MemberID: id, SubscribedTopicNames: []string{topic}}}
		loops[index] = members[index].acknowledgeOne
	}
	interval := join(common, members)
	ended, left := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(left)
		for isLast := false; !isLast; {
			select {
			case <-time.After(interval):
			case <-ended:
				isLast = true
			}
			for _, m := range members {
				if isLast {
					m.beat.MemberEpoch = -1
				}
				m.heartbeat(common)
			}
		}
	}()
	repeat(loops, warm, 0)
	measure(func() map[string]any { return found("requests", repeat(loops, length, 0), 1, sharedBytes) })
	close(ended)
	<-left
}

// join ends when all members have one epoch and one partition each, and says how often they are to ask from then on.
func join(common *connection, members []*sharer) (interval time.Duration) {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		isSettled := true
		for _, m := range members {
			interval = m.heartbeat(common)
			isSettled = isSettled && len(m.assigned) == 1 && m.beat.MemberEpoch == members[0].beat.MemberEpoch
		}
		if isSettled {
			for _, m := range members {
				m.own = m.assigned[0]
			}
			return interval
		}
	}
	fail("not so after %v: each member has one partition", patience)
	return 0
}

func (m *sharer) heartbeat(common *connection) time.Duration {
	answer := ask(common, &m.beat, 1, func(answer *kmsg.ShareGroupHeartbeatResponse) int16 { return answer.ErrorCode })
	m.beat.MemberEpoch, m.beat.SubscribedTopicNames = answer.MemberEpoch, nil
	if answer.Assignment != nil {
		m.assigned = nil
		for _, topic := range answer.Assignment.TopicPartitions {
			for _, number := range topic.Partitions {
				m.assigned = append(m.assigned, partition{topic.TopicID, number})
			}
		}
	}
	return time.Duration(answer.HeartbeatIntervalMillis) * time.Millisecond
}

func (m *sharer) acknowledgeOne() {
	for end := time.Now().Add(patience); len(m.held) == 0; m.acquire() {
		if time.Now().After(end) {
			fail("no records after %v", patience)
		}
	}
	request := &kmsg.ShareAcknowledgeRequest{GroupID: &m.topic, MemberID: &m.id, ShareSessionEpoch: m.session,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.own.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			Partition: m.own.number, AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{
				FirstOffset: m.held[0], LastOffset: m.held[0], AcknowledgeTypes: []int8{accept}}}}}}}}
	answer := ask(m.connection, request, shareVersion, func(answer *kmsg.ShareAcknowledgeResponse) int16 { return answer.ErrorCode })
	check(kerr.ErrorForCode(answer.Topics[0].Partitions[0].ErrorCode))
	m.session, m.held = m.session+1, m.held[1:]
}

// acquire waits for a batch, half a second at most. No record may come twice.
func (m *sharer) acquire() {
	request := &kmsg.ShareFetchRequest{GroupID: &m.topic, MemberID: &m.id, ShareSessionEpoch: m.session, MaxWaitMillis: 500,
		MinBytes: 1, MaxBytes: int32(len(m.refillWith)), MaxRecords: sharedRecords, BatchSize: sharedRecords,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.own.topic,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: m.own.number}}}}}
	answer := ask(m.connection, request, shareVersion, func(answer *kmsg.ShareFetchResponse) int16 { return answer.ErrorCode })
	m.session++
	for _, topic := range answer.Topics {
		for _, part := range topic.Partitions {
			if err := kerr.ErrorForCode(part.ErrorCode); !kerr.IsRetriable(err) {
				check(err)
			}
			for _, acquired := range part.AcquiredRecords {
				if acquired.DeliveryCount != 1 || endOf(part.Records) <= acquired.LastOffset {
					fail("%+v came before, or without its records", acquired)
				}
				for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
					m.held = append(m.held, offset)
				}
			}
		}
	}
	for range len(m.held) / sharedRecords {
		m.produce(nil, m.topic, m.own.number, m.refillWith)
	}
}
