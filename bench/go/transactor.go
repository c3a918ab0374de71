package main

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Where a batch has its fields.
const (
	lengthAt, crcAt, attributesAt, lastDeltaAt = 8, 17, 21, 23
	producerAt, epochAt, sequenceAt            = 43, 51, 53
	transactional                              = 0x10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// transactor speaks version 2 of transactions, as Java 4.3 does: partitions join by being written to, and each end raises the
// epoch. A transaction has one batch.
type transactor struct {
	*connection
	id       string
	producer int64
	epoch    int16
}

func newTransactor(address, id string) *transactor {
	c := connect(address)
	c.awaitCoordinator(id, 1)
	request := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
	answer := ask(c, request, 5, func(answer *kmsg.InitProducerIDResponse) int16 { return answer.ErrorCode })
	return &transactor{c, id, answer.ProducerID, answer.ProducerEpoch}
}

// send makes the batch this producer's, and gives its first offset.
func (t *transactor) send(topic string, partition int32, batch []byte) int64 {
	binary.BigEndian.PutUint64(batch, 0)
	binary.BigEndian.PutUint16(batch[attributesAt:], transactional)
	binary.BigEndian.PutUint64(batch[producerAt:], uint64(t.producer))
	binary.BigEndian.PutUint16(batch[epochAt:], uint16(t.epoch))
	binary.BigEndian.PutUint32(batch[sequenceAt:], 0)
	return t.produce(&t.id, topic, partition, sealed(batch))
}

// sendOffset adds an offset of the group that has the name of the transactional id.
func (t *transactor) sendOffset(topic string, partition int32, offset int64) {
	request := &kmsg.TxnOffsetCommitRequest{TransactionalID: t.id, Group: t.id, ProducerID: t.producer, ProducerEpoch: t.epoch,
		Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset, LeaderEpoch: -1}}}}}
	ask(t.connection, request, 5, func(answer *kmsg.TxnOffsetCommitResponse) int16 { return answer.Topics[0].Partitions[0].ErrorCode })
}

func (t *transactor) commit() {
	request := &kmsg.EndTxnRequest{TransactionalID: t.id, ProducerID: t.producer, ProducerEpoch: t.epoch, Commit: true}
	answer := ask(t.connection, request, 5, func(answer *kmsg.EndTxnResponse) int16 { return answer.ErrorCode })
	t.producer, t.epoch = answer.ProducerID, answer.ProducerEpoch
}

// plainBatch is one of no producer, with so many values of so many bytes.
func plainBatch(count, bytes int) []byte {
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: int32(count - 1), FirstTimestamp: now,
		MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: int32(count)}
	for index := range count {
		record := kmsg.Record{OffsetDelta: int32(index), Value: make([]byte, bytes)}
		// A length of 0 takes one byte.
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		batch.Records = record.AppendTo(batch.Records)
	}
	encoded := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[lengthAt:], uint32(len(encoded)-lengthAt-4))
	return sealed(encoded)
}

func sealed(batch []byte) []byte {
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[attributesAt:], castagnoli))
	return batch
}

// endOf is the offset behind the last of some whole batches.
func endOf(batches []byte) (end int64) {
	for len(batches) > 0 {
		end = int64(binary.BigEndian.Uint64(batches)) + int64(binary.BigEndian.Uint32(batches[lastDeltaAt:])) + 1
		batches = batches[lengthAt+4+binary.BigEndian.Uint32(batches[lengthAt:]):]
	}
	return end
}
