package matrix

import (
	"errors"
	"fmt"
	"maps"
	"time"

	"weir/compat/checks"
	"weir/compat/client"
	"weir/compat/record"
)

const (
	shortestLock, longestLock    = time.Second, 16 * time.Second
	deliveryLimit, judgedRecords = 3, 9
)

// shares are the checks of a library that has share groups. A group has its topic's name.
type shares struct {
	*Cluster
	library client.Sharing
}

func (c *Cluster) registerShares(all *checks.Checks) {
	library, has := c.Client.(client.Sharing)
	if !has {
		return
	}
	s := shares{c, library}
	all.Add("share.queue", s.queue)
	// A leader's death ends locks, and may lose a count of deliveries.
	if !checks.WithKills {
		all.Add("share.release", s.release)
		all.Add("share.lock", func() string { return s.lock(shortestLock) })
		all.Add("share.renew", func() string { return s.renew(shortestLock) })
		all.Add("share.read_committed", s.readCommitted)
	}
}

// release: what is accepted or rejected comes once; what is released, as often as the group allows.
func (s shares) release() string {
	topic := s.topic("share-release", 1, map[string]string{"share.delivery.count.limit": fmt.Sprint(deliveryLimit)})
	sent, counts := s.append(topic, judgedRecords), make([]int, judgedRecords)
	fates := []client.Fate{client.Accept, client.Reject, client.Release}
	member := s.member(topic)
	defer member.Close()
	for due := judgedRecords / len(fates) * (2 + deliveryLimit); due > 0; checks.OK(member.Commit(), "acknowledging") {
		for _, each := range take(member) {
			fate := fates[int(each.Offset)%len(fates)]
			counts[each.Offset]++
			checks.Equal(sent[each.Offset].Line(), each.Line(), "record")
			checks.Equal(counts[each.Offset], each.Count, "the count of deliveries")
			checks.True(each.Count == 1 || fate == client.Release && each.Count <= deliveryLimit, "too often: %v", counts)
			each.Acknowledge(fate)
			due--
		}
	}
	member.Close()
	last, next := s.append(topic, 1), s.member(topic)
	defer next.Close()
	record.Same(last, accept(next, 1))
	return fmt.Sprintf("%d records, a third of them %d times", judgedRecords, deliveryLimit)
}

// lock: a record whose lock has run out goes to another consumer, and the first can no longer accept it.
func (s shares) lock(lock time.Duration) string {
	topic := s.locking("share-lock", lock)
	sent, slow := s.append(topic, 1), s.member(topic)
	defer slow.Close()
	held := take(slow)[0]
	other := s.member(topic)
	defer other.Close()
	again := take(other)[0]
	record.Same(sent, []record.Record{again.Record})
	checks.True(again.Count > held.Count, "delivery %d after %d", again.Count, held.Count)
	held.Acknowledge(client.Accept)
	err := slow.Commit()
	if err == nil && lock < longestLock {
		// On a busy machine the other's lock runs out too, and a fetch of the first gets the record back.
		return s.lock(2 * lock)
	}
	checks.Equal(client.InvalidRecordState, s.Code(err), "the error of a late acknowledgement")
	return fmt.Sprintf("delivery %d went to another, with locks of %v", again.Count, lock)
}

// renew: a record that is renewed can be accepted after twice the time of its lock.
func (s shares) renew(lock time.Duration) string {
	topic := s.locking("share-renew", lock)
	s.append(topic, 1)
	member := s.member(topic)
	defer member.Close()
	held := take(member)[0]
	var err error
	for end := time.Now().Add(2 * lock); err == nil && time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		held.Acknowledge(client.Renew)
		err = member.Commit()
	}
	held.Acknowledge(client.Accept)
	if err = errors.Join(err, member.Commit()); err != nil && lock < longestLock {
		// On a busy machine a renewal comes too late.
		return s.renew(2 * lock)
	}
	checks.OK(err, "acknowledging")
	return fmt.Sprintf("held for twice %v", lock)
}

// readCommitted: nothing of an aborted transaction comes, and nothing from behind an open one.
func (s shares) readCommitted() string {
	topic := s.topic("share-committed", 1, map[string]string{"share.isolation.level": "read_committed"})
	t := transactions{s.Cluster, s.Client.(client.Transactional)}
	a, b, member := t.transactor(topic, "a"), t.transactor(topic, "b"), s.member(topic)
	defer a.Close()
	defer b.Close()
	defer member.Close()
	checks.Must(write(a, record.Samples(1, 10, 1)))
	before := checks.Must(write(b, record.Samples(1, 10, 2)))
	checks.OK(a.End(false), "aborting")
	checks.OK(b.End(true), "committing")
	checks.Must(write(a, record.Samples(1, 10, 3)))
	held := checks.Must(write(b, record.Samples(1, 10, 4)))
	checks.OK(b.End(true), "committing")
	record.Same(before, accept(member, len(before)))
	for range 2 {
		checks.Equal(0, len(checks.Must(member.Poll())), "records behind an open transaction")
	}
	checks.OK(a.End(false), "aborting")
	return record.Same(held, accept(member, len(held)))
}

// topic is one whose group reads from the beginning. A broker that knows the topic knows the group's settings.
func (s shares) topic(what string, partitions int, ofGroup map[string]string) string {
	settings := map[string]string{"share.auto.offset.reset": "earliest"}
	maps.Copy(settings, ofGroup)
	checks.OK(s.library.ConfigureGroup(s.Unique(what), settings), "setting up the group")
	return s.Topic(what, partitions, nil)
}

func (s shares) locking(what string, lock time.Duration) string {
	ms := fmt.Sprint(lock.Milliseconds())
	return s.topic(what+"-"+ms, 1, map[string]string{"share.record.lock.duration.ms": ms, "share.delivery.count.limit": "10"})
}

func (s shares) member(topic string) client.ShareMember {
	return checks.Must(s.library.ShareMember(topic))
}

// append writes so many records to the first partition.
func (s shares) append(topic string, count int) []record.Record {
	producer := checks.Must(s.Producer(topic, client.ProducerOptions{}))
	defer producer.Close()
	return checks.Must(write(producer, record.Samples(1, count, uint64(count))))
}

// take gives at least one record.
func take(member client.ShareMember) (deliveries []client.Delivery) {
	checks.Eventually("records come", func() bool {
		deliveries = checks.Must(member.Poll())
		return len(deliveries) > 0
	})
	return deliveries
}

// accept accepts at least so many records.
func accept(member client.ShareMember, count int) (records []record.Record) {
	for len(records) < count {
		for _, each := range take(member) {
			each.Acknowledge(client.Accept)
			records = append(records, each.Record)
		}
		checks.OK(member.Commit(), "acknowledging")
	}
	return records
}
