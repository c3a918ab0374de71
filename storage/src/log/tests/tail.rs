//! The tail of the active segment: readers must see one file, wherever its bytes are.

mod cache_bypass;
mod read_ahead;

use std::panic::catch_unwind;
use std::path::PathBuf;

use super::super::*;
use super::random::Random;
use super::scenario::{dir, files};
use crate::compression::Codec;
use crate::disk::simulated::Fault;
use crate::disk::{Disk, SimulatedDisk, read_exact_at, read_exact_with, read_file};
use crate::planted::{Bug, plant};
use crate::record_batch::{BatchBuilder, PREFIX_LEN, prefix};

const MEMORY_BYTES: usize = 2_000;

/// A log of one segment, and what that segment must contain.
struct Fixture {
    disk: SimulatedDisk,
    log: Log,
    memory: Arc<TailMemory>,
    bytes: Vec<u8>,
    /// The start of the log, and the end of each batch.
    ends: Vec<LogPosition>,
    random: Random,
}

fn segment_path() -> PathBuf {
    dir().join("00000000000000000000.log")
}

impl Fixture {
    /// A flushed log with one batch, so that the tail takes the next.
    fn new(seed: u64) -> Self {
        let disk = SimulatedDisk::new(seed);
        let mut fixture = Fixture {
            log: Log::create(files(&disk), Arc::default(), 0, 0).unwrap(),
            disk,
            memory: Arc::default(),
            bytes: Vec::new(),
            ends: vec![LogPosition::default()],
            random: Random(seed),
        };
        fixture.memory.set_limit(MEMORY_BYTES);
        fixture.append(false).unwrap();
        fixture.flush();
        fixture
    }

    /// The same, followed by three batches in the tail.
    fn with_tail() -> Self {
        let mut fixture = Fixture::new(1);
        (0..3).for_each(|_| fixture.append(true).unwrap());
        assert_eq!(fixture.file().buffered_from(), fixture.ends[1].position);
        fixture
    }

    fn file(&self) -> Arc<dyn DiskFile> {
        self.log.reader().segments()[0].file().clone()
    }

    /// The segment's bytes without its tail.
    fn stored(&self) -> Vec<u8> {
        read_file(&*files(&self.disk).disk, &segment_path()).unwrap()
    }

    fn append(&mut self, is_buffered: bool) -> Result<(), LogError> {
        let mut builder = BatchBuilder::new(Codec::None);
        for _ in 0..self.random.between(1, 3) {
            let value = Vec::from_iter((0..self.random.below(100)).map(|_| self.random.next() as u8));
            builder.push(0, None, Some(&value), &[]);
        }
        let batch = builder.build();
        let header = BatchHeader::parse(&batch).unwrap();
        let appended = match is_buffered {
            true => self.log.append_buffered((&header, &batch), 1, 0, &self.memory)?,
            false => self.log.append(&header, &batch, 1, 0)?,
        };
        self.bytes.extend(prefix(appended.start.offset, header.batch_length, 1));
        self.bytes.extend(&batch[PREFIX_LEN..]);
        self.ends.push(appended.end);
        Ok(())
    }

    fn flush(&mut self) {
        match self.log.take_flush(false) {
            Some(flush) => {
                flush.sync().unwrap();
                assert!(self.stored().starts_with(&self.bytes), "a flush left batches out");
            }
            None => assert!(!self.log.is_dirty() || (self.log.has_tail() && self.log.reader().refuses_writes())),
        }
    }

    fn truncate(&mut self, batches: usize) {
        self.log.truncate_to(self.ends[batches]).unwrap();
        self.bytes.truncate(self.ends[batches].position as usize);
        self.ends.truncate(batches + 1);
    }

    fn take_random_step(&mut self) {
        // Prefer recent batches, which are in the tail.
        let recent = (self.ends.len() - 1).saturating_sub(self.random.below(6) as usize);
        match self.random.below(20) {
            0..9 => _ = self.append(true),
            9 => assert!(self.append(false).is_err() || !self.log.has_tail()),
            10..13 => self.flush(),
            13..16 => {
                let from = self.ends[recent];
                let Some(range) = self.log.appended_since(from) else {
                    return;
                };
                match self.random.percent(50) {
                    true => range.write_earlier_batches(),
                    false => range.write_back_earlier_batches(32),
                }
                let mut batches = vec![0; range.bytes() as usize];
                range.read(&mut batches).unwrap();
                assert_eq!(batches, self.bytes[from.position as usize..]);
            }
            16 => self.log.retry_write(0),
            17 => {
                // These would poison the log.
                self.disk.clear_faults();
                self.truncate(recent);
            }
            _ => {
                for fault in [Fault::WriteError, Fault::NoSpace, Fault::ShortWrite, Fault::CutError] {
                    self.disk
                        .fail_next(fault, &segment_path(), self.random.percent(35).into());
                }
            }
        }
    }

    /// Reads a random range that ends within the last 1,000 bytes, in every way.
    fn check_reads(&mut self) {
        let (file, len) = (self.file(), self.bytes.len() as u64);
        assert!(file.len().unwrap() == len || self.log.failed_write.is_some());
        if len == 0 {
            return;
        }
        let to = len - self.random.below(len.min(1_000));
        let from = to - self.random.between(1, to.min(500));
        let wanted = &self.bytes[from as usize..to as usize];
        let [mut cached, mut uncached, mut copied] = [(); 3].map(|()| vec![0; wanted.len()]);
        read_exact_at(&*file, &mut cached, from).unwrap();
        read_exact_with(|buf, at| file.read_uncached_at(buf, at), &mut uncached, from).unwrap();
        assert!(cached == wanted && uncached == wanted, "bytes {from}..{to}");
        let spans_both = (from + 1..to).contains(&file.buffered_from());
        assert_eq!(file.copy_resident(&mut copied, from), !spans_both);
        assert!(spans_both || copied == wanted, "bytes {from}..{to}");
        assert!(file.is_resident(from, wanted.len()).unwrap());
    }
}

fn compare_with_model() {
    let (mut with_tail, mut with_failed_tail) = (0, 0);
    for seed in 0..40 {
        let mut fixture = Fixture::new(seed);
        for _ in 0..150 {
            fixture.take_random_step();
            fixture.check_reads();
            assert!(fixture.memory.used() < MEMORY_BYTES + 1_000, "seed {seed}");
            with_tail += u32::from(fixture.log.has_tail());
            with_failed_tail += u32::from(fixture.log.active.segment.tail().has_failed());
        }
        fixture.disk.clear_faults();
        fixture.log.retry_write(0);
        assert!(!fixture.log.reader().refuses_writes(), "seed {seed}");
        fixture.flush();
        assert!(
            fixture.stored() == fixture.bytes && fixture.memory.used() == 0,
            "seed {seed}"
        );
    }
    assert!(
        with_tail > 500 && with_failed_tail > 50,
        "{with_tail}, {with_failed_tail}"
    );
}

/// Runs a test, and shows that it fails with the bug.
fn assert_catches(bug: Bug, test: fn()) {
    test();
    plant(Some(bug));
    let result = catch_unwind(test);
    plant(None);
    assert!(result.is_err(), "{bug:?} is not caught");
}

#[test]
fn tail_agrees_with_the_model() {
    assert_catches(Bug::TailSurvivesTruncation, compare_with_model);
}

#[cfg(feature = "encryption")]
#[test]
fn tail_of_an_encrypted_segment_agrees_with_the_model() {
    super::scenario::use_encryption(1);
    compare_with_model();
}

#[test]
fn flush_writes_the_tail() {
    assert_catches(Bug::TailUnwrittenAtFlush, || Fixture::with_tail().flush());
}

#[test]
fn roll_writes_the_tail() {
    assert_catches(Bug::TailUnwrittenAtRoll, || {
        let mut fixture = Fixture::with_tail();
        fixture.log.roll(0).unwrap();
        fixture.flush();
    });
}

#[test]
fn tail_of_a_closed_log_is_never_written_later() {
    assert_catches(Bug::TailWrittenAfterClose, || {
        let fixture = Fixture::with_tail();
        let (stored, batches) = (fixture.stored(), fixture.log.appended_since(fixture.ends[2]).unwrap());
        fixture.disk.fail_next(Fault::NoSpace, &segment_path(), 1);
        fixture.log.reader().close_tail().unwrap_err();
        batches.write_earlier_batches();
        assert!(!batches.sync_segment() && fixture.log.reader().write_tail().is_err());
        assert_eq!(fixture.stored(), stored);
    });
}

#[test]
fn tail_that_does_not_fit_takes_no_disk_space_and_can_be_truncated() {
    let mut fixture = Fixture::with_tail();
    fixture.disk.set_capacity(Some(fixture.ends[1].position + 10));
    assert!(matches!(fixture.log.write_tail(), Err(LogError::Full { .. })));
    assert!(matches!(fixture.append(true), Err(LogError::Full { .. })));
    assert_eq!(fixture.disk.free_bytes(&dir()).unwrap(), 10);
    fixture.truncate(3);
    fixture.disk.set_capacity(None);
    fixture.flush();
    assert_eq!(fixture.disk.peek_device(&segment_path()).unwrap(), fixture.bytes);
}

#[test]
fn fetch_from_the_tail_equals_a_fetch_from_the_file() {
    let (mut buffered, mut written, mut random) = (Fixture::new(1), Fixture::new(1), Random(2));
    let (mut from, mut committed, mut from_tail) = (0, 0, 0);
    for _ in 0..300 {
        for _ in 0..random.below(3) {
            buffered.append(true).unwrap();
            written.append(false).unwrap();
        }
        committed = random.between(committed as u64, buffered.ends.len() as u64 - 1) as usize;
        let (limit, max_bytes) = (buffered.ends[committed], random.pick(&[1, 300, 1 << 20, u64::MAX]));
        [&mut buffered, &mut written]
            .into_iter()
            .for_each(|it| it.log.set_high_watermark(limit));
        let (reader, segment) = (buffered.log.reader(), &buffered.log.active.segment);
        from_tail +=
            u32::from(from < limit.offset && reader.fetch_from_tail(segment, from, limit, max_bytes).is_some());
        let [found, wanted] = [&buffered, &written].map(|fixture| {
            let it = fixture.log.reader().fetch_checked(from, limit, max_bytes).unwrap()?;
            let figures = (it.start, it.slice.position, it.available, it.is_older, it.record_count);
            Some((it.next_offset.unwrap(), it.slice.read().unwrap(), figures))
        });
        assert_eq!(found, wanted);
        from = found.map_or(from, |(next, ..)| next);
    }
    assert!(from_tail > 10, "{from_tail}");
}
