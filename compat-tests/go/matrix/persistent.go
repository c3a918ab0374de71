package matrix

// The libraries send some admin calls and look-ups of offsets once, whatever the broker. Where leaders are killed, the methods
// here make them again. Producing, fetching and all that a member of a group does is left to the library.

import (
	"log"
	"slices"
	"time"

	"weir/compat/checks"
	"weir/compat/client"
)

// isOfKill is whether a dead leader explains the error.
func (c *Cluster) isOfKill(err error) bool {
	return checks.MetTheDead(err) || checks.WithKills && slices.Contains(client.LeadMoves, c.Code(err))
}

func (c *Cluster) again(call func() error) error {
	end := time.Now().Add(checks.Patience)
	for {
		err := call()
		if !c.isOfKill(err) || time.Now().After(end) {
			return err
		}
		log.Print("again after ", err)
		time.Sleep(100 * time.Millisecond)
	}
}

func askAgain[T any](c *Cluster, call func() (T, error)) (found T, err error) {
	err = c.again(func() error {
		found, err = call()
		return err
	})
	return found, err
}

// Bounds is client.Client's.
func (c *Cluster) Bounds(topic string, partition int32) (start, end int64, err error) {
	err = c.again(func() error {
		start, end, err = c.Client.Bounds(topic, partition)
		return err
	})
	return start, end, err
}

// CreateTopic is client.Client's.
func (c *Cluster) CreateTopic(topic client.NewTopic) error {
	return c.again(func() error { return c.Client.CreateTopic(topic) })
}

// DeleteTopic is client.Client's.
func (c *Cluster) DeleteTopic(topic string) error {
	return c.again(func() error { return c.Client.DeleteTopic(topic) })
}

// CreatePartitions is client.Client's.
func (c *Cluster) CreatePartitions(topic string, count int) error {
	return c.again(func() error { return c.Client.CreatePartitions(topic, count) })
}

// Topics is client.Client's.
func (c *Cluster) Topics() ([]string, error) {
	return askAgain(c, func() ([]string, error) { return c.Client.Topics() })
}

// DescribeTopic is client.Client's.
func (c *Cluster) DescribeTopic(topic string) ([]client.Partition, error) {
	return askAgain(c, func() ([]client.Partition, error) { return c.Client.DescribeTopic(topic) })
}

// DescribeCluster is client.Client's.
func (c *Cluster) DescribeCluster() (client.ClusterInfo, error) {
	return askAgain(c, func() (client.ClusterInfo, error) { return c.Client.DescribeCluster() })
}

// TopicConfigs is client.Client's.
func (c *Cluster) TopicConfigs(topic string) (map[string]string, error) {
	return askAgain(c, func() (map[string]string, error) { return c.Client.TopicConfigs(topic) })
}

// BrokerConfigs is client.Client's.
func (c *Cluster) BrokerConfigs(node int32) (map[string]string, error) {
	return askAgain(c, func() (map[string]string, error) { return c.Client.BrokerConfigs(node) })
}

// AlterConfigs is client.Client's.
func (c *Cluster) AlterConfigs(topic string, changes []client.ConfigChange) error {
	return c.again(func() error { return c.Client.AlterConfigs(topic, changes) })
}

// ReplaceConfigs is client.Client's.
func (c *Cluster) ReplaceConfigs(topic string, configs map[string]string) error {
	return c.again(func() error { return c.Client.ReplaceConfigs(topic, configs) })
}

// DeleteRecords is client.Client's.
func (c *Cluster) DeleteRecords(topic string, partition int32, before int64) error {
	return c.again(func() error { return c.Client.DeleteRecords(topic, partition, before) })
}

// Groups is client.Client's.
func (c *Cluster) Groups() (map[string]string, error) {
	return askAgain(c, func() (map[string]string, error) { return c.Client.Groups() })
}

// DescribeGroup is client.Client's.
func (c *Cluster) DescribeGroup(group string) (client.Group, error) {
	return askAgain(c, func() (client.Group, error) { return c.Client.DescribeGroup(group) })
}

// DeleteGroup is client.Client's.
func (c *Cluster) DeleteGroup(group string) error {
	return c.again(func() error { return c.Client.DeleteGroup(group) })
}

// DeleteOffset is client.Client's.
func (c *Cluster) DeleteOffset(group, topic string, partition int32) error {
	return c.again(func() error { return c.Client.DeleteOffset(group, topic, partition) })
}

// OffsetAt is client.Client's.
func (c *Cluster) OffsetAt(topic string, partition int32, millis int64) (int64, error) {
	return askAgain(c, func() (int64, error) { return c.Client.OffsetAt(topic, partition, millis) })
}

// Commit is client.Client's.
func (c *Cluster) Commit(group, topic string, offsets []client.Offset) error {
	return c.again(func() error { return c.Client.Commit(group, topic, offsets) })
}

// Committed is client.Client's.
func (c *Cluster) Committed(group, topic string, partitions int32) ([]client.Offset, error) {
	return askAgain(c, func() ([]client.Offset, error) { return c.Client.Committed(group, topic, partitions) })
}

// Lag is client.Client's.
func (c *Cluster) Lag(group, topic string, partitions int32) ([]int64, error) {
	return askAgain(c, func() ([]int64, error) { return c.Client.Lag(group, topic, partitions) })
}
