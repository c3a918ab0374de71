package main

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	copiedRecords, copiedBytes = 100, 100
	// Of each loop's source, which is read round and round.
	sourceBatches = 100
	// The record whose commit is waited for, and the pause before the next.
	committedBytes = 1000
	commitPause    = 10 * time.Millisecond
)

// copyLoops: each fetches a batch from its partition, and writes it and the offset behind it in one transaction.
func copyLoops(address, from, to string, count int, warm, length time.Duration) {
	source := plainBatch(copiedRecords, copiedBytes)
	loops := make([]func(), count)
	for partition := range int32(count) {
		t := newTransactor(address, fmt.Sprint(to, "-", partition))
		t.awaitCoordinator(t.id, 0)
		for range sourceBatches {
			t.produce(nil, from, partition, source)
		}
		done := int64(0)
		loops[partition] = func() {
			offset := done % sourceBatches * copiedRecords
			batch := t.fetch(from, partition, offset, len(source))
			if len(batch) != len(source) || endOf(batch) != offset+copiedRecords {
				fail("%d bytes at offset %d are not the batch that was written", len(batch), offset)
			}
			// Each transaction before has its marker.
			if at := t.send(to, partition, batch); at != done*(copiedRecords+1) {
				fail("transaction %d begins at offset %d", done, at)
			}
			t.sendOffset(from, partition, offset+copiedRecords)
			t.commit()
			done++
		}
	}
	repeat(loops, warm, 0)
	measure(func() map[string]any {
		return found("transactions", repeat(loops, length, 0), copiedRecords, copiedBytes)
	})
}

// commitLatency: from a transaction's first request until a consumer that waits for what is committed has its record.
func commitLatency(address, topic string, warm, length time.Duration) {
	seen := make(chan int64, 1024)
	go func() {
		consumer, offset := connect(address), int64(0)
		for {
			if batches := consumer.fetch(topic, 0, offset, 1<<20); len(batches) > 0 {
				offset = endOf(batches)
				seen <- offset
			}
		}
	}()
	t, batch := newTransactor(address, topic), plainBatch(1, committedBytes)
	loops := []func(){func() {
		offset := t.send(topic, 0, batch)
		t.commit()
		for limit := time.After(patience); ; {
			select {
			case end := <-seen:
				if end > offset {
					return
				}
			case <-limit:
				fail("the record at offset %d was committed, and is not read", offset)
			}
		}
	}}
	repeat(loops, warm, 0)
	measure(func() map[string]any {
		return found("transactions", repeat(loops, length, commitPause), 1, committedBytes)
	})
}

// repeat runs the loops side by side, and gives how long each round took.
func repeat(loops []func(), length, pause time.Duration) []time.Duration {
	took, end := make([][]time.Duration, len(loops)), time.Now().Add(length)
	var running sync.WaitGroup
	for index, round := range loops {
		running.Go(func() {
			for time.Now().Before(end) {
				time.Sleep(pause)
				begin := time.Now()
				round()
				took[index] = append(took[index], time.Since(begin))
			}
		})
	}
	running.Wait()
	return slices.Concat(took...)
}

// found is what came of so many rounds, each of them one of that unit with so many records.
func found(unit string, took []time.Duration, records, bytes int) map[string]any {
	slices.Sort(took)
	latency := map[string]float64{}
	for name, share := range map[string]float64{"p50": 0.5, "p99": 0.99, "max": 1} {
		latency[name] = took[min(len(took)-1, int(share*float64(len(took))))].Seconds() * 1000
	}
	return map[string]any{unit: len(took), "records": len(took) * records, "payload_bytes": len(took) * records * bytes,
		"latency_ms": latency}
}
