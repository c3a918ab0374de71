//! Transaction helpers and checks shared by the model and compaction tests.

mod cases;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::super::*;
use super::random::Random;
use super::scenario::{Scenario, dir, files};
use crate::compression::Codec;
use crate::record_batch::{BatchBuilder, Marker};

/// Producers from this id on write in transactions.
pub(super) const FIRST_PRODUCER: i64 = 100_000;

/// Transaction outcomes, computed by scanning the model's batches.
#[derive(Default)]
pub(super) struct TxnOutcomes {
    /// The base offsets of the batches of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
    /// Base offsets of the aborted batches.
    pub(super) aborted: BTreeSet<i64>,
}

impl TxnOutcomes {
    pub(super) fn below(scenario: &Scenario, end: i64) -> Self {
        let mut scanned = TxnOutcomes::default();
        for batch in scenario
            .batches()
            .filter(|it| it.header.base_offset < end && it.header.is_of_transaction())
        {
            let id = batch.header.producer_id;
            match Marker::read(&batch.header, &batch.bytes) {
                None => scanned.open.entry(id).or_default().push(batch.header.base_offset),
                Some(marker) => scanned
                    .aborted
                    .extend(scanned.open.remove(&id).filter(|_| !marker.commits).unwrap_or_default()),
            }
        }
        scanned
    }
}

pub(super) fn marker(producer_id: i64, commits: bool) -> Marker {
    Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 1,
        commits,
    }
}

/// An empty builder for the producer's next transactional batch.
pub(super) fn builder(scenario: &Scenario, codec: Codec, id: i64) -> BatchBuilder {
    let last = scenario
        .log
        .producers()
        .get(id)
        .map_or(-1, |entry| entry.last_sequence());
    BatchBuilder::new(codec).producer(id, 0, last + 1).transactional()
}

/// Reads like a Kafka `read_committed` consumer, and returns the base offsets of the batches that it delivers.
pub(super) fn consume(reader: &LogReader, mut from: i64, max_bytes: u64) -> Result<Vec<i64>, String> {
    let (stable, mut taken) = (reader.watermarks().stable, Vec::new());
    while let Some(fetched) = reader
        .fetch_stable(from, stable, max_bytes, false)
        .map_err(|error| error.to_string())?
    {
        let mut uncounted = fetched.record_count() as i64;
        let (mut aborted, mut aborting) = (fetched.aborted, BTreeSet::new());
        let mut bytes = Bytes::from(fetched.slice.read().map_err(|error| error.to_string())?);
        while !bytes.is_empty() {
            let header = BatchHeader::parse(&bytes).expect("a header");
            let marker = Marker::read(&header, &bytes.split_to(header.size()));
            aborting.extend(
                aborted
                    .extract_if(.., |it| it.first_offset <= header.last_offset())
                    .map(|it| it.producer_id),
            );
            if marker.is_some_and(|marker| !marker.commits) {
                aborting.remove(&header.producer_id);
            }
            let is_aborted = header.attributes.is_transactional() && aborting.contains(&header.producer_id);
            if !header.attributes.is_control() && !is_aborted && header.record_count > 0 {
                taken.push(header.base_offset);
            }
            from = header.next_offset();
            uncounted -= i64::from(header.record_count);
        }
        assert_eq!(uncounted, 0, "wrong record count before {from}");
        let is_at_gap = from < reader.first_uncleaned();
        assert!(
            aborted.is_empty() || is_at_gap,
            "{aborted:?} begin behind what was fetched"
        );
    }
    Ok(taken)
}

/// Checks the last stable offset against the model, and that a consumer gets exactly the non-aborted batches below it.
/// `exists` tells which batches the log still has. Returns an error on an injected disk fault.
pub(super) fn check(scenario: &Scenario, random: &mut Random, exists: impl Fn(i64) -> bool) -> Result<(), String> {
    let reader = scenario.log.reader();
    let (start, Watermarks { committed, stable }) = (reader.start_offset(), reader.watermarks());
    let scanned = TxnOutcomes::below(scenario, committed.offset);
    let first = scanned.open.values().map(|offsets| offsets[0].max(start)).min();
    assert_eq!(
        stable.offset,
        first.unwrap_or(i64::MAX).min(committed.offset),
        "the last stable offset"
    );
    let open = TxnOutcomes::below(scenario, i64::MAX).open;
    assert_eq!(reader.is_in_transaction(), !open.is_empty());
    for (id, offsets) in open {
        assert_eq!(
            scenario.log.producers().open_since(id),
            Some(offsets[0]),
            "producer {id}"
        );
    }
    for from in [
        start,
        start + random.below((stable.offset - start).max(0) as u64) as i64,
    ] {
        let is_taken = |header: &BatchHeader| {
            (from..stable.offset).contains(&header.last_offset())
                && !header.attributes.is_control()
                && header.record_count > 0
                && !scanned.aborted.contains(&header.base_offset)
                && exists(header.base_offset)
        };
        let expected = scenario.batches().map(|batch| batch.header).filter(is_taken);
        let expected: Vec<_> = expected.map(|header| header.base_offset).collect();
        assert_eq!(
            consume(reader, from, random.pick(&[1, 400, u64::MAX]))?,
            expected,
            "from {from}"
        );
    }
    Ok(())
}

/// Removes, empties or corrupts a random `.txnindex`, and unloads the cached indexes.
pub(super) fn corrupt_txn_index(scenario: &Scenario, random: &mut Random) {
    let names = scenario.names(TXN_INDEX);
    if let Some(name) = names.get(random.below(names.len() as u64) as usize) {
        let (disk, path) = (files(&scenario.disk).disk, dir().join(name));
        // This may hit an injected fault too.
        let _ = match random.below(3) {
            0 => disk.remove_file(&path),
            1 => disk.open(&path).and_then(|file| file.set_len(0)),
            _ => disk
                .open(&path)
                .and_then(|file| crate::disk::write_all_at(&*file, &[&[0x55]], 8)),
        };
    }
    scenario.log.reader().release_idle_indexes();
    scenario.log.reader().release_idle_indexes();
}
