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

/// The options for opening a table.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The secret for hashing keys. It should be random.
    pub secret: [u8; SECRET_LEN],
    /// The maximum size of a decompressed batch, in bytes.
    pub max_decompressed: usize,
    pub layout: Layout,
    /// The budget to which the table's memory is charged.
    pub memory: Arc<Memory>,
    /// Whether the table accepts writes immediately. `false` if it lacks rows of a committed transaction.
    pub is_open: bool,
    /// The table's indexes. Writes wait until the unique ones are enforced.
    pub indexes: Vec<Index>,
    /// The schema validator, which may be set later.
    pub value_check: Arc<OnceLock<Arc<dyn ValueCheck>>>,
}

impl Table {
    /// Loads the table of a local replica from its key lists and its log. Blocks the caller's thread on disk reads.
    pub async fn open(node: &Arc<Node>, partition: &Arc<Partition>, setup: Setup) -> Result<Arc<Table>> {
        Self::open_with_participant(node, partition, setup, None).await
    }

    /// Like [`Table::open`], with the partition's participant in two-phase commit.
    pub(crate) async fn open_with_participant(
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
            expiries: Expiries::new(node.clone()),
            uniques: Constraints::for_opening_table(&setup.indexes),
            siblings: OnceLock::new(),
            pending: Mutex::default(),
            locks: RowLocks::default(),
            ledgers: Ledgers::default(),
            transactions: KafkaTransactions::default(),
            participant,
            gate: Mutex::default(),
            queue: WriteQueue::default(),
            applied: AtomicI64::new(reader.start_offset()),
            applying: Mutex::default(),
            append_cache: AppendCache::default(),
            cache_owner: setup.memory.batch_cache().new_owner(),
            history: HistoryCache::default(),
            key_lists: Mutex::default(),
            save_schedule: Mutex::default(),
            cleaned: Mutex::default(),
            tracked_from: AtomicI64::new(0),
            checked_from: AtomicI64::new(i64::MAX),
            write_epoch: AtomicI64::new(NO_EPOCH),
            retyped_at: AtomicI64::new(-1),
            has_failed: AtomicBool::new(false),
            has_unchecked: AtomicBool::new(false),
            is_loaded: AtomicBool::new(false),
            writers: AtomicUsize::new(0),
            catch_up: node.task_pool().background_task({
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
        table.install_gate();
        if !table.is_replicated() {
            let _gate = table.gate.lock();
            let end = table.reader.end_offset();
            table.track_pending_from(end);
            table.checked_from.store(end, Ordering::Release);
        }
        partition.set_follower(Some(link));
        if !table.is_replicated() {
            // Commit the records from before the restart first: writes are validated against the newest rows.
            table.settle_all().await?;
        }
        table.init_ttl();
        table.load()?;
        table.check_memory()?;
        table.memory().register_cache_holder(Arc::<Table>::downgrade(&table));
        table.is_loaded.store(true, Ordering::Release);
        table.catch_up.schedule();
        Ok(table)
    }

    /// Routes all appends to the partition through this table.
    pub(crate) fn install_gate(self: &Arc<Self>) {
        self.partition.set_gate(Some(Arc::new(PartitionGate::new(self))));
    }

    /// Applies the committed records that no writer is going to apply.
    fn catch_up(self: &Arc<Self>) {
        if !self.is_loaded() {
            return;
        }
        if let Err(error) = self.apply_committed() {
            tracing::debug!(partition = %self.partition, %error, "cannot apply the log to the table; will retry");
        }
        self.relocate_compacted();
        self.prepare_if_elected();
    }

    /// Prepares the table for writes if this node has become the leader.
    pub(crate) fn prepare_if_elected(self: &Arc<Self>) {
        if self.is_ready_leader() || self.partition.established_epoch().is_none() {
            return;
        }
        let is_leader = {
            let _gate = self.gate.lock();
            self.assume_leadership().is_ok()
        };
        if is_leader && self.has_unique_index() {
            let table = self.clone();
            let task = async move { table.maintain_unique_indexes().await };
            // If the thread cannot start, the next maintenance pass does the work.
            let _ = self.spawn_long_task("weir-unique", Box::pin(task));
        }
    }
}
