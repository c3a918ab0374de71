//! Writes the log of one partition: its batches as they were, but for commit markers that do not count; then a marker that aborts each
//! transaction which is still open; then the rows that are owed to it.
//!
//! From the first batch that the source does not have at that offset, the log is in a new leader epoch. Readers that resume at a later
//! offset detect by this that they have read other records.
//!
//! Invariant: no marker behind a gap between two backups commits a batch from before it. That one's own marker may have been in the gap.

use std::collections::BTreeMap;

use jiff::Timestamp;
use node::{Seed, SeedError, SeedLog};
use storage::leader_epochs::recovery_epoch;
use storage::record_batch::{BatchHeader, Marker};

use super::range::{RestoreRange, UndoneCommits};
use crate::batches::Batch;
use crate::{Error, Progress, Store};

/// What was written.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// Where the batches of the source end.
    pub(super) end: i64,
    pub(super) bytes: u64,
    pub(super) aborted: usize,
    /// Some of these were aborted because nobody knows how they have ended.
    pub(super) has_unknown_ends: bool,
}

struct Writer {
    log: SeedLog,
    /// The leader epoch of batches that the restore adds or changes.
    epoch: i32,
    undone: UndoneCommits,
    /// Where the earlier of two backups ends.
    seam: i64,
    /// By their producers.
    open: BTreeMap<i64, OpenTransaction>,
    written: Written,
}

/// A transaction without a marker so far.
struct OpenTransaction {
    last: BatchHeader,
    /// It began in the earlier backup. Each backup by itself has the markers of all batches that it has, as far as it reaches.
    is_inherited: bool,
    /// It was open at a gap that had no offset left for its abort: the next marker of its producer becomes that.
    is_doomed: bool,
}

/// `None` where it `is_to_stop` before the end. The next file is read while one is written.
pub(super) async fn write(
    store: &Store,
    seed: &Seed,
    stretch: &RestoreRange,
    progress: Progress<'_>,
    is_to_stop: impl Fn() -> bool,
) -> Result<Option<Written>, Error> {
    let mut writer = Writer {
        log: seed.log(&stretch.topic, stretch.group, stretch.start),
        epoch: recovery_epoch(stretch.leader_epoch.max(0) as u64, Timestamp::now().as_millisecond()) as i32,
        undone: stretch.undone.clone(),
        seam: stretch.undone.later.as_ref().map_or(0, |later| later.from),
        open: BTreeMap::new(),
        written: Written::default(),
    };
    let mut reader = stretch.read(store, stretch.start, stretch.end);
    let mut batches = Some(Vec::new());
    while let Some(these) = batches {
        if is_to_stop() {
            return Ok(None);
        }
        let sum = |of: fn(&Batch) -> u64| these.iter().map(of).sum::<u64>();
        let (records, bytes) = (sum(|it| it.header.record_count as u64), sum(|it| it.bytes.len() as u64));
        let writing = blocking(move || these.iter().try_for_each(|batch| writer.add(batch)).map(|()| writer));
        let (written, read) = tokio::join!(writing, reader.next());
        (writer, batches) = (written?, read?);
        progress(records, bytes);
    }
    let owed = stretch.owed.iter().map(|rows| Batch::of(rows.clone()));
    let owed: Result<Vec<_>, _> = owed.collect();
    let owed = owed.map_err(|reason| stretch.senseless(stretch.end, reason))?;
    Ok(Some(blocking(move || writer.finish(&owed)).await?))
}

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

impl Writer {
    fn add(&mut self, batch: &Batch) -> Result<(), SeedError> {
        let header = batch.header;
        self.written.bytes += batch.bytes.len() as u64;
        if header.base_offset > self.log.end().max(self.seam) {
            self.abort_inherited(header.base_offset)?;
        }
        if header.attributes.is_control() {
            return self.add_marker(batch);
        }
        if header.is_of_transaction() {
            let new = OpenTransaction {
                last: header,
                is_inherited: header.next_offset() <= self.seam,
                is_doomed: false,
            };
            self.open.entry(header.producer_id).or_insert(new).last = header;
        }
        self.log.append(&header, &batch.bytes)
    }

    fn add_marker(&mut self, batch: &Batch) -> Result<(), SeedError> {
        let header = batch.header;
        let (marker, ended) = (self.undone.marker(batch), self.open.remove(&header.producer_id));
        // The cleaner leaves the last marker of a producer as an empty batch.
        let is_emptied = marker.is_none() && header.base_offset >= self.seam;
        if ended.is_some_and(|it| it.is_doomed || it.is_inherited && is_emptied) {
            self.written.has_unknown_ends = true;
            return self.abort(abort_of(&header), header);
        }
        match marker {
            Some(marker) if Some(marker) != Marker::read(&header, &batch.bytes) => self.abort(marker, header),
            _ => self.log.append(&header, &batch.bytes),
        }
    }

    /// Ends the transactions of the earlier backup in a gap, which reaches up to this offset.
    fn abort_inherited(&mut self, gap_end: i64) -> Result<(), SeedError> {
        for (producer, mut open) in std::mem::take(&mut self.open) {
            self.written.has_unknown_ends |= open.is_inherited;
            if open.is_inherited && self.log.end() < gap_end {
                self.abort_at_end(open.last)?;
            } else {
                open.is_doomed = open.is_inherited;
                self.open.insert(producer, open);
            }
        }
        Ok(())
    }

    /// Writes the marker that aborts a batch behind all others.
    fn abort_at_end(&mut self, last: BatchHeader) -> Result<(), SeedError> {
        let base_offset = self.log.end();
        self.abort(abort_of(&last), BatchHeader { base_offset, ..last })
    }

    /// Writes a marker with the offset and the time of `like`.
    fn abort(&mut self, marker: Marker, like: BatchHeader) -> Result<(), SeedError> {
        let batch = marker.batch(like.max_timestamp);
        let header = BatchHeader {
            base_offset: like.base_offset,
            leader_epoch: self.epoch,
            ..batch.header
        };
        self.written.aborted += 1;
        self.log.append(&header, &batch.bytes)
    }

    fn finish(mut self, owed: &[Batch]) -> Result<Written, SeedError> {
        self.written.end = self.log.end();
        for open in std::mem::take(&mut self.open).into_values() {
            self.abort_at_end(open.last)?;
        }
        for rows in owed {
            let base_offset = self.log.end();
            self.log.append(
                &BatchHeader {
                    base_offset,
                    leader_epoch: self.epoch,
                    ..rows.header
                },
                &rows.bytes,
            )?;
        }
        self.log.finish(self.epoch)?;
        Ok(self.written)
    }
}

/// The marker that aborts the transaction of a batch.
fn abort_of(batch: &BatchHeader) -> Marker {
    Marker {
        producer_id: batch.producer_id,
        producer_epoch: batch.producer_epoch,
        coordinator_epoch: 0,
        commits: false,
    }
}
