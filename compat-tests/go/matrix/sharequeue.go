package matrix

import (
	"fmt"
	"maps"

	"weir/compat/checks"
	"weir/compat/client"
	"weir/compat/record"
)

// queue is a topic, and the lines of its records by how far they have come.
type queue struct {
	shares
	name                                   string
	producer                               client.Producer
	sent, seen, confirmed, confirmedBefore map[string]bool
	repeats                                int
}

// queue: one consumer, then three on two partitions, then one; each record is delivered once.
//
// Where a leader dies a record may come again, but not to a consumer that was made after its acknowledgement was confirmed. An
// older one may have fetched it before.
func (s shares) queue() string {
	q := &queue{shares: s, name: s.topic("share-queue", 2, nil), sent: map[string]bool{}, seen: map[string]bool{},
		confirmed: map[string]bool{}}
	q.producer = checks.Must(s.Producer(q.name, client.ProducerOptions{}))
	defer q.producer.Close()
	q.wave(1, 1)
	q.wave(3, 3)
	q.wave(1, 1)
	return fmt.Sprintf("%d records, %d came again", len(q.sent), q.repeats)
}

// wave: in each turn records are sent until every consumer has got some.
func (q *queue) wave(size, turns int) {
	q.confirmedBefore = maps.Clone(q.confirmed)
	members := make([]client.ShareMember, size)
	for index := range members {
		members[index] = q.member(q.name)
		defer members[index].Close()
	}
	for turn := range turns * size {
		checks.Eventually("a consumer gets records", func() bool {
			for _, each := range checks.Must(write(q.producer, record.Samples(2, 10, uint64(len(q.sent))))) {
				q.sent[each.Line()] = true
			}
			return q.work(members[turn%size])
		})
	}
	checks.Eventually("all records have come", func() bool {
		for _, member := range members {
			q.work(member)
		}
		return len(q.seen) == len(q.sent)
	})
}

// work says whether records came.
func (q *queue) work(member client.ShareMember) bool {
	deliveries, err := member.Poll()
	checks.True(err == nil || q.isOfKill(err), "polling: %v", err)
	for _, each := range deliveries {
		line := each.Line()
		checks.True(q.sent[line], "never sent: %s", line)
		checks.True(!q.confirmedBefore[line], "acknowledged, and delivered again: %s", line)
		if q.seen[line] {
			checks.True(checks.WithKills, "delivered twice: %s", line)
			q.repeats++
		}
		q.seen[line] = true
		each.Acknowledge(client.Accept)
	}
	if err := member.Commit(); err != nil {
		checks.True(checks.WithKills, "an acknowledgement failed: %v", err)
	} else {
		for _, each := range deliveries {
			q.confirmed[each.Line()] = true
		}
	}
	return len(deliveries) > 0
}
