//! Command batches (*turns*): reads and writes of one client that execute atomically, with optimistic concurrency control.
//!
//! A batch sees its own writes. Its read set is validated when the writes are appended; on a conflict nothing is written and the batch
//! runs again. It does not wait unless it spans several partitions, so many batches can be appended before the first is committed.

mod commit;
mod written_since;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{Error, Result, Values};

use super::{Snapshot, Topic};

use crate::catalog::{LocalPartitions, NeededPartitions, Tables, has_leader, partitions_of};
use crate::store::{Batching, MAX_BYTES_TOGETHER, MAX_TXN_ROWS, OnlyIf, Row, Write};
use crate::table::{PinnedRow, Table};

pub use commit::Settling;

/// Up to this many writes, a key is found among them by linear search.
const MAX_LINEAR_SEARCH: usize = 8;
/// The maximum number of rows that a batch writes to one partition. [`MAX_BYTES_TOGETHER`] is usually reached first.
const MAX_WRITES: usize = 128 << 10;
/// The read set's size limit, as a multiple of the write limit. Redis commands read several rows for each one that they
/// write.
const READS_PER_WRITE: usize = 5;

/// Why a command cannot be added to a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchPause {
    /// The command failed, and another batch would not help.
    Refused(Error),
    /// The topic does not exist, and is needed for a write.
    NoTopic,
    /// The row is in another partition than the earlier ones. Use the next batch, or a [wide](CommandBatch::wide) one.
    Elsewhere,
    /// The batch is full. Use the next one.
    Full,
    /// The read would block on the disk or on a row lock. Read the row once on a thread that may block, then retry.
    Cold,
}

impl From<Error> for BatchPause {
    fn from(error: Error) -> Self {
        BatchPause::Refused(error)
    }
}

/// Reads and writes that are validated and appended together.
pub struct CommandBatch {
    /// The topic handle that validates written values. Set only if they must be JSON.
    json: Option<Topic>,
    /// `None` if the topic does not exist.
    tables: Option<Arc<LocalPartitions>>,
    /// The partitions whose leadership or read barrier was awaited, sorted, with the result. `None` on a single node.
    prepared: Option<Vec<(i32, Result<()>)>>,
    /// Set after a command has used an unavailable partition. The batch must then write nothing.
    unavailable: Option<Error>,
    /// See [`CommandBatch::now_ms`].
    now_ms: OnceLock<i64>,
    catalog: Arc<Tables>,
    /// The partition of the batch's rows.
    partition: Option<i32>,
    multi_partition: bool,
    batching: Batching,
    /// The rows that the batch sees, if they span several partitions of a cluster.
    snapshot: Option<Snapshot>,
    /// See [`CommandBatch::pin`]: the partition, and the versions by stored key.
    pinned: Option<(i32, HashMap<Bytes, Option<PinnedRow>>)>,
    /// Reads must run on the leader, because only it knows the row locks of transactions.
    needs_leader: bool,
    /// Whether reads see uncommitted rows.
    uncommitted: bool,
    /// Whether a row was returned without being added to the read set.
    has_unvalidated: bool,
    may_wait: bool,
    /// The versions that the rows must still have when the batch is appended.
    read_set: Vec<(Bytes, OnlyIf)>,
    writes: Vec<Write>,
    bytes: usize,
    /// The position of each key's last write, among the first `indexed` writes.
    latest: HashMap<Bytes, usize>,
    indexed: usize,
}

/// A savepoint in a command batch.
#[derive(Debug, Clone, Copy)]
pub struct BatchMark {
    partition: Option<i32>,
    read_set: usize,
    writes: usize,
    bytes: usize,
}

/// Partitions that this node has led, each with its epoch.
#[derive(Default)]
pub struct LedPartitions(Vec<(Arc<Table>, i64)>);

impl LedPartitions {
    /// Adds the partitions of `other`.
    pub fn add(&mut self, other: LedPartitions) {
        self.0.extend(other.0);
    }

    /// Confirms that this node still leads all the partitions. After an error, the earlier reads may be stale.
    pub async fn still(self) -> Result<()> {
        // Concurrent confirmations share one round per partition.
        try_join_all(self.0.iter().map(|(table, epoch)| table.confirm_leadership(*epoch))).await?;
        Ok(())
    }
}

impl Topic {
    /// Starts a command batch. With `uncommitted`, its reads see uncommitted rows, and the caller must wait for their
    /// commit before it responds. Without `may_wait`, a read that would block returns [`BatchPause::Cold`].
    pub async fn turn(&self, uncommitted: bool, may_wait: bool) -> Result<CommandBatch> {
        let tables = self.local_partitions(self.needed_partitions()).await?;
        let needs_leader = self.tables.have_spread();
        let mut prepared = self.tables.is_clustered().then(Vec::new);
        if let (Some(tables), Some(prepared)) = (&tables, &mut prepared) {
            for (partition, table) in self.tables_in_scope(tables) {
                let is_shared = needs_leader || table.is_replicated();
                let ready = match table.partition.leader_epoch() {
                    Some(_) if is_shared => table.await_leadership().await,
                    // A follower can serve reads once it has every acknowledged write.
                    None if is_shared && !needs_leader => table.await_read_index().await,
                    _ => Ok(()),
                };
                prepared.push((partition, ready));
            }
        }
        if let Some(tables) = tables.as_ref().filter(|_| uncommitted) {
            let mut unsettled = self.dirty_reads.lock();
            if unsettled.last().is_none_or(|last| !Arc::ptr_eq(last, tables)) {
                unsettled.push(tables.clone());
            }
        }
        Ok(CommandBatch {
            needs_leader,
            prepared,
            ..self.new_batch(tables, uncommitted, may_wait)
        })
    }

    /// The open tables that a batch may use: those of [its keys](Topic::for_keys), or else all that have a leader.
    fn tables_in_scope<'t>(&self, tables: &'t LocalPartitions) -> Vec<(i32, &'t Arc<Table>)> {
        let selected = self.selected_keys.as_deref();
        let of_keys = selected.map(|keys| partitions_of(&tables.layout, keys));
        let used = tables.opened_tables().filter(|(partition, table)| match &of_keys {
            Some(partitions) => partitions.binary_search(partition).is_ok(),
            None => has_leader(&table.partition),
        });
        used.collect()
    }

    /// Starts a batch that [spans partitions](Tables::lie_apart) of a cluster. It reads from a
    /// [snapshot](Topic::moment); other keys return [`BatchPause::Cold`].
    pub async fn distributed_batch(&self, snapshot: Snapshot) -> Result<CommandBatch> {
        let tables = self.local_partitions(NeededPartitions::Keys(&[])).await?;
        let batch = self.new_batch(tables, false, false).wide();
        Ok(CommandBatch {
            snapshot: Some(snapshot),
            ..batch
        })
    }

    /// Whether the topic is replicated, so that other nodes may write to it.
    pub fn may_be_replicated(&self) -> bool {
        let found = self.cached.lock().clone();
        found.is_some_and(|local| local.opened_tables().any(|(_, table)| table.is_replicated()))
    }

    /// Starts a command batch on tables that are already open.
    pub(crate) fn new_batch(
        &self,
        tables: Option<Arc<LocalPartitions>>,
        uncommitted: bool,
        may_wait: bool,
    ) -> CommandBatch {
        CommandBatch {
            json: (self.values() == Values::Json).then(|| self.clone()),
            now_ms: OnceLock::new(),
            tables,
            prepared: None,
            unavailable: None,
            catalog: self.tables.clone(),
            partition: None,
            multi_partition: false,
            batching: Batching::Immediate,
            snapshot: None,
            pinned: None,
            needs_leader: false,
            uncommitted,
            has_unvalidated: false,
            may_wait,
            read_set: Vec::new(),
            writes: Vec::new(),
            bytes: 0,
            latest: HashMap::new(),
            indexed: 0,
        }
    }

    /// The replicated partitions that this node leads now. Call it before a command batch, and [`LedPartitions::still`]
    /// afterwards to validate the batch's reads.
    pub async fn led_now(&self) -> Result<LedPartitions> {
        let tables = self.local_partitions(self.needed_partitions()).await?;
        let tables = tables.iter().flat_map(|tables| self.tables_in_scope(tables));
        let replicated = tables.filter(|(_, table)| table.is_replicated());
        let led = replicated.filter_map(|(_, table)| Some((table.clone(), i64::from(table.partition.leader_epoch()?))));
        Ok(LedPartitions(led.collect()))
    }

    /// Creates the topic if it does not exist.
    pub async fn make(&self) -> Result<()> {
        self.local_partitions_or_create(self.needed_partitions()).await?;
        Ok(())
    }

    /// Waits until all records appended so far are committed.
    pub async fn settle_all(&self) -> Result<()> {
        if self.is_distributed {
            // A distributed transaction reads only committed rows.
            return Ok(());
        }
        // Use the tables that were read: if one has failed since, this call must fail too.
        let mut read = std::mem::take(&mut *self.dirty_reads.lock());
        if read.is_empty() {
            read.extend(self.cached.lock().clone());
        }
        let tables = read.iter().flat_map(|local| local.opened_tables());
        let settling: Vec<_> = tables.map(|(_, table)| table.settle_all()).collect();
        try_join_all(settling).await.map(drop)
    }

    /// Releases the tables kept for [`Topic::settle_all`]. No reply may depend on the uncommitted rows read so far.
    pub fn discard_dirty_reads(&self) {
        self.dirty_reads.lock().clear();
    }
}

impl CommandBatch {
    /// Allows rows in several partitions, which is slower.
    pub fn wide(mut self) -> Self {
        self.multi_partition = true;
        self
    }

    /// Lets [`CommandBatch::decide`] yield once, to share a record batch with other tasks of its thread. Do not use it
    /// for a retry: the rows that were read are more likely to change meanwhile.
    pub fn share_batch(&mut self) {
        self.batching = Batching::Shared;
    }

    /// Makes [`CommandBatch::get`] return these keys as they are now, until [`CommandBatch::unpin`]. Nothing is validated later.
    /// Pins nothing if the keys are in several partitions or one is invalid, or if the batch has a snapshot already.
    pub fn pin(&mut self, keys: &[Bytes]) -> Result<(), BatchPause> {
        self.unpin();
        let keys = keys.iter().map(|key| self.stored_key(key)).collect::<Result<Vec<_>>>();
        let (Ok(keys), Some(tables), None) = (keys, &self.tables, &self.snapshot) else {
            return Ok(());
        };
        let mut partitions = keys.iter().map(|key| tables.layout.partition(key));
        let Some(partition) = partitions.next() else {
            return Ok(());
        };
        if partitions.any(|other| other != partition) {
            return Ok(());
        }
        // The batch's own writes have no offsets yet, so the read belongs in the next batch.
        if keys.iter().any(|key| self.read_own_write(key).is_some()) {
            return Err(BatchPause::Full);
        }
        self.partition_of(&keys[0])?;
        let table = self.table(partition)?;
        keys.iter().try_for_each(|key| self.check_readable_now(table, key))?;
        let rows = table.pin_rows(&keys, self.uncommitted)?;
        if !self.needs_leader && self.catalog.have_spread() {
            return Err(table.not_leader().into());
        }
        self.has_unvalidated = true;
        self.pinned = Some((partition, keys.into_iter().zip(rows).collect()));
        Ok(())
    }

    /// Whether [`CommandBatch::pin`] is in effect.
    pub fn is_pinned(&self) -> bool {
        self.pinned.is_some()
    }

    /// Returns to reading the current rows.
    pub fn unpin(&mut self) {
        self.pinned = None;
    }

    /// Reads a row without adding it to the read set.
    pub fn get(&mut self, key: &Bytes) -> Result<Option<Row>, BatchPause> {
        if self.snapshot.is_some() {
            return self.get_to_write(key);
        }
        let key = &self.stored_key(key)?;
        if let Some(own) = self.read_own_write(key) {
            return Ok(own);
        }
        if let Some((partition, rows)) = &self.pinned
            && let Some(pinned) = rows.get(key)
        {
            let Some(pinned) = pinned else { return Ok(None) };
            let row = self.table(*partition)?.read_pinned(key, pinned)?;
            // If compaction has removed that version, the command runs again.
            return row.map(Some).ok_or(BatchPause::Cold);
        }
        // The row may be in any partition, because no write depends on it.
        let Some(partition) = self.partition_of(key)? else {
            return Ok(None);
        };
        let table = self.table(partition)?;
        self.check_readable_now(table, key)?;
        let row = match self.uncommitted {
            true => table.newest(key)?,
            false => table.get(key)?,
        };
        // The cluster's first transaction over several partitions has begun meanwhile.
        if !self.needs_leader && self.catalog.have_spread() {
            return Err(table.not_leader().into());
        }
        self.has_unvalidated = true;
        Ok(row)
    }

    /// Whether a row was returned without being added to the read set.
    pub fn has_untracked_reads(&self) -> bool {
        self.has_unvalidated
    }

    /// Reads a row and adds it to the read set, which is validated when the writes are appended.
    pub fn get_to_write(&mut self, key: &Bytes) -> Result<Option<Row>, BatchPause> {
        let key = &self.stored_key(key)?;
        if let Some(own) = self.read_own_write(key) {
            return Ok(own);
        }
        let Some(partition) = self.partition_of(key)? else {
            return Ok(None);
        };
        self.bind_partition(partition)?;
        if self.snapshot.is_none() {
            self.check_readable_now(self.table(partition)?, key)?;
        }
        if self.read_set.len() >= READS_PER_WRITE * self.max_writes() {
            return Err(BatchPause::Full);
        }
        let row = match &self.snapshot {
            Some(snapshot) => snapshot.0.get(key).ok_or(BatchPause::Cold)?.clone(),
            None => self.table(partition)?.newest(key)?,
        };
        let only_if = row.as_ref().map_or(OnlyIf::Absent, |row| OnlyIf::At(row.offset));
        self.read_set.push((key.clone(), only_if));
        Ok(row)
    }

    /// Writes a row, or deletes it if `value` is `None`. `expiry_ms` is a Unix time.
    pub fn write(&mut self, key: &Bytes, value: Option<Bytes>, expiry_ms: Option<i64>) -> Result<(), BatchPause> {
        let (shown, key) = (key, &self.stored_key(key)?);
        let Some(partition) = self.partition_of(key)? else {
            return match value {
                Some(_) => Err(BatchPause::NoTopic),
                None => Ok(()),
            };
        };
        self.bind_partition(partition)?;
        let write = Write::new(key.clone(), value, OnlyIf::Always).with_expiry(expiry_ms);
        // Without a local replica, the leader checks the size.
        if let Ok(table) = self.table(partition) {
            table.check_size(&write)?;
        }
        if let Some(json) = &self.json {
            json.validate(shown, write.value.as_deref(), json.enforced_columns().as_deref())?;
        }
        let bytes = self.bytes + write.size();
        if self.writes.len() >= self.max_writes() || bytes > MAX_BYTES_TOGETHER {
            return Err(BatchPause::Full);
        }
        self.bytes = bytes;
        self.writes.push(write);
        Ok(())
    }

    fn max_writes(&self) -> usize {
        if self.multi_partition { MAX_TXN_ROWS } else { MAX_WRITES }
    }

    fn stored_key(&self, key: &Bytes) -> Result<Bytes> {
        let stored = self.tables.as_ref().map(|tables| tables.stored_key(key));
        Ok(match stored.transpose()? {
            Some(Cow::Owned(other)) => other.into(),
            _ => key.clone(),
        })
    }

    /// The Unix time for expiry. It is read once per batch, so the batch's own writes do not expire during it. If a row
    /// of the read set expires, the batch runs again.
    pub fn now_ms(&self) -> i64 {
        let tables = self.tables.as_ref().and_then(|tables| tables.opened_tables().next());
        let read = || {
            tables.map_or_else(
                || self.catalog.node.clock().wall_ms(),
                |(_, table)| table.write_time_ms(),
            )
        };
        *self.now_ms.get_or_init(read)
    }

    /// Whether the values are opaque bytes.
    pub fn is_of_bytes(&self) -> bool {
        self.json.is_none()
    }

    /// Whether arbitrary keys can share a batch: the table has at most one partition, and accepts any bytes as a key.
    pub fn is_in_one_piece(&self) -> bool {
        match self.tables.as_deref() {
            None => true,
            Some(tables) => tables.layout.partitions == 1 && tables.layout.keys.is_plain(),
        }
    }

    /// The approximate size of the writes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Creates a savepoint.
    pub fn mark(&self) -> BatchMark {
        BatchMark {
            partition: self.partition,
            read_set: self.read_set.len(),
            writes: self.writes.len(),
            bytes: self.bytes,
        }
    }

    /// Discards the reads and writes after a savepoint.
    pub fn back_to(&mut self, mark: BatchMark) {
        self.partition = mark.partition;
        self.read_set.truncate(mark.read_set);
        self.bytes = mark.bytes;
        if self.indexed > mark.writes {
            (self.indexed, self.latest) = (0, HashMap::new());
        }
        self.writes.truncate(mark.writes);
    }

    /// Discards the writes after a savepoint. The reads are still validated, because the response depends on them.
    pub fn unwrite(&mut self, mark: BatchMark) {
        self.back_to(BatchMark {
            partition: self.partition,
            read_set: self.read_set.len(),
            ..mark
        });
    }

    /// Whether there is nothing to validate or append.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.read_set.is_empty()
    }

    /// The row as this batch has written it. The outer `None` means that it has not written the key.
    fn read_own_write(&mut self, key: &Bytes) -> Option<Option<Row>> {
        let index = match self.writes.len() {
            ..=MAX_LINEAR_SEARCH => self.writes.iter().rposition(|write| write.key == key)?,
            len => {
                for index in self.indexed..len {
                    self.latest.insert(self.writes[index].key.clone(), index);
                }
                self.indexed = len;
                *self.latest.get(key)?
            }
        };
        let write = &self.writes[index];
        let is_expired = write.ends_ms.is_some_and(|expiry_ms| expiry_ms <= self.now_ms());
        Some(write.value.clone().filter(|_| !is_expired).map(|value| Row {
            key: key.clone(),
            value,
            offset: i64::MAX,
            ends_ms: write.ends_ms,
        }))
    }

    /// Fails if the row cannot be read now.
    fn check_readable_now(&self, table: &Table, key: &[u8]) -> Result<(), BatchPause> {
        // Reading an expired row of a replicated table waits for its deletion.
        let is_slow =
            || !table.is_cached(key) || !table.expires_by_clock() && table.is_due_for_expiry(Some(key)) != Ok(false);
        if table.is_locked(key) || !self.may_wait && is_slow() {
            return Err(BatchPause::Cold);
        }
        match self.needs_leader && table.check_fence_complete().is_err() {
            true => Err(table.not_leader().into()),
            false => Ok(()),
        }
    }

    /// The partition of a stored key, if the batch can use it. `None` if the topic does not exist.
    fn partition_of(&mut self, key: &[u8]) -> Result<Option<i32>> {
        let Some(tables) = &self.tables else { return Ok(None) };
        let partition = tables.layout.partition(key);
        if self.snapshot.is_some() {
            // A snapshot needs no local replica.
            return Ok(Some(partition));
        }
        let ready = tables.get(partition).and_then(|table| match &self.prepared {
            None => Ok(()),
            Some(prepared) => match prepared.binary_search_by_key(&partition, |(it, _)| *it) {
                Ok(index) => prepared[index].1.clone(),
                Err(_) => Err(table.not_leader()),
            },
        });
        match &ready {
            // `Elsewhere` ends the batch before this command, which is then routed again.
            Ok(()) | Err(Error::Elsewhere(_)) => {}
            Err(error) => self.unavailable = Some(error.clone()),
        }
        ready.map(|()| Some(partition))
    }

    fn table(&self, partition: i32) -> Result<&Arc<Table>> {
        let tables = self.tables.as_ref();
        tables
            .expect("a command batch with a partition has a topic")
            .get(partition)
    }

    /// Fails if a single-partition batch has already used another partition.
    fn bind_partition(&mut self, partition: i32) -> Result<(), BatchPause> {
        match self.partition.replace(partition) {
            Some(before) if before != partition && !self.multi_partition => {
                self.partition = Some(before);
                Err(BatchPause::Elsewhere)
            }
            _ => Ok(()),
        }
    }
}
