package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	mostSends  = 4
	abortEvery = 7
	patience   = 20 * time.Second
)

// worker polls and sends in transactions. The library aborts and rewinds when partitions move; after an error it is made anew.
type worker struct {
	who                        string
	rate, values, transactions int
}

func (w *worker) run(id string) {
	for {
		own := append(member(w.who), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.TransactionalID(id),
			kgo.TransactionTimeout(patience), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProduceRequestTimeout(2*time.Second), kgo.StopProducerOnDataLossDetected())
		session := must(kgo.NewGroupTransactSession(settings(w.who, own...)...))
		var err error
		for err == nil {
			err = w.transact(session)
		}
		say(w.who, "error", "-", -1, err.Error())
		session.CloseAllowingRebalance()
	}
}

func (w *worker) transact(session *kgo.GroupTransactSession) error {
	if ends.Load() && w.rate > 0 {
		w.rate = 0
		say(w.who, "flushed", "-", -1, "-")
	}
	sends, pause := 0, 200*time.Millisecond
	if w.rate > 0 {
		w.transactions++
		sends = 1 + w.transactions%mostSends
		pause = time.Duration(sends) * time.Second / time.Duration(w.rate)
	}
	say(w.who, "begin", "-", -1, "-")
	if err := session.Begin(); err != nil {
		return err
	}
	w.poll(session)
	if err := w.send(session, sends); err != nil {
		return err
	}
	time.Sleep(pause)
	w.poll(session)
	commits := sends == 0 || w.transactions%abortEvery != 0
	if commits {
		say(w.who, "ending", "-", -1, "-")
	}
	committed, err := session.End(context.Background(), kgo.TransactionEndTry(commits))
	if err == nil {
		say(w.who, map[bool]string{true: "ended", false: "aborted"}[committed], "-", -1, "-")
	}
	return err
}

func (w *worker) poll(session *kgo.GroupTransactSession) {
	defer session.AllowRebalance()
	// Without a context it takes what is there.
	fetches := session.PollFetches(nil)
	fetches.EachError(func(_ string, _ int32, err error) {
		// Behind markers of a new leader the library may keep the epoch of the last record, and then reports records as lost that
		// are there. A real loss shows in the history.
		if lost := new(kgo.ErrDataLoss); !errors.As(err, &lost) {
			say(w.who, "error", "-", -1, err.Error())
		}
	})
	fetches.EachRecord(func(record *kgo.Record) {
		say(w.who, "poll", named(record.Topic, record.Partition), record.Offset, string(record.Value))
	})
}

func (w *worker) send(session *kgo.GroupTransactSession, count int) error {
	var records []*kgo.Record
	for range count {
		partition, value := partitions[w.values%len(partitions)], fmt.Sprintf("%s:%d", w.who, w.values)
		w.values++
		topic, index, _ := strings.Cut(partition, "-")
		say(w.who, "send", partition, -1, value)
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(must(strconv.Atoi(index))), Key: ballast, Value: []byte(value)})
	}
	results := session.ProduceSync(context.Background(), records...)
	for _, each := range results {
		if each.Err == nil {
			say(w.who, "acknowledged", named(each.Record.Topic, each.Record.Partition), each.Record.Offset, string(each.Record.Value))
		}
	}
	return results.FirstErr()
}
