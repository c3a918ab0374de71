package matrix

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"weir/compat/checks"
	"weir/compat/client"
	"weir/compat/record"
)

const (
	shortestTimeout, longestTimeout = 2 * time.Second, 64 * time.Second
	// Records of one transaction of the copy loop.
	copied = 30
)

// transactions are the checks of a library that has some. Each ends with one that commits on all partitions, so a record too
// many is read before its end.
type transactions struct {
	*Cluster
	library client.Transactional
}

func (c *Cluster) registerTransactions(all *checks.Checks) {
	library, has := c.Client.(client.Transactional)
	if !has {
		return
	}
	t := transactions{c, library}
	all.Add("transaction.timeout", func() string { return t.timeout(shortestTimeout) })
	all.Add("transaction.copy", t.copy)
	all.Add("transaction.commit_abort", t.commitAbort)
	all.Add("transaction.open", t.open)
	all.Add("transaction.fencing", t.fencing)
}

// commitAbort: two producers write among each other to three partitions; each commits once and aborts once.
func (t transactions) commitAbort() string {
	topic := t.Topic("commit-abort", 3, nil)
	a, b := t.transactor(topic, "a"), t.transactor(topic, "b")
	defer a.Close()
	defer b.Close()
	kept := checks.Must(write(a, record.Samples(3, 30, 1)))
	dropped := checks.Must(write(b, record.Samples(3, 30, 2)))
	kept = append(kept, checks.Must(write(a, record.Samples(3, 30, 3)))...)
	checks.OK(a.End(true), "committing")
	checks.OK(b.End(false), "aborting")
	dropped = append(dropped, checks.Must(write(a, record.Samples(3, 30, 4)))...)
	kept = append(kept, checks.Must(write(b, record.Samples(3, 30, 5)))...)
	checks.OK(a.End(false), "aborting")
	checks.OK(b.End(true), "committing")
	t.expect(topic, false, slices.Concat(kept, dropped))
	return t.expect(topic, true, kept)
}

// open: what is committed behind an open transaction waits for it.
func (t transactions) open() string {
	topic := t.Topic("open", 1, nil)
	a, b := t.transactor(topic, "a"), t.transactor(topic, "b")
	defer a.Close()
	defer b.Close()
	before := checks.Must(write(b, record.Samples(1, 10, 1)))
	checks.OK(b.End(true), "committing")
	held := checks.Must(write(a, record.Samples(1, 10, 2)))
	held = append(held, checks.Must(write(b, record.Samples(1, 10, 3)))...)
	checks.OK(b.End(true), "committing")
	reader := checks.Must(t.Reader(topic, map[int32]int64{0: 0}, client.ReaderOptions{ReadCommitted: true}))
	defer reader.Close()
	record.Same(before, read(reader, len(before)))
	t.expect(topic, false, slices.Concat(before, held))
	nothingComes(reader)
	checks.OK(a.End(true), "committing")
	return record.Same(held, read(reader, len(held)))
}

// fencing: a second producer with the id aborts what the first has open, and the first can do no more.
func (t transactions) fencing() string {
	topic := t.Topic("fencing", 2, nil)
	old := t.transactor(topic, "same")
	defer old.Close()
	checks.Must(write(old, record.Samples(2, 10, 1)))
	next := t.transactor(topic, "same")
	defer next.Close()
	kept := checks.Must(write(next, record.Samples(2, 10, 2)))
	code := t.refusal(old)
	checks.OK(next.End(true), "committing")
	return fmt.Sprintf("%s, error %d", t.expect(topic, true, kept), code)
}

// timeout: the broker aborts a transaction whose time is up, which lets readers go on.
func (t transactions) timeout(after time.Duration) string {
	topic := t.Topic(fmt.Sprint("timeout-", after.Milliseconds()), 1, nil)
	slow := checks.Must(t.library.Transactor(topic+"-slow", topic, after))
	defer slow.Close()
	if _, err := write(slow, record.Samples(1, 10, 1)); err != nil {
		// On a busy machine the time is up before the records are written.
		checks.True(after < longestTimeout, "nothing is written: %v", err)
		return t.timeout(2 * after)
	}
	other := t.transactor(topic, "other")
	defer other.Close()
	kept := checks.Must(write(other, record.Samples(1, 10, 2)))
	checks.OK(other.End(true), "committing")
	detail := t.expect(topic, true, kept)
	return fmt.Sprintf("%s after %v, error %d", detail, after, t.refusal(slow))
}

// copy: offsets move with their transaction; the next member reads again what an aborted one had read.
func (t transactions) copy() string {
	from, to := t.Topic("copy-from", 1, nil), t.Topic("copy-to", 1, nil)
	originals := t.send(from, record.Samples(1, 3*copied, 1), client.ProducerOptions{})
	done := 0
	for _, commits := range []bool{true, false, true, true} {
		read := checks.Must(t.library.Copy(client.Copy{Group: to, From: from, To: to, Count: copied, Commits: commits}))
		record.Same(originals[done:done+copied], read)
		if commits {
			done += copied
		}
		// Not every client waits for offsets that are pending.
		checks.Eventually(fmt.Sprint(done, " is committed"), func() bool {
			committed, err := t.Committed(to, from, 1)
			return err == nil && committed[0].At == int64(done)
		})
	}
	reader := checks.Must(t.Reader(to, map[int32]int64{0: 0}, client.ReaderOptions{ReadCommitted: true}))
	defer reader.Close()
	return record.Same(originals, record.Numbered(read(reader, len(originals))))
}

func (t transactions) transactor(topic, name string) client.Transactor {
	return checks.Must(t.library.Transactor(topic+"-"+name, topic, client.LongTimeout))
}

// refusal is the error code of a commit that comes too late.
func (t transactions) refusal(transactor client.Transactor) int16 {
	err := transactor.End(true)
	checks.True(slices.Contains(client.Fenced, t.Code(err)), "a fenced producer's commit ended with %v", err)
	return t.Code(err)
}

// expect: a reader finds these records first.
func (t transactions) expect(topic string, committed bool, records []record.Record) string {
	starts := map[int32]int64{}
	for _, each := range records {
		starts[each.Partition] = 0
	}
	expected := slices.SortedFunc(slices.Values(records), func(one, other record.Record) int {
		return cmp.Or(cmp.Compare(one.Partition, other.Partition), cmp.Compare(one.Offset, other.Offset))
	})
	reader := checks.Must(t.Reader(topic, starts, client.ReaderOptions{ReadCommitted: committed}))
	defer reader.Close()
	return record.Same(expected, record.Sort(read(reader, len(expected))))
}

// write gives the records with the offsets that they got.
func write(producer client.Producer, records []record.Record) ([]record.Record, error) {
	for index, answer := range producer.Send(records) {
		if answer.Err != nil {
			return nil, answer.Err
		}
		records[index].Offset = answer.Offset
	}
	return records, nil
}
