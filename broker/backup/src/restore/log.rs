//! Writes the log of one partition: its batches as they were, but for commit markers that do not count; then a marker that aborts each
//! transaction which is still open; then the rows that are owed to it.

use std::collections::BTreeMap;

use node::{Seed, SeedError, SeedLog};
use storage::record_batch::{BatchHeader, Marker};

use super::stretch::{Stretch, Undone};
use crate::batches::Batch;
use crate::{Error, Progress, Store};

/// What was written.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// Where the batches of the source end.
    pub(super) end: i64,
    pub(super) bytes: u64,
    pub(super) aborted: usize,
}

struct Writer {
    log: SeedLog,
    undone: Undone,
    /// The last batch of each producer that has a transaction open.
    open: BTreeMap<i64, BatchHeader>,
    written: Written,
}

/// `None` where it `is_to_stop` before the end. The next file is read while one is written.
pub(super) async fn write<'a>(
    store: &Store,
    seed: &Seed,
    stretch: &'a Stretch,
    progress: Progress<'_>,
    is_to_stop: impl Fn() -> bool,
) -> Result<Option<(&'a Stretch, Written)>, Error> {
    let mut writer = Writer {
        log: seed.log(&stretch.topic, stretch.group, stretch.start),
        undone: stretch.undone.clone(),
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
    let leader_epoch = stretch.leader_epoch;
    let written = blocking(move || writer.finish(&owed, leader_epoch)).await?;
    Ok(Some((stretch, written)))
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

impl Writer {
    fn add(&mut self, batch: &Batch) -> Result<(), SeedError> {
        let header = batch.header;
        self.written.bytes += batch.bytes.len() as u64;
        if header.attributes.is_control() {
            self.open.remove(&header.producer_id);
        } else if header.is_of_transaction() {
            self.open.insert(header.producer_id, header);
        }
        match self.undone.marker(batch) {
            Some(marker) if Some(marker) != Marker::read(&header, &batch.bytes) => self.abort(marker, header),
            _ => self.log.append(&header, &batch.bytes),
        }
    }

    /// Writes a marker with the offset, the epoch and the time of `like`.
    fn abort(&mut self, marker: Marker, like: BatchHeader) -> Result<(), SeedError> {
        let batch = marker.batch(like.max_timestamp);
        let header = BatchHeader {
            base_offset: like.base_offset,
            leader_epoch: like.leader_epoch,
            ..batch.header
        };
        self.written.aborted += 1;
        self.log.append(&header, &batch.bytes)
    }

    fn finish(mut self, owed: &[Batch], leader_epoch: i32) -> Result<Written, SeedError> {
        self.written.end = self.log.end();
        for last in std::mem::take(&mut self.open).into_values() {
            let marker = Marker {
                producer_id: last.producer_id,
                producer_epoch: last.producer_epoch,
                coordinator_epoch: 0,
                commits: false,
            };
            let base_offset = self.log.end();
            self.abort(marker, BatchHeader { base_offset, ..last })?;
        }
        for rows in owed {
            let base_offset = self.log.end();
            self.log.append(
                &BatchHeader {
                    base_offset,
                    ..rows.header
                },
                &rows.bytes,
            )?;
        }
        self.log.finish(leader_epoch)?;
        Ok(self.written)
    }
}
