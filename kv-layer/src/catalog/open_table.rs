//! Opens the table of one partition: connects it to the partition, loads it, and keeps it caught up.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use model::{Index, Result};
use node::{Node, Partition};
use parking_lot::Mutex;

use crate::store::{
    AppendCache, Constraints, Expiries, Keydir, Layout, Ledgers, Memory, Reservation, RowLocks, SECRET_LEN,
    SegmentFiles, ValueCheck, WriteQueue, is_view,
};
use crate::table::{HistoryCache, Indexes, KafkaTransactions, NO_EPOCH, Participant, Table};
use crate::write::PartitionGate;

const LOG_TARGET: &str = "tables::table";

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
        participant: Option<Arc<Participant>>,
    ) -> Result<Arc<Table>> {
        let reader = partition.reader().clone();
        let table = Arc::new_cyclic(|table: &std::sync::Weak<Table>| Table {
            node: node.clone(),
            partition: partition.clone(),
            keydir: Keydir::new(setup.secret),
            files: SegmentFiles::default(),
            indexes: Indexes::default(),
            ends: Expiries::new(node.clone()),
            uniques: Constraints::opening(&setup.indexes),
            siblings: OnceLock::new(),
            pending: Mutex::default(),
            holds: RowLocks::default(),
            ledgers: Ledgers::default(),
            transactions: KafkaTransactions::default(),
            participant,
            gate: Mutex::default(),
            queue: WriteQueue::default(),
            applied: AtomicI64::new(reader.start_offset()),
            applying: Mutex::default(),
            own: AppendCache::default(),
            cache_owner: setup.memory.batches().new_owner(),
            past: HistoryCache::new(&setup.memory),
            lists: Mutex::default(),
            cleaned: Mutex::default(),
            watched_from: AtomicI64::new(0),
            checked_from: AtomicI64::new(i64::MAX),
            write_epoch: AtomicI64::new(NO_EPOCH),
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
            is_view: is_view(&node.image(), &partition.topic),
            skip_log: Mutex::default(),
            value_check: setup.value_check,
            memory: Reservation::new(&setup.memory),
            is_open: AtomicBool::new(setup.is_open),
            is_retired: AtomicBool::new(false),
            reader,
        });
        let link = Arc::new(PartitionGate::new(&table));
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
        table.memory().register(Arc::<Table>::downgrade(&table));
        table.is_made.store(true, Ordering::Release);
        table.catch_up.ask();
        Ok(table)
    }

    /// Has all that is written to the partition pass here.
    pub(crate) fn guard(self: &Arc<Self>) {
        self.partition.set_gate(Some(Arc::new(PartitionGate::new(self))));
    }

    /// Applies what nobody who writes is going to apply.
    fn catch_up(self: &Arc<Self>) {
        if !self.is_made() {
            return;
        }
        if let Err(error) = self.apply_to(self.reader.high_watermark().offset) {
            tracing::debug!(target: LOG_TARGET, partition = %self.partition, %error, "cannot apply the log to the table; will retry");
        }
        self.note_cleaned();
        self.notice_election();
    }

    /// Looks whether this node was elected.
    pub(crate) fn notice_election(self: &Arc<Self>) {
        if self.is_ready_leader() || self.partition.established_epoch().is_none() {
            return;
        }
        let is_taken = {
            let _gate = self.gate.lock();
            self.assume_leadership().is_ok()
        };
        if is_taken && self.has_unique() {
            let table = self.clone();
            let tend = async move { table.maintain_unique().await };
            // Else it is done with the next housekeeping.
            let _ = self.on_own_thread("weir-unique", Box::pin(tend));
        }
    }
}
