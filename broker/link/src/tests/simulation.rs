//! A cursor between a [`Source`] and a log that crashes, changes its leader, is cleaned, and refuses batches.
//!
//! `WEIR_SEEDS` says how many runs, and `WEIR_SEED` repeats one.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::record_batch::{BatchHeader, Marker, ProducedBatch};

use super::source::{Source, Stored, placed, records};
use crate::copy::cursor::{Cursor, Fault};

const STEPS: usize = 300;

struct World {
    random: StdRng,
    source: Source,
    /// The copy. What the link has made itself has the number −1.
    log: Vec<Stored>,
    committed: usize,
    cursor: Option<Cursor>,
    has_diverged: bool,
    /// The source is cut back in this run, and never cleaned or shortened, which may hide that.
    is_cut: bool,
}

impl World {
    fn end(&self) -> i64 {
        self.log.last().map_or(0, |it| it.batch.header.next_offset())
    }

    fn step(&mut self) {
        let random = &mut self.random;
        match random.random_range(0..40) {
            0..12 => self.source.produce(random),
            12 if self.is_cut && random.random_bool(0.3) => {
                self.source.cut_back(random);
                self.cursor = None;
            }
            13 if !self.is_cut => self.source.clean(random),
            14 if !self.is_cut => self
                .source
                .delete_below(random.random_range(self.source.start..=self.source.end)),
            15 if !self.is_cut && random.random_bool(0.1) => self.source.delete_below(self.source.end + (5 << 30)),
            16 => self.cursor = None,
            17 => {
                self.log.truncate(random.random_range(self.committed..=self.log.len()));
                self.cursor = None;
            }
            18 if !self.is_cut => self.log[..self.committed].iter_mut().for_each(Stored::thin_out),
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
            Some(bytes) => cursor.take(bytes, self.source.end, || self.open().into_values().collect()),
            None => cursor.refused(self.source.start).map(|()| Vec::new()),
        };
        match taken {
            Ok(mut batches) => {
                if may_refuse && self.random.random_bool(0.2) {
                    batches.truncate(self.random.random_range(0..=batches.len()));
                }
                batches.into_iter().for_each(|batch| self.append(batch));
                cursor.back_to(self.end());
                self.cursor = Some(cursor);
            }
            Err(fault) => {
                assert!(!self.is_prefix(), "{fault}, though the copy is the source's");
                self.has_diverged = matches!(fault, Fault::Diverged(_));
            }
        }
    }

    fn append(&mut self, batch: ProducedBatch) {
        let header = batch.header;
        assert_eq!(header.base_offset, self.end(), "a gap, or a batch twice");
        assert!(self.is_prefix(), "it goes on behind a batch that the source has lost");
        let overlaps = |it: &&Stored| {
            it.batch.header.base_offset < header.next_offset() && header.base_offset < it.batch.header.next_offset()
        };
        let theirs = self.source.batches.iter().find(overlaps);
        assert!(
            theirs.is_none_or(|it| it.batch.bytes == batch.bytes),
            "it stands where the source has another"
        );
        if theirs.is_none() && header.record_count > 0 {
            assert!(header.attributes.is_control() && header.base_offset < self.source.start);
        }
        let number = theirs.map_or(-1, |it| it.number);
        self.log.push(Stored { batch, number });
    }

    /// Whether the source has lost nothing that is here.
    fn is_prefix(&self) -> bool {
        let last = self.log.iter().rfind(|it| it.number >= 0);
        last.is_none_or(|it| self.source.history.contains(&(it.batch.header.base_offset, it.number)))
    }

    /// What aborts the transactions that are open here, by where they begin.
    fn open(&self) -> BTreeMap<i64, Marker> {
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

/// Says whether it has ended as diverged.
fn run(seed: u64) -> bool {
    let mut world = World {
        random: StdRng::seed_from_u64(seed),
        source: Source::default(),
        log: Vec::new(),
        committed: 0,
        cursor: None,
        has_diverged: false,
        is_cut: seed.is_multiple_of(3),
    };
    (0..STEPS).for_each(|_| world.step());
    while world.source.end < world.end() {
        world.source.produce(&mut world.random);
    }
    (0..world.source.batches.len() + 4).for_each(|_| world.fetch(false));
    assert!(
        world.has_diverged || world.is_prefix(),
        "a source that was cut back is not noticed"
    );
    if !world.has_diverged {
        assert_eq!(world.end(), world.source.end);
        assert!(world.cursor.is_some_and(|cursor| cursor.is_compared()));
        let is_here = |theirs: &Stored| world.log.iter().any(|ours| ours.number == theirs.number);
        assert!(world.source.batches.iter().all(is_here));
    }
    world.has_diverged
}

fn seeds() -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse().ok());
    number("WEIR_SEED").map_or(0..number("WEIR_SEEDS").unwrap_or(600), |seed| seed..seed + 1)
}

#[test]
fn the_copy_is_the_sources_or_stops() {
    let ran = |seed: &u64| std::panic::catch_unwind(|| run(*seed)).unwrap_or_else(|_| panic!("WEIR_SEED={seed}"));
    let diverged = seeds().filter(ran).count();
    assert!(diverged >= seeds().count() / 10, "only {diverged} runs have diverged");
}

#[test]
fn going_on_without_a_look_is_caught() {
    storage::planted::plant(Some(storage::planted::Bug::LinkResumesUnseen));
    assert!((0..100).any(|seed| std::panic::catch_unwind(|| run(seed)).is_err()));
}

#[test]
fn transactions_whose_markers_may_be_gone_unseen_are_ended_in_the_gap() {
    let mut cursor = Cursor::new(10, None);
    cursor.refused(21).unwrap();
    let batch = placed(&records(1, 3, None), 20, 3);
    let taken = cursor.take(batch.bytes, 23, || vec![abort(7), abort(8)]).unwrap();
    let told = taken
        .iter()
        .map(|it| (it.header.base_offset, it.header.producer_id, it.header.record_count));
    assert_eq!(
        told.collect::<Vec<_>>(),
        [(10, 7, 1), (11, 8, 1), (12, -1, 0), (20, -1, 3)]
    );
}

#[test]
fn a_log_that_is_taken_over_goes_on_only_behind_a_batch_of_the_sources() {
    let last = placed(&records(1, 2, None), 0, 2);
    let cursor = || Cursor::new(2, Some(last.header)).unproven();
    assert_eq!(cursor().refused(5), Err(Fault::Diverged(2)));
    let later = placed(&records(2, 2, None), 5, 2).bytes;
    assert_eq!(cursor().take(later, 7, Vec::new).unwrap_err(), Fault::Diverged(2));
    assert!(cursor().take(last.bytes.clone(), 2, Vec::new).is_ok());
}

#[test]
fn a_last_batch_in_the_remote_store_is_compared_by_its_crc_and_its_end() {
    let (last, other) = (placed(&records(1, 2, None), 0, 2), placed(&records(2, 2, None), 0, 2));
    let mut cursor = Cursor::after_remote(2, Some(last.header.crc));
    assert_eq!(
        cursor.clone().take(other.bytes, 2, Vec::new).unwrap_err(),
        Fault::Diverged(2)
    );
    // A source that is still downloading proves nothing.
    assert!(cursor.take(Vec::new().into(), 9, Vec::new).unwrap().is_empty());
    assert_eq!((cursor.is_compared(), cursor.offset()), (false, 1));
    assert!(cursor.take(last.bytes.clone(), 2, Vec::new).unwrap().is_empty());
    assert_eq!((cursor.is_compared(), cursor.offset()), (true, 2));

    let longer = placed(&records(1, 3, None), 0, 3).bytes;
    assert_eq!(
        Cursor::after_remote(2, None).take(longer, 3, Vec::new).unwrap_err(),
        Fault::Diverged(2)
    );
    assert!(Cursor::after_remote(2, None).take(last.bytes, 2, Vec::new).is_ok());
}

#[test]
fn what_is_no_log_is_not_copied_and_what_comes_before_it_is() {
    let good = placed(&records(1, 2, None), 0, 2).bytes.to_vec();
    let changed = |at: usize, byte: u8| {
        let mut bytes = placed(&good, 2, 2).bytes.to_vec();
        bytes[at] = byte;
        bytes
    };
    let odd = |base, offsets| placed(&good, base, offsets).bytes.to_vec();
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
                .take([&good[..], &bad].concat().into(), 9, Vec::new)
                .unwrap()
                .len(),
            1
        );
        assert!(matches!(
            cursor.take(bad.into(), 9, Vec::new),
            Err(Fault::Unreadable(2, _))
        ));
    }
    let far = Cursor::new(0, None).take(odd(1 << 60, 2).into(), 1 << 61, Vec::new);
    assert!(matches!(far, Err(Fault::Unreadable(0, _))));
}
