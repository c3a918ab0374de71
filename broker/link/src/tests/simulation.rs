//! Simulates a cursor between a [`Source`] and a mirror log that crashes, changes leaders, is compacted and rejects
//! batches.
//!
//! `WEIR_SEEDS` sets the number of runs, and `WEIR_SEED` replays one.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::record_batch::{BatchHeader, Marker, ProducedBatch};

use super::source::{NumberedBatch, Source, at_offset, records};
use crate::copy::cursor::{Cursor, CursorError};

const STEPS: usize = 300;

struct Simulation {
    random: StdRng,
    source: Source,
    /// The mirror log. Batches that the link generated have the number −1.
    log: Vec<NumberedBatch>,
    committed: usize,
    cursor: Option<Cursor>,
    has_diverged: bool,
    /// In this run the source is truncated, but never compacted or expired, which could hide the truncation.
    truncates: bool,
}

impl Simulation {
    fn end(&self) -> i64 {
        self.log.last().map_or(0, |it| it.batch.header.next_offset())
    }

    fn step(&mut self) {
        let random = &mut self.random;
        match random.random_range(0..40) {
            0..12 => self.source.produce(random),
            12 if self.truncates && random.random_bool(0.3) => {
                self.source.truncate(random);
                self.cursor = None;
            }
            13 if !self.truncates => self.source.compact(random),
            14 if !self.truncates => self
                .source
                .delete_below(random.random_range(self.source.start..=self.source.end)),
            15 if !self.truncates && random.random_bool(0.1) => self.source.delete_below(self.source.end + (5 << 30)),
            16 => self.cursor = None,
            17 => {
                self.log.truncate(random.random_range(self.committed..=self.log.len()));
                self.cursor = None;
            }
            18 if !self.truncates => self.log[..self.committed].iter_mut().for_each(NumberedBatch::compact),
            19..22 => self.committed = self.log.len(),
            _ => self.fetch(true),
        }
    }

    fn fetch(&mut self, may_refuse: bool) {
        if self.has_diverged {
            return;
        }
        let last = self.log.last().map(|it| it.batch.header);
        let mut cursor = self.cursor.take().unwrap_or_else(|| Cursor::new(self.end(), last));
        let taken = match self.source.fetch(cursor.offset(), self.random.random_range(0..600)) {
            Some(bytes) => cursor.advance(bytes, self.source.end, || self.abort_markers().into_values().collect()),
            None => cursor.on_out_of_range(self.source.start).map(|()| {
                cursor.expect_markers_of(self.source.open.clone());
                Vec::new()
            }),
        };
        match taken {
            Ok(mut batches) => {
                if may_refuse && self.random.random_bool(0.2) {
                    batches.truncate(self.random.random_range(0..=batches.len()));
                }
                batches.into_iter().for_each(|batch| self.append(batch));
                cursor.rewind(self.end());
                self.cursor = Some(cursor);
            }
            Err(fault) => {
                assert!(
                    !self.is_prefix(),
                    "{fault}, although the mirror is a prefix of the source"
                );
                self.has_diverged = matches!(fault, CursorError::Diverged(_));
            }
        }
    }

    fn append(&mut self, batch: ProducedBatch) {
        let header = batch.header;
        assert_eq!(header.base_offset, self.end(), "a gap, or a batch twice");
        assert!(
            self.is_prefix(),
            "the mirror continues after a batch that the source has lost"
        );
        let overlaps = |it: &&NumberedBatch| {
            it.batch.header.base_offset < header.next_offset() && header.base_offset < it.batch.header.next_offset()
        };
        let theirs = self.source.batches.iter().find(overlaps);
        assert!(
            theirs.is_none_or(|it| it.batch.bytes == batch.bytes),
            "the source has a different batch at this offset"
        );
        if theirs.is_none() && header.record_count > 0 {
            assert!(header.attributes.is_control() && header.base_offset < self.source.start);
        }
        let number = theirs.map_or(-1, |it| it.number);
        self.log.push(NumberedBatch { batch, number });
    }

    /// Whether the mirror is a prefix of the source's history.
    fn is_prefix(&self) -> bool {
        let last = self.log.iter().rfind(|it| it.number >= 0);
        last.is_none_or(|it| self.source.history.contains(&(it.batch.header.base_offset, it.number)))
    }

    /// Abort markers for the mirror's open transactions, by first offset.
    fn abort_markers(&self) -> BTreeMap<i64, Marker> {
        let mut open = BTreeMap::new();
        for header in self
            .log
            .iter()
            .map(|it| it.batch.header)
            .filter(BatchHeader::is_of_transaction)
        {
            match header.attributes.is_control() {
                true => drop(open.remove(&header.producer_id)),
                false => drop(open.entry(header.producer_id).or_insert(header.base_offset)),
            }
        }
        open.into_iter()
            .map(|(producer_id, first)| (first, abort(producer_id)))
            .collect()
    }
}

fn abort(producer_id: i64) -> Marker {
    Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits: false,
    }
}

/// Returns whether the run ended with a divergence.
fn run(seed: u64) -> bool {
    let mut sim = Simulation {
        random: StdRng::seed_from_u64(seed),
        source: Source::default(),
        log: Vec::new(),
        committed: 0,
        cursor: None,
        has_diverged: false,
        truncates: seed.is_multiple_of(3),
    };
    (0..STEPS).for_each(|_| sim.step());
    while sim.source.end < sim.end() {
        sim.source.produce(&mut sim.random);
    }
    // A lookahead may read each batch a second time.
    (0..2 * sim.source.batches.len() + 4).for_each(|_| sim.fetch(false));
    assert!(
        sim.has_diverged || sim.is_prefix(),
        "a truncation of the source was not detected"
    );
    if !sim.has_diverged {
        assert_eq!(sim.end(), sim.source.end);
        let is_open_at_source = |it: &Marker| sim.source.open.contains(&it.producer_id);
        assert!(sim.truncates || sim.abort_markers().values().all(is_open_at_source));
        assert!(sim.cursor.is_some_and(|cursor| cursor.is_verified_against_source()));
        let is_here = |theirs: &NumberedBatch| sim.log.iter().any(|ours| ours.number == theirs.number);
        assert!(sim.source.batches.iter().all(is_here));
    }
    sim.has_diverged
}

fn seeds() -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse().ok());
    number("WEIR_SEED").map_or(0..number("WEIR_SEEDS").unwrap_or(600), |seed| seed..seed + 1)
}

#[test]
fn mirror_matches_source_or_detects_divergence() {
    let ran = |seed: &u64| std::panic::catch_unwind(|| run(*seed)).unwrap_or_else(|_| panic!("WEIR_SEED={seed}"));
    let diverged = seeds().filter(ran).count();
    assert!(diverged >= seeds().count() / 10, "only {diverged} runs have diverged");
}

#[test]
fn new_cursor_refetches_last_batch_and_detects_divergence() {
    let [last, other] = [1, 2].map(|number| at_offset(&records(number, 2, None), 0, 2));
    let mut cursor = Cursor::new(2, Some(last.header));
    assert_eq!(cursor.offset(), 1);
    assert_eq!(
        cursor.advance(other.bytes, 2, Vec::new).unwrap_err(),
        CursorError::Diverged(2)
    );
}

#[test]
fn aborts_open_transactions_if_source_deleted_unfetched_offsets() {
    let mut cursor = Cursor::new(10, None);
    cursor.on_out_of_range(21).unwrap();
    let batch = at_offset(&records(1, 3, None), 20, 3);
    let taken = cursor.advance(batch.bytes, 23, || vec![abort(7), abort(8)]).unwrap();
    let headers = taken
        .iter()
        .map(|it| (it.header.base_offset, it.header.producer_id, it.header.record_count));
    assert_eq!(
        headers.collect::<Vec<_>>(),
        [(10, 7, 1), (11, 8, 1), (12, -1, 0), (20, -1, 3)]
    );
}

#[test]
fn log_start_must_advance_if_gap_is_too_small_for_all_abort_markers() {
    // In the first case the source starts inside the next batch, so no marker is lost.
    for (source_start, base_offset, required_start) in [(11, 10, 0), (11, 11, 10), (13, 11, 10), (12, 12, 0)] {
        let mut cursor = Cursor::new(10, None);
        cursor.on_out_of_range(source_start).unwrap();
        for _ in 0..2 {
            let batch = at_offset(&records(1, 3, Some(8)), base_offset, 3);
            let taken = cursor.advance(batch.bytes, 20, || vec![abort(7), abort(8)]).unwrap();
            assert_eq!(taken[0].header.base_offset, 10);
            cursor.rewind(10);
            assert_eq!(
                (cursor.required_log_start(), cursor.offset()),
                (required_start, source_start)
            );
            assert!(
                cursor.is_verified_against_source(),
                "the copier deletes records only from a compared log"
            );
        }
    }
}

#[test]
fn looks_ahead_to_find_transaction_whose_marker_was_deleted() {
    let mut cursor = Cursor::new(10, None);
    cursor.on_out_of_range(11).unwrap();
    // Producer 7 has a later batch, and 8 is still open at the source, so offset 10 was the marker of 9.
    cursor.expect_markers_of([8]);
    let mut fetch = |offset, producer| {
        assert_eq!(cursor.offset(), offset);
        let batch = at_offset(&records(1, 1, producer), offset, 1);
        let taken = cursor.advance(batch.bytes, 20, || [7, 8, 9].map(abort).into()).unwrap();
        Vec::from_iter(taken.iter().map(|it| (it.header.base_offset, it.header.producer_id)))
    };
    assert_eq!(fetch(11, None), []);
    assert_eq!(fetch(12, Some(7)), []);
    assert_eq!(fetch(11, None), [(10, 9), (11, -1)]);
}

#[test]
fn take_over_requires_matching_last_batch() {
    let last = at_offset(&records(1, 2, None), 0, 2);
    let cursor = || Cursor::new(2, Some(last.header)).require_last_batch_match();
    assert_eq!(cursor().on_out_of_range(5), Err(CursorError::Diverged(2)));
    let later = at_offset(&records(2, 2, None), 5, 2).bytes;
    assert_eq!(
        cursor().advance(later, 7, Vec::new).unwrap_err(),
        CursorError::Diverged(2)
    );
    assert!(cursor().advance(last.bytes.clone(), 2, Vec::new).is_ok());
}

#[test]
fn remote_last_batch_is_compared_by_crc_and_end_offset() {
    let (last, other) = (
        at_offset(&records(1, 2, None), 0, 2),
        at_offset(&records(2, 2, None), 0, 2),
    );
    let mut cursor = Cursor::after_remote_batch(2, Some(last.header.crc));
    assert_eq!(
        cursor.clone().advance(other.bytes, 2, Vec::new).unwrap_err(),
        CursorError::Diverged(2)
    );
    // An empty response, while the source downloads from its remote store, does not verify the log.
    assert!(cursor.advance(Vec::new().into(), 9, Vec::new).unwrap().is_empty());
    assert_eq!((cursor.is_verified_against_source(), cursor.offset()), (false, 1));
    assert!(cursor.advance(last.bytes.clone(), 2, Vec::new).unwrap().is_empty());
    assert_eq!((cursor.is_verified_against_source(), cursor.offset()), (true, 2));

    let longer = at_offset(&records(1, 3, None), 0, 3).bytes;
    assert_eq!(
        Cursor::after_remote_batch(2, None)
            .advance(longer, 3, Vec::new)
            .unwrap_err(),
        CursorError::Diverged(2)
    );
    assert!(
        Cursor::after_remote_batch(2, None)
            .advance(last.bytes, 2, Vec::new)
            .is_ok()
    );
}

#[test]
fn copies_valid_prefix_and_rejects_malformed_batch() {
    let good = at_offset(&records(1, 2, None), 0, 2).bytes.to_vec();
    let changed = |at: usize, byte: u8| {
        let mut bytes = at_offset(&good, 2, 2).bytes.to_vec();
        bytes[at] = byte;
        bytes
    };
    let odd = |base, offsets| at_offset(&good, base, offsets).bytes.to_vec();
    for bad in [
        changed(70, 0xff),
        changed(16, 1),
        changed(16, 9),
        odd(-5, 9),
        odd(2, 0),
        odd(2, 1),
        odd(i64::MAX, 2),
    ] {
        let mut cursor = Cursor::new(0, None);
        assert_eq!(
            cursor
                .advance([&good[..], &bad].concat().into(), 9, Vec::new)
                .unwrap()
                .len(),
            1
        );
        assert!(matches!(
            cursor.advance(bad.into(), 9, Vec::new),
            Err(CursorError::Unreadable(2, _))
        ));
    }
    let far = Cursor::new(0, None).advance(odd(1 << 60, 2).into(), 1 << 61, Vec::new);
    assert!(matches!(far, Err(CursorError::Unreadable(0, _))));
}
