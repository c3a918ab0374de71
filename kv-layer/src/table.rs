//! One table: the latest record of each key in one partition, kept in step with its log.
//!
//! Invariants:
//! - the log is the only truth: all here is made of it, and made anew at each start;
//! - the keydir has committed records only. What is appended and not there yet stands in the window;
//! - a read sees every record that was committed before it began, as far as no Kafka transaction is open before it.

mod produced;
mod read;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use consensus::BatchEnd;
use model::{Error, Index, Result};
use node::{Committed, Errand, Node, Partition};
use parking_lot::Mutex;
use storage::log::{LogReader, Segment};

use crate::apply::Cleaned;
use crate::commit::Queue;
use crate::ends::Ends;
use crate::files::Files;
use crate::holds::Holds;
use crate::index::Indexes;
use crate::kafka::Transactions;
use crate::keydir::{Keydir, SECRET_LEN};
use crate::layout::Layout;
use crate::link::Link;
use crate::lists::Lists;
use crate::memory::{Memory, Share};
use crate::office;
use crate::once::Ledgers;
use crate::own::Own;
use crate::past::Past;
use crate::spread::Post;
use crate::spread::planted::Mistake;
use crate::unique::Uniques;
use crate::unique::wide::Kin;
use crate::value_check::ValueCheck;
use crate::window::Window;

/// Beyond so many bytes in the window writers wait, and producers are told to try again.
const MAX_WINDOW_BYTES: usize = 64 << 20;

/// A row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Its key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// The offset of the record that wrote it.
    pub offset: i64,
    /// When it ends, in milliseconds since 1970.
    pub ends_ms: Option<i64>,
}

/// What a table is opened with.
#[derive(Debug, Clone)]
pub struct Setup {
    /// What its keys are hashed with, which should be random.
    pub secret: [u8; SECRET_LEN],
    /// The most bytes that a batch may decompress to.
    pub max_decompressed: usize,
    /// How its rows lie in the topic.
    pub layout: Layout,
    /// Where the memory is counted that it takes.
    pub memory: Arc<Memory>,
    /// Whether it takes writes at once: not where rows of a decided commit are missing.
    pub is_open: bool,
    /// Its indexes. Writes wait until the unique ones are in force.
    pub indexes: Vec<Index>,
    /// Who knows schemas, once somebody does.
    pub value_check: Arc<OnceLock<Arc<dyn ValueCheck>>>,
}

/// A table.
pub struct Table {
    pub(crate) node: Arc<Node>,
    pub(crate) partition: Arc<Partition>,
    pub(crate) reader: Arc<LogReader>,
    pub(crate) keydir: Keydir,
    pub(crate) files: Files,
    pub(crate) indexes: Indexes,
    pub(crate) ends: Ends,
    pub(crate) uniques: Uniques,
    pub(crate) siblings: OnceLock<Kin>,
    pub(crate) window: Mutex<Window>,
    pub(crate) holds: Holds,
    pub(crate) ledgers: Ledgers,
    pub(crate) transactions: Transactions,
    /// In a cluster.
    pub(crate) post: Option<Arc<Post>>,
    /// From the check of a write until it is appended: nothing comes between.
    pub(crate) gate: Mutex<()>,
    pub(crate) queue: Queue,
    /// All below is in the keydir. Moves at the ends of batches, under `applying`.
    pub(crate) applied: AtomicI64,
    pub(crate) applying: Mutex<()>,
    /// Batches that are at hand when they are committed.
    pub(crate) own: Own,
    pub(crate) past: Past,
    /// What the next start does not have to read.
    pub(crate) lists: Mutex<Lists>,
    /// Segments that the cleaner has put in the place of others, and the keydir does not know yet.
    pub(crate) cleaned: Mutex<VecDeque<Cleaned>>,
    /// The window knows every record from here on.
    pub(crate) watched_from: AtomicI64,
    /// Whoever writes from here on is checked before: his records are rows, or deletions.
    pub(crate) checked_from: AtomicI64,
    /// The epoch that the window is of, where other nodes may lead.
    pub(crate) office: AtomicI64,
    /// The partition is out of service.
    pub(crate) has_failed: AtomicBool,
    /// Somebody has written unchecked in this life.
    lets_all_in: AtomicBool,
    /// It has been made of the log; until then only who makes it applies.
    is_made: AtomicBool,
    /// Who writes and will apply once that is committed.
    pub(crate) writers: AtomicUsize,
    /// Applies what nobody waits for.
    pub(crate) catch_up: Arc<Errand>,
    pub(crate) max_decompressed: usize,
    pub(crate) layout: Layout,
    pub(crate) skip_log: Mutex<crate::tables::SkipLog>,
    pub(crate) value_check: Arc<OnceLock<Arc<dyn ValueCheck>>>,
    memory: Share,
    is_open: AtomicBool,
    /// It is not the partition's table any more.
    is_retired: AtomicBool,
}

impl Table {
    /// Makes the table of a partition that has a replica here: of the lists of keys beside its log, and of the log where these say
    /// nothing. Both are read on the caller's thread.
    pub async fn open(node: &Arc<Node>, partition: &Arc<Partition>, setup: Setup) -> Result<Arc<Table>> {
        Self::open_at(node, partition, setup, None).await
    }

    /// The same with the partition's post.
    pub(crate) async fn open_at(
        node: &Arc<Node>,
        partition: &Arc<Partition>,
        setup: Setup,
        post: Option<Arc<Post>>,
    ) -> Result<Arc<Table>> {
        let reader = partition.reader().clone();
        let table = Arc::new_cyclic(|table: &std::sync::Weak<Table>| Table {
            node: node.clone(),
            partition: partition.clone(),
            keydir: Keydir::new(setup.secret),
            files: Files::new(),
            indexes: Indexes::default(),
            ends: Ends::new(node.clone()),
            uniques: Uniques::opening(&setup.indexes),
            siblings: OnceLock::new(),
            window: Mutex::default(),
            holds: Holds::default(),
            ledgers: Ledgers::default(),
            transactions: Transactions::default(),
            post,
            gate: Mutex::default(),
            queue: Queue::default(),
            applied: AtomicI64::new(reader.start_offset()),
            applying: Mutex::default(),
            own: Own::default(),
            past: Past::new(&setup.memory),
            lists: Mutex::default(),
            cleaned: Mutex::default(),
            watched_from: AtomicI64::new(0),
            checked_from: AtomicI64::new(i64::MAX),
            office: AtomicI64::new(office::NONE),
            has_failed: AtomicBool::new(false),
            lets_all_in: AtomicBool::new(false),
            is_made: AtomicBool::new(false),
            writers: AtomicUsize::new(0),
            catch_up: node.errands().errand({
                let table = table.clone();
                move || {
                    if let Some(table) = table.upgrade() {
                        table.catch_up();
                    }
                }
            }),
            max_decompressed: setup.max_decompressed,
            layout: setup.layout,
            skip_log: Mutex::default(),
            value_check: setup.value_check,
            memory: Share::new(&setup.memory),
            is_open: AtomicBool::new(setup.is_open),
            is_retired: AtomicBool::new(false),
            reader,
        });
        let link = Arc::new(Link::new(&table));
        table.guard();
        if !table.has_company() {
            let _gate = table.gate.lock();
            let end = table.reader.end_offset();
            table.watch_from(end);
            table.checked_from.store(end, Ordering::Release);
        }
        partition.set_follower(Some(link));
        if !table.has_company() {
            // What the last life has appended is committed first: writes are checked against the newest form of each row.
            table.settle_all().await?;
        }
        table.begin_ttl();
        table.load()?;
        table.check_memory()?;
        table.is_made.store(true, Ordering::Release);
        table.catch_up.ask();
        Ok(table)
    }

    /// Has all that is written to the partition pass here.
    pub(crate) fn guard(self: &Arc<Self>) {
        self.partition.set_gate(Some(Arc::new(Link::new(self))));
    }

    /// Whether the partition still serves: one that is out of service is opened anew, and gets a new table.
    pub fn serves(&self) -> bool {
        let is_in_service = match self.has_company() {
            true => !self.has_failed.load(Ordering::Acquire),
            false => self.partition.leader_epoch().is_some(),
        };
        !self.is_retired() && is_in_service
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// The partition has no table any more, or another one: nothing is written through this one from now on.
    pub(crate) fn retire(&self) {
        let _nobody_writes = self.gate.lock();
        self.is_retired.store(true, Ordering::Release);
        self.transactions.wake();
        if let Some(post) = &self.post {
            post.end_term();
        }
    }

    /// Whether it takes writes, and can be read: no rows of a decided commit are missing.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// As a start leaves it that could not write rows to it.
    #[cfg(test)]
    pub(crate) fn shut(&self) {
        self.is_open.store(false, Ordering::Release);
    }

    /// From now on.
    pub(crate) fn open_up(&self) {
        self.is_open.store(true, Ordering::Release);
    }

    /// The partition.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// The end of what is appended, unless all of it is committed.
    pub(crate) fn unsettled(&self) -> Option<BatchEnd> {
        let end = self.partition.end();
        (self.reader.high_watermark().offset < end.offset).then_some(end)
    }

    /// Waits until all that is appended here by now is committed.
    pub async fn settle_all(&self) -> Result<()> {
        let is_own = !self.has_company() || self.partition.leader_epoch().is_some();
        match self.unsettled().filter(|_| is_own) {
            Some(end) => self.wait_for(end).await,
            None => Ok(()),
        }
    }

    /// The time by which rows end.
    pub(crate) fn now_ms(&self) -> i64 {
        self.ends.now_ms(&**self.node.clock())
    }

    /// Whether a row with this end is none any more.
    pub(crate) fn has_ended(&self, ends_ms: Option<i64>) -> bool {
        ends_ms.is_some_and(|ends_ms| self.hidden_until_ms().is_some_and(|until_ms| ends_ms <= until_ms))
    }

    /// Whether a row is gone when its time has come. Among several replicas it is when the leader has deleted it.
    pub(crate) fn ends_by_clock(&self) -> bool {
        !self.has_company() || Mistake::EndedByOwnClock.is_planted()
    }

    /// The window is told of all from this offset on. What lies below is about to be in the table, unless a transaction is open.
    pub(crate) fn watch_from(&self, end: i64) {
        let mut from = end;
        if self.reader.is_in_transaction() {
            self.leave_unwatched(end);
            from = end.min(self.stable().offset);
        }
        self.watched_from.store(from, Ordering::Release);
    }

    /// Whether the window has all that is appended and not in the table, but for what [Kafka's transactions](crate::kafka) keep out.
    pub(crate) fn knows_window(&self) -> bool {
        self.applied() >= self.watched_from.load(Ordering::Acquire) && self.holds_office()
    }

    /// Whether the record at this offset, which has a value, is a row. If not, its key has none.
    pub(crate) fn is_row(&self, offset: i64, key: &[u8], value: &[u8]) -> bool {
        let is_checked =
            offset >= self.checked_from.load(Ordering::Acquire) && !self.lets_all_in.load(Ordering::Acquire);
        is_checked && self.holds_office() || self.layout.is_row(self.partition.id.partition, key, value)
    }

    /// Whether it has been made of the log.
    pub(crate) fn is_made(&self) -> bool {
        self.is_made.load(Ordering::Acquire)
    }

    /// Counts the memory that it takes now.
    pub(crate) fn count_memory(&self) {
        self.memory.set(
            self.keydir.size()
                + self.ledgers.size()
                + self.ends.size()
                + self.indexes.size()
                + self.indexes.texts.size(),
        );
    }

    /// The memory that its keys and indexes take, in bytes.
    pub(crate) fn memory_taken(&self) -> usize {
        self.memory.taken()
    }

    /// Where that is counted.
    pub(crate) fn memory(&self) -> &Memory {
        self.memory.of()
    }

    /// Counts it, and refuses more where all tables take too much.
    pub(crate) fn check_memory(&self) -> Result<()> {
        self.count_memory();
        self.memory.of().check()
    }

    /// Why none of these rows may come in: the memory is full, and the key of one is new.
    pub(crate) fn refuse_new<'k>(&self, keys: impl IntoIterator<Item = &'k Bytes>) -> Option<Error> {
        if !self.memory.of().is_full() {
            return None;
        }
        let is_new = |key: &Bytes| {
            let hash = self.keydir.hash(key);
            match self.window.lock().newest(hash) {
                Some(pending) => pending.value.is_none(),
                None => self.keydir.find(hash).is_none(),
            }
        };
        keys.into_iter().any(is_new).then(|| self.memory.of().refusal())
    }

    /// All below is in the keydir.
    pub(crate) fn applied(&self) -> i64 {
        self.applied.load(Ordering::Acquire)
    }

    pub(crate) fn is_crowded(&self) -> Option<usize> {
        let bytes = self.window.lock().bytes();
        (bytes > MAX_WINDOW_BYTES).then_some(bytes)
    }

    /// Applies what nobody who writes is going to apply.
    fn catch_up(self: &Arc<Self>) {
        if !self.is_made() {
            return;
        }
        if let Err(error) = self.apply_to(self.reader.high_watermark().offset) {
            tracing::debug!(partition = %self.partition, %error, "the table cannot follow its log for now");
        }
        self.note_cleaned();
        self.look_for_office();
    }

    pub(crate) fn out_of_service(&self) -> Error {
        let reason = self.partition.out_of_service();
        let reason = reason.unwrap_or_else(|| "this node does not lead it".to_owned());
        Error::Unavailable(format!("{}: {reason}", self.partition))
    }
}

/// What the partition tells, and asks.
impl Table {
    pub(crate) fn was_committed(&self) {
        self.transactions.wake();
        if self.writers.load(Ordering::Acquire) == 0 {
            self.catch_up.ask();
        }
    }

    pub(crate) fn was_cleaned(&self, new: &Arc<Segment>, old: &[Arc<Segment>]) {
        self.cleaned.lock().push_back(Cleaned::new(new, old));
        self.catch_up.ask();
    }

    /// Waits until what ends there is committed.
    pub(crate) async fn wait_for(&self, end: BatchEnd) -> Result<()> {
        match self.partition.committed(end).await {
            Ok(Committed::Yes) => Ok(()),
            Ok(Committed::Overruled) => Err(self.overruled()),
            Ok(Committed::Unknown) => Err(self.in_doubt()),
            _ => Err(self.out_of_service()),
        }
    }
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Table({})", self.partition)
    }
}

/// What the disk or the log answers, as the caller of a table sees it.
pub(crate) fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}
