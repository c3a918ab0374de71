package matrix

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"weir/compat/checks"
	"weir/compat/client"
)

// awaitKnown waits until all of several brokers list so many partitions: they learn of a change one after the other, and a
// library chooses whom it asks. One that was killed learns before it serves again.
func (c *Cluster) awaitKnown(topic string, partitions int) {
	if c.replicas() == 1 {
		return
	}
	for _, address := range client.Addresses(c.Bootstrap()) {
		checks.Eventually(address+" knows "+topic, func() bool {
			known, err := partitionsKnown(address, topic)
			return checks.MetTheDead(err) || checks.Must(known, err) == partitions
		})
	}
}

func partitionsKnown(address, topic string) (int, error) {
	connection, err := net.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer func() { _ = connection.Close() }()
	_ = connection.SetDeadline(time.Now().Add(checks.Patience))
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	if _, err := connection.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &request, 0)); err != nil {
		return 0, err
	}
	var head struct{ Length, Correlation int32 }
	if err := binary.Read(connection, binary.BigEndian, &head); err != nil {
		return 0, err
	}
	var body bytes.Buffer
	if _, err := io.CopyN(&body, connection, int64(head.Length-4)); err != nil {
		return 0, err
	}
	var answer kmsg.MetadataResponse
	if err := answer.ReadFrom(body.Bytes()); err != nil {
		return 0, err
	}
	return len(answer.Topics[0].Partitions), nil
}
