package matrix

import (
	"fmt"

	"weir/compat/checks"
	"weir/compat/client"
	"weir/compat/record"
)

// registerConsumerGroup: groups of KIP-848, in which the broker assigns.
func (c *Cluster) registerConsumerGroup(all *checks.Checks) {
	if c.Features().ConsumerProtocol {
		all.Add("group.consumer", c.consumerMembers)
		all.Add("group.consumer_regex", c.consumerRegex)
		all.Add("group.consumer_static", c.consumerStatic)
		all.Add("group.consumer_migration", c.consumerMigration)
	}
}

// consumerMembers: only what moves is given up.
func (c *Cluster) consumerMembers() string {
	s := c.newScene("group-consumer", client.GroupOptions{Strategy: client.ByBroker})
	defer s.close()
	s.join("a")
	s.round(client.ByBroker)
	s.join("b")
	two := s.round(client.ByBroker)
	checks.Equal(two["b"], revoked(s.members["a"]), "given up when another joined")
	s.joinInOwnProcess("c")
	s.round(client.ByBroker)
	revoked(s.members["a"])
	s.leave("b")
	s.round(client.ByBroker)
	s.leave("c")
	s.round(client.ByBroker)
	checks.Equal(0, len(revoked(s.members["a"])), "given up when others went")
	return "5 rounds: one, two, three, one left, one killed"
}

// consumerRegex: the topics that fit are read, one that is made later too, and no other.
func (c *Cluster) consumerRegex() string {
	c.send(c.Topic("unfit-regex", 1, nil), record.Samples(1, 20, 0), client.ProducerOptions{})
	options := client.GroupOptions{Group: c.Unique("group-regex"), Topic: c.Unique("regex-[0-9]+"), Regex: true,
		Strategy: client.ByBroker}
	member := checks.Must(c.Member(options))
	defer member.Close()
	for number := range uint64(2) {
		topic := c.Topic(fmt.Sprint("regex-", number), 1, nil)
		expected := record.Lines(c.send(topic, record.Samples(1, 20, 1+number), client.ProducerOptions{}))
		var found []string
		checks.Eventually(topic+" is read", func() bool {
			checks.OK(member.Failure(), "the member")
			found = append(found, member.Drain()...)
			return len(found) >= len(expected)
		})
		record.SameLines(expected, found)
	}
	checks.Equal(client.ByBroker, checks.Must(c.DescribeGroup(options.Group)).Strategy, "who assigns")
	return "2 topics of 3"
}

// consumerStatic: a second static member with the name of one that lives is refused, and disturbs nobody. None comes back here:
// franz-go leaves without its name, which Apache Kafka refuses too.
func (c *Cluster) consumerStatic() string {
	s := c.newScene("group-consumer-static", client.GroupOptions{Strategy: client.ByBroker, Instance: "of the scene"})
	defer s.close()
	s.join("a")
	s.join("b")
	shares := s.round(client.ByBroker)
	revoked(s.members["b"])
	second := checks.Must(c.Member(s.named("b")))
	defer second.Close()
	checks.Eventually("the second b is refused", func() bool { return second.Failure() != nil })
	checks.Equal(client.UnreleasedInstanceID, c.Code(second.Failure()), "the second b's error")
	checks.Equal(shares, s.round(client.ByBroker), "shares after that")
	checks.Equal(0, len(revoked(s.members["b"])), "given up by b")
	return "2 rounds: two, one refused"
}

// consumerMigration: a classic group becomes a consumer group with its first such member, and a classic one again after its last.
func (c *Cluster) consumerMigration() string {
	s := c.newScene("group-migration", client.GroupOptions{})
	defer s.close()
	s.join("a")
	s.round("range")
	newer := s.options
	newer.Strategy = client.ByBroker
	s.add("b", checks.Must(c.Member(newer)))
	s.round(client.ByBroker)
	s.join("c")
	s.round(client.ByBroker)
	s.leave("b")
	s.round("range")
	return "4 rounds: classic, mixed, one more classic, classic again"
}

// round settles and reads a round. The library would fall back to the classic protocol without a word, so the group is asked.
func (s *scene) round(strategy string) map[string][]int32 {
	shares := s.settle()
	s.expectRound(shares)
	checks.Equal(strategy, checks.Must(s.cluster.DescribeGroup(s.options.Group)).Strategy, "who assigns")
	return shares
}
