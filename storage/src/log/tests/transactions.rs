//! Transactions in a log: what the model and the compaction world do with them and check of them, and single cases.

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

/// What a scan of all batches that were ever appended says.
#[derive(Default)]
pub(super) struct Scanned {
    /// The base offsets of the batches of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
    /// Those of aborted batches.
    pub(super) aborted: BTreeSet<i64>,
}

impl Scanned {
    pub(super) fn below(scenario: &Scenario, end: i64) -> Self {
        let mut scanned = Scanned::default();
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

/// A batch in this producer's transaction, still without records.
pub(super) fn builder(scenario: &Scenario, codec: Codec, id: i64) -> BatchBuilder {
    let last = scenario
        .log
        .producers()
        .get(id)
        .map_or(-1, |entry| entry.last_sequence());
    BatchBuilder::new(codec).producer(id, 0, last + 1).transactional()
}

/// The base offsets of the batches with records that a consumer with `read_committed` takes, who does as Kafka's clients do.
pub(super) fn consume(reader: &LogReader, mut from: i64, max_bytes: u64) -> Result<Vec<i64>, String> {
    let (stable, mut taken) = (reader.watermarks().stable, Vec::new());
    while let Some(fetched) = reader
        .fetch_stable(from, stable, max_bytes, false)
        .map_err(|error| error.to_string())?
    {
        let (mut told, mut aborting) = (fetched.aborted, BTreeSet::new());
        let mut bytes = Bytes::from(fetched.slice.read().map_err(|error| error.to_string())?);
        while !bytes.is_empty() {
            let header = BatchHeader::parse(&bytes).expect("a header");
            let marker = Marker::read(&header, &bytes.split_to(header.size()));
            aborting.extend(
                told.extract_if(.., |it| it.first_offset <= header.last_offset())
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
        }
        let is_at_gap = from < reader.first_uncleaned();
        assert!(told.is_empty() || is_at_gap, "{told:?} begin behind what was fetched");
    }
    Ok(taken)
}

/// The last stable offset is that of a scan, and a consumer from anywhere takes all that is there below it and was not aborted.
/// `is_there` says which batches with records the log has. A disk with faults may refuse.
pub(super) fn check(scenario: &Scenario, random: &mut Random, is_there: impl Fn(i64) -> bool) -> Result<(), String> {
    let reader = scenario.log.reader();
    let (start, Watermarks { committed, stable }) = (reader.start_offset(), reader.watermarks());
    let scanned = Scanned::below(scenario, committed.offset);
    let first = scanned.open.values().map(|offsets| offsets[0].max(start)).min();
    assert_eq!(
        stable.offset,
        first.unwrap_or(i64::MAX).min(committed.offset),
        "the last stable offset"
    );
    let open = Scanned::below(scenario, i64::MAX).open;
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
                && is_there(header.base_offset)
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

/// Something befalls a `.txnindex`, and the log has forgotten what it can.
pub(super) fn harm_an_index(scenario: &Scenario, random: &mut Random) {
    let names = scenario.names(TXN_INDEX);
    if let Some(name) = names.get(random.below(names.len() as u64) as usize) {
        let (disk, path) = (files(&scenario.disk).disk, dir().join(name));
        // The disk may refuse that, too.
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
