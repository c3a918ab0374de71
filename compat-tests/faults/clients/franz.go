// A producer and a group's consumers with franz-go: MODE BOOTSTRAP NAME RATE CONSUMERS PARTITION…. See ../README.md.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var (
	bootstrap, name, partitions = os.Args[2], os.Args[3], os.Args[6:]
	ballast                     = make([]byte, 500)
	ends                        atomic.Bool
)

func main() {
	hasTransactions, rate, members := os.Args[1] == "transactions", must(strconv.Atoi(os.Args[4])), must(strconv.Atoi(os.Args[5]))
	for member := range members {
		if hasTransactions {
			go (&worker{who: fmt.Sprintf("%s.%d", name, member), rate: rate / members}).run(fmt.Sprintf("%s.%d", group(), member))
		} else {
			go consume(fmt.Sprintf("%s.%d", name, member))
		}
	}
	if rate > 0 && !hasTransactions {
		go produce(rate)
	}
	must(io.ReadAll(os.Stdin))
	ends.Store(true)
	select {}
}

func group() string {
	return strings.Split(name, ".")[0]
}

func produce(rate int) {
	// Left to itself it would go on under a new epoch where a broker has lost records.
	client := connect(name, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProduceRequestTimeout(2*time.Second),
		kgo.StopProducerOnDataLossDetected())
	for number := 0; !ends.Load(); number++ {
		partition, value := partitions[number/3%len(partitions)], fmt.Sprintf("%s:%d", name, number)
		topic, index, _ := strings.Cut(partition, "-")
		say(name, "send", partition, -1, value)
		record := &kgo.Record{Topic: topic, Partition: int32(must(strconv.Atoi(index))), Key: ballast, Value: []byte(value)}
		client.Produce(context.Background(), record, answered)
		time.Sleep(time.Second / time.Duration(rate))
	}
	if err := client.Flush(context.Background()); err != nil {
		log.Fatal(err)
	}
	say(name, "flushed", "-", -1, "-")
}

func answered(record *kgo.Record, err error) {
	partition, value := named(record.Topic, record.Partition), string(record.Value)
	if err == nil {
		say(name, "acknowledged", partition, record.Offset, value)
		return
	}
	say(name, "error", partition, -1, value+": "+err.Error())
	if errors.Is(err, kerr.OutOfOrderSequenceNumber) || errors.Is(err, kerr.InvalidProducerEpoch) ||
		errors.Is(err, kerr.ProducerFenced) {
		say(name, "failed", partition, -1, value)
	}
}

// member has the settings of a consumer.
func member(who string) []kgo.Opt {
	var topics []string
	for _, partition := range partitions {
		topics = append(topics, strings.Split(partition, "-")[0])
	}
	assigned := func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
		for topic, indexes := range added {
			for _, index := range indexes {
				say(who, "assigned", named(topic, index), -1, "-")
			}
		}
	}
	// No assignment comes between a poll and its lines.
	return []kgo.Opt{kgo.ConsumerGroup(group()), kgo.ConsumeTopics(topics...),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.OnPartitionsAssigned(assigned),
		kgo.SessionTimeout(10 * time.Second), kgo.HeartbeatInterval(time.Second), kgo.FetchMaxWait(500 * time.Millisecond)}
}

func consume(who string) {
	client := connect(who, member(who)...)
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { say(who, "error", "-", -1, err.Error()) })
		ends := map[string]int64{}
		for _, record := range fetches.Records() {
			partition := named(record.Topic, record.Partition)
			say(who, "poll", partition, record.Offset, string(record.Value))
			ends[partition] = record.Offset + 1
		}
		sayEnds := func(kind string) {
			for partition, end := range ends {
				say(who, kind, partition, end, "-")
			}
		}
		sayEnds("commit")
		if err := client.CommitRecords(context.Background(), fetches.Records()...); err != nil {
			say(who, "error", "-", -1, err.Error())
		} else {
			sayEnds("committed")
		}
		client.AllowRebalance()
		time.Sleep(200 * time.Millisecond)
	}
}

func connect(who string, own ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(settings(who, own...)...))
}

func settings(who string, own ...kgo.Opt) []kgo.Opt {
	prefix := func() string { return time.Now().UTC().Format("15:04:05.000 ") + who + " " }
	plain := &net.Dialer{Timeout: 10 * time.Second}
	dial := plain.DialContext
	if user := os.Getenv("FAULTS_USER"); user != "" {
		dial = (&tls.Dialer{NetDialer: plain}).DialContext
		own = append(own, kgo.SASL(scram.Auth{User: user, Pass: os.Getenv("FAULTS_PASSWORD")}.AsSha512Mechanism()))
	}
	return append(own, kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.Dialer(retryRefusals(dial)),
		kgo.RequestTimeoutOverhead(3*time.Second), kgo.MetadataMinAge(250*time.Millisecond), kgo.MetadataMaxAge(5*time.Second),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, prefix)))
}

type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// retryRefusals makes a refused connection a retryable error. Otherwise franz-go fails a request to a coordinator if two lookups in a
// row go to a stopped broker, once by its id and once as a seed.
func retryRefusals(dial dialer) dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		connection, err := dial(ctx, network, address)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return nil, os.NewSyscallError("connect to "+address, syscall.ECONNREFUSED)
		}
		return connection, err
	}
}

func named(topic string, index int32) string {
	return fmt.Sprintf("%s-%d", topic, index)
}

func say(who, kind, partition string, offset int64, text string) {
	fmt.Println(time.Now().UnixMilli(), who, kind, partition, offset, strings.ReplaceAll(text, "\n", " "))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
