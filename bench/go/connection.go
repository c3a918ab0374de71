package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	patience = 2 * time.Minute
	// Shorter than any client's pause before it asks again.
	retryPause = time.Millisecond
)

// connection has one request in flight.
type connection struct {
	socket    net.Conn
	reader    *bufio.Reader
	formatter *kmsg.RequestFormatter
	out, in   []byte
}

func connect(address string) *connection {
	socket := must(net.Dial("tcp", address))
	return &connection{socket: socket, reader: bufio.NewReaderSize(socket, 16<<10),
		formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID("bench"))}
}

// ask sends a request of a flexible version, again while the code that is read from its answer says so. The answer's records
// last until the next request.
func ask[R kmsg.Response](c *connection, request kmsg.Request, version int16, code func(R) int16) R {
	request.SetVersion(version)
	c.out = c.formatter.AppendRequest(c.out[:0], request, 0)
	end := time.Now().Add(patience)
	check(c.socket.SetDeadline(end))
	for {
		must(c.socket.Write(c.out))
		length := int(binary.BigEndian.Uint32(must(c.reader.Peek(4))))
		c.in = slices.Grow(c.in[:0], 4+length)[:4+length]
		must(io.ReadFull(c.reader, c.in))
		answer := request.ResponseKind()
		// Behind the length, the correlation id, and no tags.
		check(answer.ReadFrom(c.in[9:]))
		err := kerr.ErrorForCode(code(answer.(R)))
		if err == nil {
			return answer.(R)
		}
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) || time.Now().Add(time.Second).After(end) {
			fail("%s: %v", kmsg.NameForKey(request.Key()), err)
		}
		time.Sleep(retryPause)
	}
}

// awaitCoordinator waits until a group (kind 0) or a transactional id (kind 1) has one.
func (c *connection) awaitCoordinator(key string, kind int8) {
	request := &kmsg.FindCoordinatorRequest{CoordinatorKey: key, CoordinatorType: kind}
	ask(c, request, 3, func(answer *kmsg.FindCoordinatorResponse) int16 { return answer.ErrorCode })
}

// fetch reads what is committed: the batch at the offset, and as many more as fit. It waits for a second at most.
func (c *connection) fetch(topic string, partition int32, offset int64, bytes int) []byte {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = partition, offset, int32(bytes)
	request := kmsg.NewPtrFetchRequest()
	request.MaxWaitMillis, request.MinBytes, request.IsolationLevel = 1000, 1, 1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	answer := ask(c, request, 12, func(answer *kmsg.FetchResponse) int16 { return answer.Topics[0].Partitions[0].ErrorCode })
	return answer.Topics[0].Partitions[0].RecordBatches
}

// produce writes a batch with acks=all, in a transaction if it has an id, and gives its first offset.
func (c *connection) produce(id *string, topic string, partition int32, batch []byte) int64 {
	request := &kmsg.ProduceRequest{TransactionID: id, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}}}}
	answer := ask(c, request, 12, func(answer *kmsg.ProduceResponse) int16 { return answer.Topics[0].Partitions[0].ErrorCode })
	return answer.Topics[0].Partitions[0].BaseOffset
}
