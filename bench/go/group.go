package main

import (
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type partition struct {
	topic  [16]byte
	number int32
}

// group is what its members hold. It is shared out when each partition has an owner, and each member as many as any other or
// one less.
type group struct {
	name       string
	topics     []string
	partitions int

	mutex   sync.Mutex
	owners  map[partition]*member
	members []*member
}

// member has a connection of its own. As clients do, it asks as often as the broker says, and at once to confirm a change.
type member struct {
	*connection
	id     string
	leaves chan struct{}
	// Under the group's mutex.
	epoch int32
	owned []partition
}

// largeGroup measures how long it takes until all have joined, and then until the others have what one has left.
func largeGroup(address string, size, partitions int, topics []string) {
	g := &group{name: rand.Text(), topics: topics, partitions: partitions, owners: map[partition]*member{}}
	for range size {
		g.members = append(g.members, &member{connection: connect(address), id: rand.Text(), leaves: make(chan struct{})})
	}
	g.members[0].awaitCoordinator(g.name, 0)
	var running sync.WaitGroup
	measure(func() map[string]any {
		for _, m := range g.members {
			running.Go(func() { m.run(g) })
		}
		g.await("all have joined", g.isSharedOut)
		return map[string]any{}
	})
	g.await("all have one epoch", func() bool {
		return g.isSharedOut() && !slices.ContainsFunc(g.members, func(m *member) bool { return m.epoch != g.members[0].epoch })
	})
	measure(func() map[string]any {
		leaver := g.members[0]
		g.members = g.members[1:]
		close(leaver.leaves)
		g.await("one has left", g.isSharedOut)
		return map[string]any{}
	})
	// Whoever reads the broker's CPU has done so before the others go.
	time.Sleep(200 * time.Millisecond)
	for _, m := range g.members {
		close(m.leaves)
	}
	running.Wait()
}

func (m *member) run(g *group) {
	request := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	request.Group, request.MemberID = g.name, m.id
	rest := *request
	request.RebalanceTimeoutMillis, request.SubscribedTopicNames = 300_000, g.topics
	request.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for {
		answer := ask(m.connection, request, 1, func(answer *kmsg.ConsumerGroupHeartbeatResponse) int16 { return answer.ErrorCode })
		if request.MemberEpoch < 0 {
			return
		}
		*request = rest
		request.MemberEpoch = answer.MemberEpoch
		if g.take(m, answer.MemberEpoch, answer.Assignment) {
			request.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			for _, topic := range answer.Assignment.Topics {
				request.Topics = append(request.Topics,
					kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic.TopicID, Partitions: topic.Partitions})
			}
			continue
		}
		select {
		case <-time.After(time.Duration(answer.HeartbeatIntervalMillis) * time.Millisecond):
		case <-m.leaves:
			g.take(m, 0, &kmsg.ConsumerGroupHeartbeatResponseAssignment{})
			*request = rest
			request.MemberEpoch = -1
		}
	}
}

// take notes an answer, and says whether it changes what the member has. No partition may have two owners.
func (g *group) take(m *member, epoch int32, assignment *kmsg.ConsumerGroupHeartbeatResponseAssignment) bool {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	m.epoch = epoch
	if assignment == nil {
		return false
	}
	owned := map[partition]bool{}
	for _, topic := range assignment.Topics {
		for _, number := range topic.Partitions {
			owned[partition{topic.TopicID, number}] = true
		}
	}
	isChanged := len(owned) != len(m.owned)
	for _, each := range m.owned {
		isChanged = isChanged || !owned[each]
		delete(g.owners, each)
	}
	m.owned = slices.Collect(maps.Keys(owned))
	for _, each := range m.owned {
		if other := g.owners[each]; other != nil {
			fail("%s is given partition %d, which %s has", m.id, each.number, other.id)
		}
		g.owners[each] = m
	}
	return isChanged
}

func (g *group) isSharedOut() bool {
	least, all := g.partitions/len(g.members), 0
	for _, m := range g.members {
		if len(m.owned) < least || len(m.owned) > least+1 {
			return false
		}
		all += len(m.owned)
	}
	return all == g.partitions
}

func (g *group) await(what string, isSo func() bool) {
	for end := time.Now().Add(patience); ; time.Sleep(2 * time.Millisecond) {
		g.mutex.Lock()
		is := isSo()
		g.mutex.Unlock()
		if is {
			return
		}
		if time.Now().After(end) {
			fail("not so after %v: %s", patience, what)
		}
	}
}
