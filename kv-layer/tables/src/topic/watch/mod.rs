//! Watches stream a table's changes from its log, so a watcher needs no queue and misses nothing.
//!
//! Invariant: applying the changes in order reproduces the table. If compaction may have removed a tombstone after the
//! watcher's position, or the log has lost records that it saw, the watcher gets [`Change::Restart`] and then all rows.
//! A row that cannot be decoded fails the watch, after all earlier changes of its partition.

mod cursor;
mod gathered;
mod offsets;
mod schema;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use model::{Change, From, KvRow, Result, Revision, WatchPlace};
use storage::record_batch::Record;
use tokio::sync::Notify;

use crate::store::{EXPIRED_HEADER, expiry_of, for_each_batch, read_stable};
use crate::table::Table;

pub use gathered::GatheredPlace;

/// The size of one read from the log, unless a single batch is larger.
const READ_BYTES: u64 = 64 << 10;

/// A watch on a table. In a loop, call [`Watch::wait`], [`Watch::read`], then [`Watch::take`] until `None`.
pub struct Watch {
    partitions: Vec<WatchedPartition>,
    /// Whether it is one of several that make up a [`GatheredPlace`].
    is_part: bool,
    prefix: Bytes,
    /// Whether a row that cannot be decoded is reported as deleted, instead of failing the watch.
    pub skip_invalid: bool,
    /// Changes that were read but not yet delivered.
    changes: VecDeque<Change>,
    /// The partition that was read last, for round-robin.
    last_read: usize,
    /// The last Unix time at which the log had all unread tombstones. They are kept for `delete.retention.ms` after it.
    complete_ms: i64,
    /// Like `complete_ms`, but valid for all replicas, whose compaction may be further ahead.
    replicas_complete_ms: i64,
    /// Becomes `replicas_complete_ms` once each partition is read up to [`WatchedPartition::target_offset`].
    target_ms: i64,
}

struct WatchedPartition {
    table: Arc<Table>,
    number: i32,
    /// The next offset to read.
    next: i64,
    /// All changes below this offset were delivered.
    delivered: i64,
    /// Below this offset, only the latest record of each key is delivered.
    snapshot_end: i64,
    /// Records from this offset on were written after [`Watch::target_ms`].
    target_offset: i64,
}

impl Watch {
    /// Watches the rows whose keys begin with `prefix`.
    pub(crate) fn new(tables: &[Arc<Table>], from: &From, prefix: &[u8]) -> Result<Self> {
        Watch::open(tables, from, prefix, false)
    }

    pub(super) fn open(tables: &[Arc<Table>], from: &From, prefix: &[u8], is_part: bool) -> Result<Self> {
        let watched = |table: &Arc<Table>| {
            let end = table.last_stable_position().offset;
            WatchedPartition {
                table: table.clone(),
                number: table.partition_index(),
                next: end,
                delivered: end,
                snapshot_end: end,
                target_offset: end,
            }
        };
        let mut watch = Watch {
            partitions: tables.iter().map(watched).collect(),
            is_part,
            prefix: Bytes::copy_from_slice(prefix),
            skip_invalid: false,
            changes: VecDeque::new(),
            last_read: 0,
            complete_ms: now_ms(tables),
            replicas_complete_ms: now_ms(tables),
            target_ms: now_ms(tables),
        };
        match from {
            From::Now => {}
            From::Current => watch.start_snapshot(),
            From::Place(place) if is_part => {
                watch.resume(gathered::subset_resume_offsets(place, tables), Some(place.at_ms))
            }
            From::Place(place) => watch.resume(cursor::resume_offsets(place, tables), Some(place.at_ms)),
            From::Revision(revision) => {
                let (offsets, at_ms) = cursor::after_revision(*revision, tables)?;
                watch.resume(Some(offsets), at_ms);
            }
        }
        Ok(watch)
    }

    /// Rewinds to the start of the log, to deliver all current rows.
    fn start_snapshot(&mut self) {
        for watched in &mut self.partitions {
            watched.next = watched.table.reader.start_offset();
            watched.delivered = watched.next;
            watched.snapshot_end = watched.table.last_stable_position().offset;
        }
        self.complete_ms = self.now_ms();
        self.replicas_complete_ms = self.target_ms;
    }

    /// Tells the watcher to discard its state, and delivers all current rows again.
    fn restart(&mut self) {
        self.start_snapshot();
        self.changes.clear();
        self.changes.push_back(Change::Restart);
    }

    /// Resumes at offsets that were reached at `at_ms`, or restarts if that is unsafe.
    fn resume(&mut self, offsets: Option<Vec<i64>>, at_ms: Option<i64>) {
        let is_in_log = |watched: &WatchedPartition, offset: i64| {
            let reader = &watched.table.reader;
            (reader.start_offset()..=watched.table.last_stable_position().offset).contains(&offset)
        };
        let offsets = offsets.filter(|offsets| {
            let mut places = self.partitions.iter().zip(offsets);
            places.all(|(watched, offset)| is_in_log(watched, *offset))
        });
        let Some(offsets) = offsets else { return self.restart() };
        for (watched, offset) in self.partitions.iter_mut().zip(offsets) {
            (watched.next, watched.delivered, watched.snapshot_end) = (offset, offset, offset);
        }
        // A time in the future is invalid.
        self.complete_ms = at_ms.filter(|at_ms| *at_ms <= self.now_ms()).unwrap_or_default();
        self.replicas_complete_ms = self.complete_ms;
        if self.is_behind() && self.is_past_retention() {
            self.restart();
        }
    }

    /// Catches up with the leaders, so that the cursor's time can advance. Call it periodically. Fails if a replica here is cut off
    /// from its leader: silence then does not mean that nothing has changed, and the watcher should resume at another node.
    pub async fn confirm(&mut self) -> Result<()> {
        let now_ms = self.now_ms();
        for watched in self.partitions.iter().filter(|watched| watched.table.is_replicated()) {
            watched.table.await_read_index().await?;
        }
        self.advance_target_offsets(now_ms);
        Ok(())
    }

    /// If the target offsets are reached, moves them to the last stable offsets. The local replicas must have all
    /// records that were written by `now_ms`.
    fn advance_target_offsets(&mut self, now_ms: i64) {
        self.replicas_complete_ms = self.replicas_complete_ms();
        if self.has_reached_target_offsets() {
            self.target_ms = now_ms;
            for watched in &mut self.partitions {
                watched.target_offset = watched.table.last_stable_position().offset;
            }
        }
    }

    fn replicas_complete_ms(&self) -> i64 {
        match self.has_reached_target_offsets() {
            true => self.replicas_complete_ms.max(self.target_ms),
            false => self.replicas_complete_ms,
        }
    }

    fn has_reached_target_offsets(&self) -> bool {
        // Undelivered changes may be below the target offsets.
        self.changes.is_empty()
            && self
                .partitions
                .iter()
                .all(|watched| watched.next >= watched.target_offset)
    }

    /// Restarts if compaction may have removed tombstones after the watcher's position.
    fn restart_if_tombstones_lost(&mut self) {
        self.replicas_complete_ms = self.replicas_complete_ms();
        match self.has_all_unread_tombstones() {
            true => self.complete_ms = self.now_ms(),
            false if self.is_past_retention() => self.restart(),
            false => {}
        }
    }

    /// Whether the log certainly has all unread tombstones, with their full retention ahead. Retention starts with the
    /// first compaction pass that sees a tombstone, and no running pass includes the active segment.
    fn has_all_unread_tombstones(&self) -> bool {
        let is_whole = |watched: &WatchedPartition| {
            // Tombstones below `snapshot_end` are not delivered anyway.
            let from = watched.next.max(watched.snapshot_end);
            from >= watched.table.reader.end().segment_base
        };
        !self.is_behind() || self.partitions.iter().all(is_whole)
    }

    /// Whether `delete.retention.ms` has passed since [`Watch::complete_ms`].
    fn is_past_retention(&self) -> bool {
        let retention_ms = self.partitions.iter().map(|watched| {
            let settings = watched.table.partition.settings();
            settings.log.compaction.delete_retention_ms
        });
        self.now_ms() - self.complete_ms >= retention_ms.min().unwrap_or(i64::MAX)
    }

    /// Whether there is something to read.
    pub(crate) fn is_behind(&self) -> bool {
        let is_behind = |watched: &WatchedPartition| watched.next < watched.table.last_stable_position().offset;
        self.partitions.iter().any(is_behind)
    }

    fn now_ms(&self) -> i64 {
        let first = self.partitions.first();
        first.map_or(0, |watched| watched.table.node.clock().wall_ms())
    }

    /// The cursor after all delivered changes.
    pub fn place(&self) -> WatchPlace {
        let now_ms = self.now_ms();
        let (complete_ms, all_delivered) = match self.changes.front() {
            // If the restart was not delivered, resuming from this cursor must restart too.
            Some(Change::Restart) => (0, false),
            None if self.has_all_unread_tombstones() => (now_ms, true),
            next => (self.complete_ms, next.is_none()),
        };
        // The watcher may resume on another replica.
        let complete_ms = match self.partitions.iter().any(|watched| watched.table.is_replicated()) {
            true => complete_ms.min(self.replicas_complete_ms()),
            false => complete_ms,
        };
        let delivered = self.partitions.iter().map(|watched| {
            let delivered = if all_delivered { watched.next } else { watched.delivered };
            (&watched.table, delivered)
        });
        cursor::from_offsets(delivered, complete_ms, self.is_part)
    }

    /// Returns the next buffered change.
    pub fn take(&mut self) -> Option<Change> {
        let change = self.changes.pop_front()?;
        let revision = match &change {
            Change::Put(row) => row.revision,
            Change::Delete { revision, .. } => *revision,
            Change::Restart => return Some(change),
        };
        let index = self.partition_of(revision);
        self.partitions[index].delivered = revision.offset + 1;
        Some(change)
    }

    fn partition_of(&self, revision: Revision) -> usize {
        self.partitions.partition_point(|it| it.number < revision.partition)
    }

    /// For a taken row that the caller cannot decode: returns the watch's error, unless the row was overwritten and can be omitted.
    /// May block on the disk.
    pub fn check_overwritten(&self, key: &[u8], revision: Revision, reason: &str) -> Result<()> {
        schema::check_overwritten(
            &self.partitions[self.partition_of(revision)].table,
            key,
            revision,
            reason,
        )
    }

    /// Refills an empty buffer from the next chunk of the log, which may have no changes. May block on the disk.
    pub fn read(&mut self) -> Result<()> {
        if !self.changes.is_empty() {
            return Ok(());
        }
        for watched in &mut self.partitions {
            watched.delivered = watched.next;
        }
        self.restart_if_tombstones_lost();
        for _ in 0..self.partitions.len() {
            self.last_read = (self.last_read + 1) % self.partitions.len();
            let watched = &mut self.partitions[self.last_read];
            if self.changes.is_empty() && watched.next < watched.table.last_stable_position().offset {
                self.changes
                    .extend(watched.read_changes(&self.prefix, self.skip_invalid)?);
                break;
            }
        }
        Ok(())
    }

    /// The size of the keys and values that were read but not yet delivered.
    pub fn buffered_bytes(&self) -> usize {
        let size = |change: &Change| match change {
            Change::Put(row) => row.key.len() + row.value.len(),
            Change::Delete { key, .. } => key.len(),
            Change::Restart => 0,
        };
        self.changes.iter().map(size).sum()
    }

    /// Frees the changes that were read but not yet delivered. The next [`Watch::read`] reads them again.
    pub fn discard_buffered(&mut self) {
        self.changes.retain(|change| matches!(change, Change::Restart));
        for watched in &mut self.partitions {
            watched.next = watched.delivered;
        }
    }

    /// Waits until there is something to read. Fails if a table goes out of service.
    pub async fn wait(&self) -> Result<()> {
        loop {
            let woken = Arc::new(Notify::new());
            for watched in &self.partitions {
                watched.table.partition.watch(woken.clone());
            }
            // Check after subscribing, so that no wakeup is missed.
            if !self.changes.is_empty() || self.is_behind() {
                return Ok(());
            }
            if let Some(gone) = self.partitions.iter().find(|watched| !watched.table.serves()) {
                return Err(gone.table.out_of_service_error());
            }
            woken.notified().await;
        }
    }
}

impl WatchedPartition {
    /// The changes in the next chunk of the log.
    fn read_changes(&mut self, prefix: &[u8], skip_invalid: bool) -> Result<Vec<Change>> {
        let (table, limit) = (&self.table, self.table.last_stable_position());
        let from = self.next.max(table.reader.start_offset());
        let Some((_, bytes, aborted)) = read_stable(&table.reader, from, limit, READ_BYTES)? else {
            self.next = limit.offset;
            return Ok(Vec::new());
        };
        if from < self.snapshot_end {
            table.apply_committed()?;
        }
        let (mut changes, mut next) = (Vec::new(), from);
        for_each_batch(&bytes, |_, header, batch| {
            next = header.next_offset();
            if !header.attributes.is_control() && aborted.of(header).is_none() {
                for record in table.records(batch)? {
                    let record = record?;
                    if record.offset >= from {
                        changes.extend(self.record_to_change(record, prefix));
                    }
                }
            }
            Ok(())
        })?;
        let undecodable = schema::decode(table, &mut changes, skip_invalid)?;
        // Advance last, so that an error loses no change.
        self.next = undecodable.unwrap_or(next);
        Ok(changes)
    }

    /// Whether a record below `snapshot_end` is delivered. If an open Kafka transaction holds back its key's latest record, the earlier
    /// ones stand in for it.
    fn is_in_snapshot(&self, key: &[u8], offset: i64) -> bool {
        let (table, keydir) = (&self.table, &self.table.keydir);
        let latest = keydir.find(keydir.hash(key)).map(|location| location.offset);
        latest.is_some_and(|latest| latest == offset || latest >= table.last_stable_position().offset)
    }

    fn record_to_change(&self, record: Record, prefix: &[u8]) -> Option<Change> {
        let layout = &self.table.layout;
        let key = record.key.clone().filter(|key| layout.accepts_key(self.number, key))?;
        let shown = layout.keys.shown(key.clone());
        let is_reserved = || key == crate::store::VIEW_CHECKPOINT_KEY || crate::store::is_view_state_key(&key);
        if !shown.starts_with(prefix) || (self.table.is_view && is_reserved()) {
            return None;
        }
        if record.offset < self.snapshot_end && !self.is_in_snapshot(&key, record.offset) {
            return None;
        }
        let revision = Revision {
            partition: self.number,
            offset: record.offset,
        };
        // A record that the table skips leaves its key without a row.
        let is_row = |value: &&Bytes| self.table.is_valid_row(record.offset, &key, value);
        let value = record.value.as_ref().filter(is_row);
        // Copied, so that one change does not keep the whole read buffer alive.
        let key = Bytes::copy_from_slice(&shown);
        let Some(value) = value else {
            let expired = record
                .headers
                .iter()
                .any(|it| it.key == EXPIRED_HEADER && it.value.is_none());
            return Some(Change::Delete { key, revision, expired });
        };
        let expiry_ms = expiry_of(&record);
        if self.table.is_record_expired(&record) {
            return None;
        }
        Some(Change::Put(KvRow {
            key,
            value: Bytes::copy_from_slice(value),
            revision,
            expires: expiry_ms.map(model::time),
        }))
    }
}

fn now_ms(tables: &[Arc<Table>]) -> i64 {
    tables.first().map_or(0, |table| table.node.clock().wall_ms())
}
