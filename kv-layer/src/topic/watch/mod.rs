//! Changes of a table as they are written: read from its log, so that a watcher costs no queue and misses nothing.
//!
//! Invariant: who applies the changes in their order has the table. Where a deletion may have left the log since the place at which
//! a watcher goes on, or the log has lost records that it saw, it is told to begin anew ([`Change::Restart`]), and gets all rows.

pub(super) mod cursor;
mod gathered;
mod schema;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use model::{Change, From, KvRow, Result, Revision, WatchPlace};
use storage::record_batch::{BatchHeader, Record, Records};
use tokio::sync::Notify;

use crate::store::{EXPIRED, expiry_of, read_stable, unavailable};
use crate::table::Table;

pub use gathered::GatheredPlace;

/// Bytes of the log that are read at once, unless one batch has more.
const READ_BYTES: u64 = 64 << 10;

/// Watches a table: [`Watch::wait`], [`Watch::read`], then [`Watch::take`] until there is nothing more, and again.
pub struct Watch {
    partitions: Vec<WatchedPartition>,
    /// Whether it is one of several that make up a [`GatheredPlace`].
    is_part: bool,
    prefix: Bytes,
    /// What was read and not taken yet.
    changes: VecDeque<Change>,
    /// Where the next reading begins, so that each partition has its turn.
    turn: usize,
    /// When the log still had all deletions that are not read yet, in milliseconds since 1970: they stay for a time after that.
    known_ms: i64,
    /// The same of every replica, where other nodes have some: their cleaners may have come further.
    known_everywhere_ms: i64,
    /// Once all below [`WatchedPartition::goal`] is read that is known of this time.
    goal_ms: i64,
}

struct WatchedPartition {
    table: Arc<Table>,
    number: i32,
    /// The next record to look at.
    next: i64,
    /// All below was taken.
    taken: i64,
    /// Of the records below, only those are told that still are their key's latest.
    current_until: i64,
    /// What is not below was written later than [`Watch::goal_ms`].
    goal: i64,
}

impl Watch {
    /// Watches the rows whose keys begin with `prefix`.
    pub(crate) fn new(tables: &[Arc<Table>], from: &From, prefix: &[u8]) -> Result<Self> {
        Watch::open(tables, from, prefix, false)
    }

    pub(super) fn open(tables: &[Arc<Table>], from: &From, prefix: &[u8], is_part: bool) -> Result<Self> {
        let watched = |table: &Arc<Table>| {
            let end = table.stable().offset;
            WatchedPartition {
                table: table.clone(),
                number: table.number(),
                next: end,
                taken: end,
                current_until: end,
                goal: end,
            }
        };
        let mut watch = Watch {
            partitions: tables.iter().map(watched).collect(),
            is_part,
            prefix: Bytes::copy_from_slice(prefix),
            changes: VecDeque::new(),
            turn: 0,
            known_ms: now_ms(tables),
            known_everywhere_ms: now_ms(tables),
            goal_ms: now_ms(tables),
        };
        match from {
            From::Now => {}
            From::Current => watch.begin_anew(),
            From::Place(place) if is_part => watch.go_on(gathered::offsets(place, tables), Some(place.at_ms)),
            From::Place(place) => watch.go_on(cursor::offsets(place, tables), Some(place.at_ms)),
            From::Revision(revision) => {
                let (offsets, at_ms) = cursor::behind(*revision, tables)?;
                watch.go_on(Some(offsets), at_ms);
            }
        }
        Ok(watch)
    }

    /// From the beginning of the log on, with the latest records alone.
    fn begin_anew(&mut self) {
        for watched in &mut self.partitions {
            watched.next = watched.table.reader.start_offset();
            watched.taken = watched.next;
            watched.current_until = watched.table.stable().offset;
        }
        self.known_ms = self.now_ms();
        self.known_everywhere_ms = self.goal_ms;
    }

    /// Tells the watcher to drop what he has, and begins anew.
    fn restart(&mut self) {
        self.begin_anew();
        self.changes.clear();
        self.changes.push_back(Change::Restart);
    }

    /// From these offsets on, which somebody had reached at that time.
    fn go_on(&mut self, offsets: Option<Vec<i64>>, at_ms: Option<i64>) {
        let is_there = |watched: &WatchedPartition, offset: i64| {
            let reader = &watched.table.reader;
            (reader.start_offset()..=watched.table.stable().offset).contains(&offset)
        };
        let offsets = offsets.filter(|offsets| {
            let mut places = self.partitions.iter().zip(offsets);
            places.all(|(watched, offset)| is_there(watched, *offset))
        });
        let Some(offsets) = offsets else { return self.restart() };
        for (watched, offset) in self.partitions.iter_mut().zip(offsets) {
            (watched.next, watched.taken, watched.current_until) = (offset, offset, offset);
        }
        // A time to come is none that anybody can have seen.
        self.known_ms = at_ms.filter(|at_ms| *at_ms <= self.now_ms()).unwrap_or_default();
        self.known_everywhere_ms = self.known_ms;
        if self.is_behind() && self.is_old() {
            self.restart();
        }
    }

    /// Other replicas of the table may have more than this one: asks how much there is by now, so that the place can say what is known. To be
    /// called now and then.
    pub async fn look_around(&mut self) {
        _ = self.confirm().await;
    }

    /// As [`Watch::look_around`], but fails if a replica here is cut off from its leader: silence then does not mean that nothing
    /// has changed, and the watcher should resume at another node.
    pub async fn confirm(&mut self) -> Result<()> {
        let now_ms = self.now_ms();
        for watched in self.partitions.iter().filter(|watched| watched.table.has_company()) {
            watched.table.fresh().await?;
        }
        self.aim(now_ms);
        Ok(())
    }

    /// What was written by this time is here.
    fn aim(&mut self, now_ms: i64) {
        self.known_everywhere_ms = self.everywhere_ms();
        if self.has_reached_goal() {
            self.goal_ms = now_ms;
            for watched in &mut self.partitions {
                watched.goal = watched.table.stable().offset;
            }
        }
    }

    fn everywhere_ms(&self) -> i64 {
        match self.has_reached_goal() {
            true => self.known_everywhere_ms.max(self.goal_ms),
            false => self.known_everywhere_ms,
        }
    }

    fn has_reached_goal(&self) -> bool {
        // What was read and not taken may be older.
        self.changes.is_empty() && self.partitions.iter().all(|watched| watched.next >= watched.goal)
    }

    /// Begins anew where deletions behind the watcher's place may have left the log.
    fn check_age(&mut self) {
        self.known_everywhere_ms = self.everywhere_ms();
        match self.has_all_deletions() {
            true => self.known_ms = self.now_ms(),
            false if self.is_old() => self.restart(),
            false => {}
        }
    }

    /// Whether the log surely has all deletions that are not read yet, and keeps each for the whole time from now on. That time begins
    /// with the round of the cleaner that finds it first, and no round that is under way has the newest segment.
    fn has_all_deletions(&self) -> bool {
        let is_whole = |watched: &WatchedPartition| {
            // Of what was there when the watcher began anew he is told the latest records alone.
            let from = watched.next.max(watched.current_until);
            from >= watched.table.reader.end().segment_base
        };
        !self.is_behind() || self.partitions.iter().all(is_whole)
    }

    /// Whether deletions may go that were there at [`Watch::known_ms`].
    fn is_old(&self) -> bool {
        let kept_ms = self.partitions.iter().map(|watched| {
            let settings = watched.table.partition.settings();
            settings.log.compaction.delete_retention_ms
        });
        self.now_ms() - self.known_ms >= kept_ms.min().unwrap_or(i64::MAX)
    }

    /// Whether there is something to read.
    pub(crate) fn is_behind(&self) -> bool {
        let is_behind = |watched: &WatchedPartition| watched.next < watched.table.stable().offset;
        self.partitions.iter().any(is_behind)
    }

    fn now_ms(&self) -> i64 {
        let first = self.partitions.first();
        first.map_or(0, |watched| watched.table.node.clock().wall_ms())
    }

    /// The place behind all that was taken.
    pub fn place(&self) -> WatchPlace {
        let now_ms = self.now_ms();
        let (known_ms, all_taken) = match self.changes.front() {
            // Who was not told to begin anew is to be told when he comes again.
            Some(Change::Restart) => (0, false),
            None if self.has_all_deletions() => (now_ms, true),
            next => (self.known_ms, next.is_none()),
        };
        // He may come again to another replica.
        let known_ms = match self.partitions.iter().any(|watched| watched.table.has_company()) {
            true => known_ms.min(self.everywhere_ms()),
            false => known_ms,
        };
        let taken = self.partitions.iter().map(|watched| {
            let taken = if all_taken { watched.next } else { watched.taken };
            (&watched.table, taken)
        });
        cursor::reached(taken, known_ms, self.is_part)
    }

    /// The next change of those that were read.
    pub fn take(&mut self) -> Option<Change> {
        let change = self.changes.pop_front()?;
        let revision = match &change {
            Change::Put(row) => row.revision,
            Change::Delete { revision, .. } => *revision,
            Change::Restart => return Some(change),
        };
        let index = self
            .partitions
            .partition_point(|watched| watched.number < revision.partition);
        self.partitions[index].taken = revision.offset + 1;
        Some(change)
    }

    /// Reads a piece of the log once all changes were taken; there may be none in it. It reads on the caller's thread, which may have
    /// to wait for the disk.
    pub fn read(&mut self) -> Result<()> {
        if !self.changes.is_empty() {
            return Ok(());
        }
        for watched in &mut self.partitions {
            watched.taken = watched.next;
        }
        self.check_age();
        for _ in 0..self.partitions.len() {
            self.turn = (self.turn + 1) % self.partitions.len();
            let watched = &mut self.partitions[self.turn];
            if self.changes.is_empty() && watched.next < watched.table.stable().offset {
                self.changes.extend(watched.read(&self.prefix)?);
                break;
            }
        }
        Ok(())
    }

    /// Waits until there is something to read, or the table does not serve any more.
    pub async fn wait(&self) -> Result<()> {
        loop {
            let woken = Arc::new(Notify::new());
            for watched in &self.partitions {
                watched.table.partition.watch(woken.clone());
            }
            // It may have moved just before.
            if !self.changes.is_empty() || self.is_behind() {
                return Ok(());
            }
            if let Some(gone) = self.partitions.iter().find(|watched| !watched.table.serves()) {
                return Err(gone.table.out_of_service());
            }
            woken.notified().await;
        }
    }
}

impl WatchedPartition {
    /// The changes in the next piece of the log.
    fn read(&mut self, prefix: &[u8]) -> Result<Vec<Change>> {
        let (table, limit) = (&self.table, self.table.stable());
        let from = self.next.max(table.reader.start_offset());
        let Some((_, bytes, aborted)) = read_stable(&table.reader, from, limit, READ_BYTES)? else {
            self.next = limit.offset;
            return Ok(Vec::new());
        };
        if from < self.current_until {
            table.apply_to(self.current_until)?;
        }
        let (mut changes, mut at) = (Vec::new(), 0);
        while at < bytes.len() {
            let header = BatchHeader::parse(&bytes[at..]).map_err(unavailable)?;
            let end = (at + header.size()).min(bytes.len());
            if !header.attributes.is_control() && aborted.of(&header).is_none() {
                let batch = bytes.slice(at..end);
                for record in Records::new(&batch, table.max_decompressed).map_err(unavailable)? {
                    let record = record.map_err(unavailable)?;
                    if record.offset >= from {
                        changes.extend(self.change(record, prefix));
                    }
                }
            }
            (at, self.next) = (end, header.next_offset());
        }
        // What cannot be told now is read again.
        schema::decode(table, &mut changes).inspect_err(|_| self.next = from)?;
        Ok(changes)
    }

    fn change(&self, record: Record, prefix: &[u8]) -> Option<Change> {
        let layout = &self.table.layout;
        let key = record.key.clone().filter(|key| layout.has_key(self.number, key))?;
        let shown = layout.keys.shown(key.clone());
        if !shown.starts_with(prefix) || (self.table.is_view && key == crate::store::VIEW_CHECKPOINT_KEY) {
            return None;
        }
        if record.offset < self.current_until {
            let place = self.table.keydir.find(self.table.keydir.hash(&key));
            place.filter(|place| place.offset == record.offset)?;
        }
        let revision = Revision {
            partition: self.number,
            offset: record.offset,
        };
        // What is no row leaves its key without one.
        let is_row = |value: &&Bytes| self.table.is_row(record.offset, &key, value);
        let value = record.value.as_ref().filter(is_row);
        // Copied, so that one change does not hold all that was read.
        let key = Bytes::copy_from_slice(&shown);
        let Some(value) = value else {
            let expired = record.headers.iter().any(|it| it.key == EXPIRED && it.value.is_none());
            return Some(Change::Delete { key, revision, expired });
        };
        let ends_ms = expiry_of(&record);
        if self.table.is_record_over(&record) {
            return None;
        }
        Some(Change::Put(KvRow {
            key,
            value: Bytes::copy_from_slice(value),
            revision,
            expires: ends_ms.map(model::time),
        }))
    }
}

fn now_ms(tables: &[Arc<Table>]) -> i64 {
    tables.first().map_or(0, |table| table.node.clock().wall_ms())
}
