//! Command batches (*turns*): reads and writes of one client that execute atomically, with optimistic concurrency control.
//!
//! A batch sees its own writes. Its read set is validated when the writes are appended; on a conflict nothing is written and the batch
//! runs again. It does not wait unless it spans several partitions, so many batches can be appended before the first is committed.

mod written_since;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{End, Error, Result, Values, time};
use storage::planted::{Bug, is_planted};

use super::write::taken;
use super::{Snapshot, Topic};

use crate::catalog::{LocalPartitions, Needed, Tables, has_leader, partitions_of};
use crate::rpc::{PartRequest, Transaction, WriteRequest};
use crate::store::{Batching, Blob, Decided, MAX_BYTES_TOGETHER, MAX_TOGETHER, OnlyIf, Outcome, Row, Write};
use crate::table::{PinnedRow, Table};
use crate::transaction::TxnPart;

/// With fewer writes a row is looked for among them one by one.
const FEW: usize = 8;
/// The most rows that a batch writes to one partition. [`MAX_BYTES_TOGETHER`] is usually reached first.
const MAX_WRITES: usize = 128 << 10;
/// Redis commands read several rows for each that they write.
const READS_PER_WRITE: usize = 5;

/// Why a command cannot be added to a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchPause {
    /// What was asked cannot be done, whoever asks again.
    Refused(Error),
    /// The topic does not exist, and is needed for a write.
    NoTopic,
    /// The row lies in another partition than those before: it is for the next turn, or for a [wide](Turn::wide) one.
    Elsewhere,
    /// There is too much in the turn: this is for the next one.
    Full,
    /// The disk would have to be waited for, or a transaction that is about to write the row: read it once where that can be done.
    Cold,
}

impl From<Error> for BatchPause {
    fn from(error: Error) -> Self {
        BatchPause::Refused(error)
    }
}

/// Reads and writes that are validated and appended together.
pub struct CommandBatch {
    /// Checks the values, where they are JSON.
    json: Option<Topic>,
    /// `None` where the topic does not exist.
    tables: Option<Arc<LocalPartitions>>,
    /// The partitions that were prepared for it, sorted, with the outcome. `None` if no partition needs that.
    prepared: Option<Vec<(i32, Result<()>)>>,
    /// It has used a partition that is unavailable, and must not write the rest.
    unavailable: Option<Error>,
    /// See [`CommandBatch::now_ms`].
    now_ms: OnceLock<i64>,
    /// Those of its node.
    of_node: Arc<Tables>,
    /// The partition that its rows lie in.
    partition: Option<i32>,
    is_wide: bool,
    batching: Batching,
    /// The rows that it sees, where they lie in several partitions of a cluster.
    moment: Option<Snapshot>,
    /// See [`CommandBatch::pin`]: the partition, and the versions by stored key.
    pinned: Option<(i32, HashMap<Bytes, Option<PinnedRow>>)>,
    /// Only a leader knows which rows can be read, for transactions may hold some.
    needs_leader: bool,
    /// Whether reads see what is not committed yet.
    sees_all: bool,
    /// Somebody is told of a row that nothing rests on.
    has_told: bool,
    may_wait: bool,
    /// What has to hold of rows, as they were before the turn.
    rests_on: Vec<(Bytes, OnlyIf)>,
    writes: Vec<Write>,
    bytes: usize,
    /// The last write of each key, of the first writes: so many.
    latest: HashMap<Bytes, usize>,
    looked_at: usize,
}

/// A savepoint in a command batch.
#[derive(Debug, Clone, Copy)]
pub struct BatchMark {
    partition: Option<i32>,
    rests_on: usize,
    writes: usize,
    bytes: usize,
}

/// Partitions that this node has led, each with its epoch.
#[derive(Default)]
pub struct LedPartitions(Vec<(Arc<Table>, i64)>);

impl LedPartitions {
    /// The same with others.
    pub fn add(&mut self, other: LedPartitions) {
        self.0.extend(other.0);
    }

    /// Waits until it is known that no other node has led one since. An error: what was read may be older than what others were told.
    pub async fn still(self) -> Result<()> {
        // All share one round of each partition.
        try_join_all(self.0.iter().map(|(table, epoch)| table.confirm_leadership(*epoch)))
            .await
            .map(drop)
    }
}

/// A turn that was decided on, and may not be settled.
pub struct Settling(Option<(Arc<Table>, Decided)>);

impl Topic {
    /// Begins a turn. `sees_all`: its reads see what is not committed yet, which is to be settled before anybody is told.
    /// `may_wait`: the caller's thread can wait for the disk; else that ends with [`BatchPause::Cold`].
    pub async fn turn(&self, sees_all: bool, may_wait: bool) -> Result<CommandBatch> {
        let tables = self.local(self.needed()).await?;
        let needs_leader = self.tables.have_spread();
        let mut prepared = self.tables.is_clustered().then(Vec::new);
        if let (Some(tables), Some(prepared)) = (&tables, &mut prepared) {
            for (partition, table) in self.in_scope(tables) {
                let is_shared = needs_leader || table.has_company();
                let ready = match table.partition.leader_epoch() {
                    Some(_) if is_shared => table.await_leadership().await,
                    // It can be read, once it has all that others were told of.
                    None if is_shared && !needs_leader => table.fresh().await,
                    _ => Ok(()),
                };
                prepared.push((partition, ready));
            }
        }
        if let Some(tables) = tables.as_ref().filter(|_| sees_all) {
            let mut unsettled = self.unsettled.lock();
            if unsettled.last().is_none_or(|last| !Arc::ptr_eq(last, tables)) {
                unsettled.push(tables.clone());
            }
        }
        Ok(CommandBatch {
            needs_leader,
            prepared,
            ..self.turn_over(tables, sees_all, may_wait)
        })
    }

    /// The open tables that a turn may use: those of [its keys](Topic::for_keys), or else all that have a leader.
    fn in_scope<'t>(&self, tables: &'t LocalPartitions) -> Vec<(i32, &'t Arc<Table>)> {
        let of_keys = self.scope.as_deref().map(|keys| partitions_of(&tables.layout, keys));
        let used = tables.open().filter(|(partition, table)| match &of_keys {
            Some(partitions) => partitions.binary_search(partition).is_ok(),
            None => has_leader(&table.partition),
        });
        used.collect()
    }

    /// Begins a turn whose rows [lie apart](Tables::lie_apart). It sees those of a [moment](Topic::moment); others are [`BatchPause::Cold`].
    pub async fn turn_apart(&self, moment: Snapshot) -> Result<CommandBatch> {
        let turn = self
            .turn_over(self.local(Needed::Keys(&[])).await?, false, false)
            .wide();
        Ok(CommandBatch {
            moment: Some(moment),
            ..turn
        })
    }

    /// Whether other nodes may write to it.
    pub fn has_company(&self) -> bool {
        let found = self.found.lock().clone();
        found.is_some_and(|local| local.open().any(|(_, table)| table.has_company()))
    }

    /// The same with tables that are known.
    pub(crate) fn turn_over(
        &self,
        tables: Option<Arc<LocalPartitions>>,
        sees_all: bool,
        may_wait: bool,
    ) -> CommandBatch {
        CommandBatch {
            json: (self.values() == Values::Json).then(|| self.clone()),
            now_ms: OnceLock::new(),
            tables,
            prepared: None,
            unavailable: None,
            of_node: self.tables.clone(),
            partition: None,
            is_wide: false,
            batching: Batching::Immediate,
            moment: None,
            pinned: None,
            needs_leader: false,
            sees_all,
            has_told: false,
            may_wait,
            rests_on: Vec::new(),
            writes: Vec::new(),
            bytes: 0,
            latest: HashMap::new(),
            looked_at: 0,
        }
    }

    /// What this node leads before a turn begins: it is asked later whether what the turn has read counts.
    pub async fn led_now(&self) -> Result<LedPartitions> {
        let tables = self.local(self.needed()).await?;
        let tables = tables.iter().flat_map(|tables| self.in_scope(tables));
        let led = tables
            .filter(|(_, table)| table.has_company())
            .filter_map(|(_, table)| {
                let epoch = table.partition.leader_epoch()?;
                Some((table.clone(), i64::from(epoch)))
            });
        Ok(LedPartitions(led.collect()))
    }

    /// Makes the topic if it does not exist.
    pub async fn make(&self) -> Result<()> {
        self.local_to_write(self.needed()).await.map(drop)
    }

    /// Waits until all is committed that is appended by now.
    pub async fn settle_all(&self) -> Result<()> {
        if self.is_distributed {
            // It reads nothing but what is committed.
            return Ok(());
        }
        // The tables that were read, even if they have failed since: then this has to fail, too.
        let mut read = std::mem::take(&mut *self.unsettled.lock());
        if read.is_empty() {
            read.extend(self.found.lock().clone());
        }
        let tables = read.iter().flat_map(|local| local.open());
        let settling: Vec<_> = tables.map(|(_, table)| table.settle_all()).collect();
        try_join_all(settling).await.map(drop)
    }
}

impl CommandBatch {
    /// The same with rows in any partitions. That is slower.
    pub fn wide(mut self) -> Self {
        self.is_wide = true;
        self
    }

    /// Lets [`CommandBatch::decide`] yield once, so that the turn shares a batch with other tasks of its thread. Do not use it for a retry:
    /// the rows that the turn has read are more likely to change meanwhile.
    pub fn share_batch(&mut self) {
        self.batching = Batching::Shared;
    }

    /// Makes [`CommandBatch::get`] return these keys as they are now, until [`CommandBatch::unpin`]. Nothing is validated later.
    /// Pins nothing if the keys are in several partitions or one is invalid, or if the batch has a snapshot already.
    pub fn pin(&mut self, keys: &[Bytes]) -> Result<(), BatchPause> {
        self.unpin();
        let keys = keys.iter().map(|key| self.stored(key)).collect::<Result<Vec<_>>>();
        let (Ok(keys), Some(tables), None) = (keys, &self.tables, &self.moment) else {
            return Ok(());
        };
        let mut partitions = keys.iter().map(|key| tables.layout.partition(key));
        let Some(partition) = partitions.next() else {
            return Ok(());
        };
        if partitions.any(|other| other != partition) {
            return Ok(());
        }
        // The batch's own writes have no place in the log yet, so the read belongs in the next batch.
        if keys.iter().any(|key| self.own(key).is_some()) {
            return Err(BatchPause::Full);
        }
        self.place(&keys[0])?;
        let table = self.table(partition)?;
        keys.iter().try_for_each(|key| self.check_cached(table, key))?;
        let rows = table.pin_rows(&keys, self.sees_all)?;
        if !self.needs_leader && self.of_node.have_spread() {
            return Err(table.led_elsewhere().into());
        }
        self.has_told = true;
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

    /// The row of a key, for who is only told of it.
    pub fn get(&mut self, key: &Bytes) -> Result<Option<Row>, BatchPause> {
        if self.moment.is_some() {
            return self.get_to_write(key);
        }
        let key = &self.stored(key)?;
        if let Some(own) = self.own(key) {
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
        // It can lie in any partition: nothing rests on it.
        let Some(partition) = self.place(key)? else {
            return Ok(None);
        };
        let table = self.table(partition)?;
        self.check_cached(table, key)?;
        let row = match self.sees_all {
            true => table.newest(key)?,
            false => table.get(key)?,
        };
        // The cluster's first transaction over several partitions has begun meanwhile.
        if !self.needs_leader && self.of_node.have_spread() {
            return Err(table.led_elsewhere().into());
        }
        self.has_told = true;
        Ok(row)
    }

    /// Whether somebody is told of rows that its writes do not rest on.
    pub fn has_told(&self) -> bool {
        self.has_told
    }

    /// The row of a key, which the turn's writes rest on.
    pub fn get_to_write(&mut self, key: &Bytes) -> Result<Option<Row>, BatchPause> {
        let key = &self.stored(key)?;
        if let Some(own) = self.own(key) {
            return Ok(own);
        }
        let Some(partition) = self.place(key)? else {
            return Ok(None);
        };
        self.stay_in(partition)?;
        if self.moment.is_none() {
            self.check_cached(self.table(partition)?, key)?;
        }
        if self.rests_on.len() >= READS_PER_WRITE * self.max_writes() {
            return Err(BatchPause::Full);
        }
        let row = match &self.moment {
            Some(moment) => moment.0.get(key).ok_or(BatchPause::Cold)?.clone(),
            None => self.table(partition)?.newest(key)?,
        };
        let only_if = row.as_ref().map_or(OnlyIf::Absent, |row| OnlyIf::At(row.offset));
        self.rests_on.push((key.clone(), only_if));
        Ok(row)
    }

    /// Writes a row, or deletes it where there is no value. `ends_ms`: when it ends, in milliseconds since 1970.
    pub fn write(&mut self, key: &Bytes, value: Option<Bytes>, ends_ms: Option<i64>) -> Result<(), BatchPause> {
        let key = &self.stored(key)?;
        let Some(partition) = self.place(key)? else {
            return match value {
                Some(_) => Err(BatchPause::NoTopic),
                None => Ok(()),
            };
        };
        self.stay_in(partition)?;
        let write = Write::new(key.clone(), value, OnlyIf::Always).ending(ends_ms);
        // Without a replica here, the leader checks it.
        if let Ok(table) = self.table(partition) {
            table.check_size(&write)?;
        }
        if let Some(json) = &self.json {
            json.check(key, write.value.as_deref())?;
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
        if self.is_wide { MAX_TOGETHER } else { MAX_WRITES }
    }

    /// The bytes that stand for a key in the topic.
    fn stored(&self, key: &Bytes) -> Result<Bytes> {
        let stored = self.tables.as_ref().map(|tables| tables.stored(key));
        Ok(match stored.transpose()? {
            Some(Cow::Owned(other)) => other.into(),
            _ => key.clone(),
        })
    }

    /// The time by which rows end, in milliseconds since 1970. It is read once per turn, so nothing that the turn writes expires
    /// within it. If a row that it rests on expires, the turn is taken again.
    pub fn now_ms(&self) -> i64 {
        let tables = self.tables.as_ref().and_then(|tables| tables.open().next());
        let read = || {
            tables.map_or_else(
                || self.of_node.node.clock().wall_ms(),
                |(_, table)| table.write_time_ms(),
            )
        };
        *self.now_ms.get_or_init(read)
    }

    /// Whether the values are bytes that nobody looks into.
    pub fn is_of_bytes(&self) -> bool {
        self.json.is_none()
    }

    /// Whether rows of any keys lie together: there is one partition at most, and it takes any bytes for a key.
    pub fn is_in_one_piece(&self) -> bool {
        match self.tables.as_deref() {
            None => true,
            Some(tables) => tables.layout.partitions == 1 && tables.layout.keys.is_plain(),
        }
    }

    /// Bytes that it writes, about.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Where it is now.
    pub fn mark(&self) -> BatchMark {
        BatchMark {
            partition: self.partition,
            rests_on: self.rests_on.len(),
            writes: self.writes.len(),
            bytes: self.bytes,
        }
    }

    /// Forgets what came behind a mark.
    pub fn back_to(&mut self, mark: BatchMark) {
        self.partition = mark.partition;
        self.rests_on.truncate(mark.rests_on);
        self.bytes = mark.bytes;
        if self.looked_at > mark.writes {
            (self.looked_at, self.latest) = (0, HashMap::new());
        }
        self.writes.truncate(mark.writes);
    }

    /// Forgets what was written behind a mark. What was read stays, for somebody is told what came of it.
    pub fn unwrite(&mut self, mark: BatchMark) {
        self.back_to(BatchMark {
            partition: self.partition,
            rests_on: self.rests_on.len(),
            ..mark
        });
    }

    /// Whether there is nothing to decide on.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.rests_on.is_empty()
    }

    /// Appends what it has written, if all still holds that this rests on. `None`: something does not, and the turn is to be
    /// taken again.
    pub async fn decide(mut self) -> Result<Option<Settling>> {
        if let Some(error) = self.unavailable {
            return Err(error);
        }
        if let Some(tables) = self.tables.as_ref().filter(|tables| tables.layout.by_schema)
            && let Some(by_schema) = self.of_node.by_schema(&tables.name)
        {
            for write in &mut self.writes {
                let Some(row) = write.value.clone() else { continue };
                let key = tables.layout.keys.shown(write.key.clone());
                write.value = Some(Box::pin(by_schema.value(&key, row, None)).await?);
                if let Ok((_, table)) = tables.of_key(&write.key) {
                    table.check_size(write)?;
                }
            }
        }
        if self.is_wide {
            return Box::pin(self.decide_all()).await;
        }
        let table = self.table(self.partition.unwrap_or_default())?.clone();
        let rests_on = match is_planted(Bug::TurnRestsOnNothing) {
            true => Vec::new(),
            false => self.rests_on,
        };
        let reads = rests_on.len();
        // Only a unique index refuses a row by its value, and then the row is named.
        let keys: Vec<_> = match table.has_unique() {
            true => self.writes.iter().map(|write| write.key.clone()).collect(),
            false => Vec::new(),
        };
        let mut decided = table
            .decide_in_turn(rests_on.into(), self.writes, self.batching)
            .await?;
        if decided.iter().any(|one| matches!(one.outcome, Outcome::Refused(_))) {
            return Ok(None);
        }
        let taken = decided.iter().enumerate().find_map(|(place, one)| match &one.outcome {
            Outcome::Taken(index) => Some(taken(&keys[place - reads], index)),
            _ => None,
        });
        let decided = decided.pop().expect("it has read or written a row");
        if let Some(taken) = taken {
            table.settled(decided).await?;
            return Err(taken);
        }
        Ok(Some(Settling(Some((table, decided)))))
    }

    /// The same over several partitions. Then it is settled, too.
    async fn decide_all(self) -> Result<Option<Settling>> {
        if self.moment.is_some() && self.writes.is_empty() {
            // It has happened at that moment.
            return Ok(Some(Settling(None)));
        }
        let Some(tables) = self.tables else {
            return Ok(Some(Settling(None)));
        };
        let mut parts = BTreeMap::<i32, Touched>::new();
        for (key, only_if) in self.rests_on {
            let part = parts.entry(tables.layout.partition(&key)).or_default();
            part.reads.push((key, only_if));
        }
        // What is written last of a row is what becomes of it.
        let mut written = HashSet::new();
        for write in self.writes.into_iter().rev() {
            if written.insert(write.key.clone()) {
                let part = parts.entry(tables.layout.partition(&write.key)).or_default();
                part.writes.push(write);
            }
        }
        let keys = parts.values().map(|part| {
            let reads = part.reads.iter().map(|(key, _)| key);
            reads
                .chain(part.writes.iter().map(|write| &write.key))
                .cloned()
                .collect()
        });
        let keys: Vec<Vec<_>> = keys.collect();
        let outcomes = match self.moment {
            Some(_) => Box::pin(commit_apart(&self.of_node, &tables, parts)).await?,
            None => {
                let part = |(partition, Touched { reads, writes })| {
                    let mut part = TxnPart::of(tables.get(partition)?.clone());
                    (part.reads, part.writes) = (reads, writes);
                    Ok(part)
                };
                let parts = parts.into_iter().map(part).collect::<Result<Vec<_>>>()?;
                let commits = self.of_node.commits_to_begin().await?;
                let work = async move { commits.commit(parts).await };
                self.of_node.worker.run(work).await?
            }
        };
        for (key, outcome) in keys.iter().flatten().zip(outcomes.iter().flatten()) {
            match outcome {
                Outcome::Refused(_) => return Ok(None),
                Outcome::Taken(index) => return Err(taken(key, index)),
                Outcome::Written(_) | Outcome::Unneeded => {}
            }
        }
        Ok(Some(Settling(None)))
    }

    /// The row as this turn has written it; `None` where it has not.
    fn own(&mut self, key: &Bytes) -> Option<Option<Row>> {
        let place = match self.writes.len() {
            ..=FEW => self.writes.iter().rposition(|write| write.key == key)?,
            len => {
                for place in self.looked_at..len {
                    self.latest.insert(self.writes[place].key.clone(), place);
                }
                self.looked_at = len;
                *self.latest.get(key)?
            }
        };
        let write = &self.writes[place];
        let has_ended = write.ends_ms.is_some_and(|ends_ms| ends_ms <= self.now_ms());
        Some(write.value.clone().filter(|_| !has_ended).map(|value| Row {
            key: key.clone(),
            value,
            offset: i64::MAX,
            ends_ms: write.ends_ms,
        }))
    }

    /// Whether the row can be read now.
    fn check_cached(&self, table: &Table, key: &[u8]) -> Result<(), BatchPause> {
        // One whose time has come is deleted by that reading.
        let is_slow = || !table.is_cached(key) || !table.ends_by_clock() && table.is_overdue(Some(key)) != Ok(false);
        if table.is_held(key) || !self.may_wait && is_slow() {
            return Err(BatchPause::Cold);
        }
        match self.needs_leader && table.check_fenced().is_err() {
            true => Err(table.led_elsewhere().into()),
            false => Ok(()),
        }
    }

    /// The partition of a stored key, if the turn can use it; `None` if the topic does not exist.
    fn place(&mut self, key: &[u8]) -> Result<Option<i32>> {
        let Some(tables) = &self.tables else { return Ok(None) };
        let partition = tables.layout.partition(key);
        if self.moment.is_some() {
            // It needs no replica here.
            return Ok(Some(partition));
        }
        let ready = tables.get(partition).and_then(|table| match &self.prepared {
            None => Ok(()),
            Some(prepared) => match prepared.binary_search_by_key(&partition, |(it, _)| *it) {
                Ok(place) => prepared[place].1.clone(),
                Err(_) => Err(table.led_elsewhere()),
            },
        });
        match &ready {
            // That ends the turn before this command, which is routed again.
            Ok(()) | Err(Error::Elsewhere(_)) => {}
            Err(error) => self.unavailable = Some(error.clone()),
        }
        ready.map(|()| Some(partition))
    }

    fn table(&self, partition: i32) -> Result<&Arc<Table>> {
        let tables = self.tables.as_ref();
        tables.expect("a turn with a partition has a topic").get(partition)
    }

    /// What is decided on together lies in one partition.
    fn stay_in(&mut self, partition: i32) -> Result<(), BatchPause> {
        match self.partition.replace(partition) {
            Some(before) if before != partition && !self.is_wide => {
                self.partition = Some(before);
                Err(BatchPause::Elsewhere)
            }
            _ => Ok(()),
        }
    }
}

/// What a turn has read and written in one partition.
#[derive(Default)]
struct Touched {
    reads: Vec<(Bytes, OnlyIf)>,
    writes: Vec<Write>,
}

/// Has the leaders of the parts do all of them, or nothing.
async fn commit_apart(
    tables: &Tables,
    topic: &LocalPartitions,
    parts: BTreeMap<i32, Touched>,
) -> Result<Vec<Vec<Outcome>>> {
    let mut transaction = Transaction::default();
    for (partition, part) in parts {
        let mut share = PartRequest::of(topic.id(partition));
        share
            .reads
            .extend(part.reads.into_iter().map(|(key, only_if)| (Blob(key), only_if)));
        share.writes.extend(part.writes.into_iter().map(|write| WriteRequest {
            key: Blob(write.key),
            value: write.value.map(Blob),
            only_if: write.only_if,
            end: write.ends_ms.map_or(End::Never, |ends_ms| End::At(time(ends_ms))),
        }));
        transaction.shares.push(share);
    }
    let done = tables.cluster()?.commit(transaction).await?;
    Ok(done.into_iter().map(|done| done.outcomes).collect())
}

impl Settling {
    /// Waits until nothing can be lost that the turn has written, or has seen of its rows.
    pub async fn done(self) -> Result<()> {
        match self.0 {
            Some((table, decided)) => table.settled(decided).await.map(drop),
            None => Ok(()),
        }
    }
}
