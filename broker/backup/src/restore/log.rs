//! Writes the log of one partition: the backed-up batches, with undone commits rewritten as aborts; then an abort
//! marker for each open transaction; then the pending rows of committed table transactions.
//!
//! A new leader epoch starts at the first batch that differs from the source. Consumers that resume at a later offset
//! can thus detect the divergence.
//!
//! Invariant: a marker after a gap between two backups never commits a batch from before the gap, whose real marker may
//! have been lost in it.

use std::collections::BTreeMap;

use jiff::Timestamp;
use node::{Seed, SeedError, SeedLog};
use storage::leader_epochs::recovery_epoch;
use storage::record_batch::{BatchHeader, Marker};

use super::range::{RestoreRange, UndoneCommits};
use crate::batches::{Batch, marker_for};
use crate::{Error, Progress, Store};

/// The result of writing one partition's log.
#[derive(Debug, Default)]
pub(super) struct WriteResult {
    /// The offset after the last batch from the source.
    pub(super) end: i64,
    pub(super) bytes: u64,
    pub(super) aborted: usize,
    /// Whether any transaction was aborted because its outcome is unknown.
    pub(super) has_unknown_outcome: bool,
}

struct Writer {
    log: SeedLog,
    /// The leader epoch of batches that the restore adds or changes.
    epoch: i32,
    undone: UndoneCommits,
    /// The end offset of the earlier of two backups.
    earlier_end: i64,
    /// Open transactions by producer id.
    open: BTreeMap<i64, OpenTransaction>,
    written: WriteResult,
}

/// A transaction without a marker so far.
struct OpenTransaction {
    last: BatchHeader,
    /// The transaction began in the earlier backup. Markers can only be missing between backups, never within one.
    began_in_earlier_backup: bool,
    /// The transaction was open at a gap with no free offset for an abort marker, so its producer's next marker is
    /// rewritten as an abort.
    must_abort: bool,
}

/// Returns `None` if `should_stop` interrupts it. Reads the next file while writing the current one.
pub(super) async fn write(
    store: &Store,
    seed: &Seed,
    range: &RestoreRange,
    progress: Progress<'_>,
    should_stop: impl Fn() -> bool,
) -> Result<Option<WriteResult>, Error> {
    let mut writer = Writer {
        log: seed.log(&range.topic, range.group, range.start),
        epoch: recovery_epoch(range.leader_epoch.max(0) as u64, Timestamp::now().as_millisecond()) as i32,
        undone: range.undone.clone(),
        earlier_end: range.undone.later.as_ref().map_or(0, |later| later.from),
        open: BTreeMap::new(),
        written: WriteResult::default(),
    };
    let mut reader = range.read(store, range.start, range.end);
    let mut batches = Some(Vec::new());
    while let Some(current) = batches {
        if should_stop() {
            return Ok(None);
        }
        let sum = |of: fn(&Batch) -> u64| current.iter().map(of).sum::<u64>();
        let (records, bytes) = (sum(|it| it.header.record_count as u64), sum(|it| it.bytes.len() as u64));
        let writing = run_blocking(move || current.iter().try_for_each(|batch| writer.add(batch)).map(|()| writer));
        let (written, read) = tokio::join!(writing, reader.next());
        (writer, batches) = (written?, read?);
        progress(records, bytes);
    }
    let pending = range.pending_rows.iter().map(|rows| Batch::parse(rows.clone()));
    let pending: Result<Vec<_>, _> = pending.collect();
    let pending = pending.map_err(|reason| range.corrupt_at(range.end, reason))?;
    Ok(Some(run_blocking(move || writer.finish(&pending)).await?))
}

pub(super) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

impl Writer {
    fn add(&mut self, batch: &Batch) -> Result<(), SeedError> {
        let header = batch.header;
        self.written.bytes += batch.bytes.len() as u64;
        if header.base_offset > self.log.end().max(self.earlier_end) {
            self.abort_transactions_of_earlier_backup(header.base_offset)?;
        }
        if header.attributes.is_control() {
            return self.add_marker(batch);
        }
        if header.is_of_transaction() {
            let new = OpenTransaction {
                last: header,
                began_in_earlier_backup: header.next_offset() <= self.earlier_end,
                must_abort: false,
            };
            self.open.entry(header.producer_id).or_insert(new).last = header;
        }
        self.log.append(&header, &batch.bytes)
    }

    fn add_marker(&mut self, batch: &Batch) -> Result<(), SeedError> {
        let header = batch.header;
        let marker = self.undone.restored_marker(batch);
        let ended = self.open.remove(&header.producer_id);
        // The cleaner leaves the last marker of a producer as an empty batch.
        let is_emptied = marker.is_none() && header.base_offset >= self.earlier_end;
        if ended.is_some_and(|it| it.must_abort || it.began_in_earlier_backup && is_emptied) {
            self.written.has_unknown_outcome = true;
            return self.write_abort_marker(marker_for(&header, false), header);
        }
        match marker {
            Some(marker) if Some(marker) != Marker::read(&header, &batch.bytes) => {
                self.write_abort_marker(marker, header)
            }
            _ => self.log.append(&header, &batch.bytes),
        }
    }

    /// Aborts the earlier backup's open transactions, placing the markers in the gap before `gap_end`.
    fn abort_transactions_of_earlier_backup(&mut self, gap_end: i64) -> Result<(), SeedError> {
        for (producer, mut open) in std::mem::take(&mut self.open) {
            self.written.has_unknown_outcome |= open.began_in_earlier_backup;
            if open.began_in_earlier_backup && self.log.end() < gap_end {
                self.abort_at_end(open.last)?;
            } else {
                open.must_abort = open.began_in_earlier_backup;
                self.open.insert(producer, open);
            }
        }
        Ok(())
    }

    /// Appends an abort marker for the transaction of `last`.
    fn abort_at_end(&mut self, last: BatchHeader) -> Result<(), SeedError> {
        let base_offset = self.log.end();
        self.write_abort_marker(marker_for(&last, false), BatchHeader { base_offset, ..last })
    }

    /// Writes a marker with the offset and timestamp of `template`.
    fn write_abort_marker(&mut self, marker: Marker, template: BatchHeader) -> Result<(), SeedError> {
        let batch = marker.batch(template.max_timestamp);
        let header = BatchHeader {
            base_offset: template.base_offset,
            leader_epoch: self.epoch,
            ..batch.header
        };
        self.written.aborted += 1;
        self.log.append(&header, &batch.bytes)
    }

    fn finish(mut self, pending: &[Batch]) -> Result<WriteResult, SeedError> {
        self.written.end = self.log.end();
        for open in std::mem::take(&mut self.open).into_values() {
            self.abort_at_end(open.last)?;
        }
        for rows in pending {
            append_at_end(&mut self.log, rows.header, &rows.bytes, self.epoch)?;
        }
        self.log.finish(self.epoch)?;
        Ok(self.written)
    }
}

/// Appends a batch that the restore has created.
pub(super) fn append_at_end(
    log: &mut SeedLog,
    mut header: BatchHeader,
    batch: &[u8],
    epoch: i32,
) -> Result<(), SeedError> {
    (header.base_offset, header.leader_epoch) = (log.end(), epoch);
    log.append(&header, batch)
}
