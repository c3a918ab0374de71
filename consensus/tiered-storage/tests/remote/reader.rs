//! Compares the reader with a model, and checks its bounds on requests, latency and memory.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Poll, Waker};

use proptest::prelude::*;
use storage::txn_index::Aborted;
use tiered_storage::simulated::Faults;
use tiered_storage::{Lane, Pointer, ReadRequest, RemoteError, Runtime, Writer};

use crate::fixture::{GROUP, Log, at_offset, batch, read, request};

const MIB: u64 = 1 << 20;

/// Record timestamps, grouped by batch and segment.
fn any_log() -> impl Strategy<Value = Vec<Vec<Vec<i64>>>> {
    use prop::collection::vec;
    vec(vec(vec(0..60i64, 1..4), 1..7), 1..8)
}

fn upload(segments: &[Vec<Vec<i64>>], block_bytes: usize) -> (Log, Pointer) {
    let mut log = Log::new(block_bytes, 2, None);
    for batches in segments {
        log.append(&Vec::from_iter(batches.iter().map(|it| batch(it, b"v"))), Vec::new());
    }
    let pointer = log.commit();
    (log, pointer)
}

/// A log of `segments` × `batches` single-record batches.
fn uniform(segments: usize, batches: usize, record_bytes: usize, block_bytes: usize) -> (Log, Pointer) {
    let (mut log, batch) = (Log::new(block_bytes, 1_024, None), batch(&[1], &vec![7; record_bytes]));
    (0..segments).for_each(|_| log.append(std::iter::repeat_n(&batch, batches), Vec::new()));
    let pointer = log.commit();
    (log, pointer)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn reads_match_model(
        segments in any_log(),
        block_bytes in 1..300usize,
        cache_bytes in prop_oneof![0..2_000usize, Just(1 << 20)],
        reads in prop::collection::vec((0..70i64, 1..40i64, 0..600u64), 1..20),
    ) {
        let (log, pointer) = upload(&segments, block_bytes);
        log.store.set_faults(Faults { jitter_ms: 20, failure_percent: 10, corruption_percent: 10, ..Faults::default() });
        let (reader, mut end) = (log.reader(cache_bytes), 0);
        let mut model = Vec::new();
        for timestamps in segments.iter().flatten() {
            model.push((end..end + timestamps.len() as i64, at_offset(&batch(timestamps, b"v"), end)));
            end += timestamps.len() as i64;
        }
        for (offset, count, max_bytes) in reads {
            let request = ReadRequest { offset, limit: offset + count, max_bytes };
            let found = loop {
                match log.runtime.block_on(poll_fn(|it| reader.poll_read(GROUP, &pointer, request, it.waker()))) {
                    Ok(found) => break found,
                    Err(_) => log.runtime.run_for(1_000),
                }
            };
            let Some(found) = found else {
                prop_assert!(offset >= end);
                continue;
            };
            let expected: Vec<_> = model.iter().filter(|it| it.0.end > offset && it.0.end <= found.next_offset).collect();
            prop_assert_eq!(found.parts.concat(), Vec::from_iter(expected.iter().flat_map(|it| it.1.clone())));
            prop_assert_eq!(found.len, found.parts.concat().len() as u64);
            prop_assert!(expected.len() == 1 || found.len <= max_bytes);
            prop_assert!(expected[expected.len() - 1].0.start < request.limit);
        }
    }

    #[test]
    fn timestamp_lookups_match_model(
        segments in any_log(),
        block_bytes in 1..300usize,
        lookups in prop::collection::vec((0..40i64, 0..60i64, 0..62i64), 1..20),
    ) {
        let (log, pointer) = upload(&segments, block_bytes);
        let (reader, timestamps) = (log.reader(MIB as usize), segments.concat().concat());
        for (start, count, timestamp) in lookups {
            let (offsets, remote) = (start..start + count, (GROUP, &pointer));
            let records = (0i64..).zip(timestamps.iter().copied()).filter(|it| offsets.contains(&it.0) && it.1 >= timestamp);
            let first = log.runtime.block_on(reader.offset_for_timestamp(remote, offsets.clone(), timestamp, 1_000));
            prop_assert_eq!(first.unwrap().map(|it| (it.offset, it.timestamp)), records.clone().next());
            let max = log.runtime.block_on(reader.max_timestamp(remote, offsets.clone(), timestamp, 1_000));
            prop_assert_eq!(max.unwrap().map(|it| (it.offset, it.timestamp)), records.max_by_key(|it| (it.1, -it.0)));
        }
    }
}

#[test]
fn a_lookup_skips_records_below_the_log_start_in_the_same_batch() {
    let (log, pointer) = upload(&[vec![vec![30, 10, 20]]], 1);
    let reader = log.reader(MIB as usize);
    let found = reader.offset_for_timestamp((GROUP, &pointer), 1..3, 15, 1_000);
    assert_eq!(log.runtime.block_on(found).unwrap().map(|it| it.offset), Some(2));
}

#[test]
fn concurrent_readers_share_downloads() {
    let (log, pointer) = uniform(1, 1, 100, 1);
    log.set_latency(50);
    let (reader, served) = (log.reader(MIB as usize), Arc::new(AtomicUsize::new(0)));
    for _ in 0..100 {
        let (reader, served) = (reader.clone(), served.clone());
        let task = async move {
            let batches = read(&reader, &pointer, 0, MIB).await.unwrap().unwrap();
            served.fetch_add(batches.next_offset as usize, Relaxed);
        };
        log.runtime.spawn(Lane::Read, Box::pin(task));
    }
    log.runtime.run_for(151);
    assert_eq!((served.load(Relaxed), log.gets()), (100, 3));
}

/// The fetches that a consumer needs for its first record, if each gives up after 500 ms.
fn fetches_from_a_slow_store() -> Option<usize> {
    let (log, pointer) = uniform(1, 1, 100, 1);
    log.set_latency(1_900);
    let reader = log.reader(MIB as usize);
    (1..100).find(|_| {
        let polled = reader.poll_read(GROUP, &pointer, request(0, MIB), Waker::noop());
        log.runtime.run_for(500);
        matches!(polled, Poll::Ready(Ok(Some(_))))
    })
}

#[test]
fn download_continues_after_fetch_times_out() {
    assert_eq!(fetches_from_a_slow_store(), Some(13));
}

#[test]
fn failing_store_is_retried_once_per_second() {
    let (log, pointer) = uniform(1, 1, 100, 1);
    log.store.set_faults(Faults {
        failure_percent: 100,
        ..Faults::default()
    });
    let reader = log.reader(MIB as usize);
    for _ in 0..300 {
        let error = log.runtime.block_on(read(&reader, &pointer, 0, MIB)).unwrap_err();
        assert!(matches!(error, RemoteError::Unavailable { .. }), "{error}");
        log.runtime.run_for(10);
    }
    assert_eq!(log.gets(), 3);
}

#[test]
fn thousand_readers_progress_within_cache_limit() {
    const CACHE_BYTES: usize = 1 << 20;
    const BATCHES_EACH: i64 = 6;
    let (log, pointer) = uniform(15, 400, 1_900, 3_000);
    log.set_latency(2_000);
    let reader = log.reader(CACHE_BYTES);
    let (done, peak) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    for first in (0..1_000).map(|it| it * BATCHES_EACH) {
        let (reader, runtime, done, peak) = (reader.clone(), log.runtime.clone(), done.clone(), peak.clone());
        let task = async move {
            let mut offset = first;
            while offset < first + BATCHES_EACH {
                let response = read(&reader, &pointer, offset, 16_000).await.unwrap().unwrap();
                peak.fetch_max(reader.cached_bytes(), Relaxed);
                // Hold the response as if it were being sent.
                runtime.sleep(20).await;
                offset = response.next_offset;
            }
            done.fetch_add(1, Relaxed);
        };
        log.runtime.spawn(Lane::Read, Box::pin(task));
    }
    // 3,000 blocks, 80 at a time, would take 75 s.
    log.runtime.run_for(110_000);
    assert_eq!(done.load(Relaxed), 1_000, "after {} GETs", log.gets());
    assert!(
        (CACHE_BYTES / 2..=CACHE_BYTES).contains(&peak.load(Relaxed)),
        "{peak:?}"
    );
    log.runtime.run_for(70_000);
    reader.release_idle();
    assert_eq!(reader.cached_bytes(), 0);
}

#[test]
fn indexes_in_use_stay_within_cache_share() {
    let aborted = Aborted {
        producer_id: 1,
        first_offset: 0,
        last_offset: 0,
        last_stable_offset: 0,
    };
    let (mut log, batch) = (Log::new(1, 1_024, None), batch(&[1], b"v"));
    (0..10).for_each(|_| log.append([&batch], vec![aborted; 10_000]));
    let (pointer, reader) = (log.commit(), log.reader(16 << 20));
    for offset in 0..10 {
        log.runtime.block_on(read(&reader, &pointer, offset, 1)).unwrap();
        assert!(
            reader.cached_bytes() <= 2 << 20,
            "{} at {offset}",
            reader.cached_bytes()
        );
    }
}

#[test]
fn sequential_read_needs_few_requests_and_hides_latency() {
    const BATCHES: usize = Writer::SEGMENT_BYTES >> 16;
    let (log, pointer) = uniform(6, BATCHES, (1 << 16) - 80, Writer::BLOCK_BYTES);
    log.set_latency(50);
    let (reader, mut offset) = (log.reader(256 << 20), 0);
    let mut read_to = |end: usize| {
        while offset < end as i64 {
            let batches = log.runtime.block_on(read(&reader, &pointer, offset, MIB));
            offset = batches.unwrap().unwrap().next_offset;
        }
        (log.runtime.monotonic_ms(), log.gets())
    };
    assert_eq!(read_to(1), (150, 3), "a cold read");
    // Three segments in the middle: 96 MiB.
    let ((began_ms, gets_before), (ended_ms, gets)) = (read_to(BATCHES), read_to(4 * BATCHES));
    let (gets_per_gib, mib_per_second) = ((gets - gets_before) * 1_024 / 96, 96_000 / (ended_ms - began_ms));
    assert!(gets_per_gib <= 200, "{gets_per_gib} GETs per GiB");
    assert!(mib_per_second >= 200, "{mib_per_second} MiB/s");
    assert!(reader.cached_bytes() < 140 << 20, "{} bytes", reader.cached_bytes());
    eprintln!("{gets_per_gib} GETs per GiB, {mib_per_second} MiB/s");
}
