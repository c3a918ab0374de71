//! One local replica of a view partition. It keeps its table loaded and its [`State`] current, so that it can lead at once.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use node::Partition;
use parking_lot::Mutex;
use storage::record_batch::{BatchHeader, KeyedRecords};
use tables::{Table, ViewMemory};
use tokio::sync::{Notify, watch};
use tokio::task::{block_in_place, yield_now};
use tokio::time::sleep;
use uuid::Uuid;
use weir_view::{Checkpoint, PartitionStatus, STATE_HEADER, State, ViewRecord, Writer};

use super::source::checked_records;
use super::stall::StallDetector;
use super::{View, Views};

/// How often a follower applies its log and checks whether it leads.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a repeated failure.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The pause before a discarded state is loaded again.
const RELOAD_BACKOFF: Duration = Duration::from_secs(60);
/// Minimum time between two passes that drop old tombstones from the in-memory state.
const TOMBSTONE_PURGE_INTERVAL_MS: i64 = 600_000;
const READ_BYTES: u64 = 1 << 20;

/// The part of a replica that readers and metrics see.
pub(super) struct Replica {
    pub(super) view: Arc<View>,
    pub(super) partition: Arc<Partition>,
    pub(super) report: watch::Sender<ReplicaProgress>,
    pub(super) stall: Mutex<StallDetector>,
    /// When the leader was last paused or stopped, until it has caught up.
    halted_ms: Mutex<Option<i64>>,
    /// The number of readers waiting for progress.
    pub(super) waiters: AtomicUsize,
    /// Notified when a reader starts waiting.
    pub(super) new_waiter: Notify,
}

#[derive(Default)]
pub(super) struct ReplicaProgress {
    /// The last committed checkpoint.
    pub(super) checkpoint: Option<Checkpoint>,
    /// Whether this replica has read its log. Until then, a missing checkpoint means nothing.
    pub(super) is_loaded: bool,
    pub(super) lag_offsets: i64,
}

/// The part of a replica that only its task uses.
pub(super) struct Task {
    pub(super) views: Arc<Views>,
    pub(super) replica: Arc<Replica>,
    pub(super) state: State,
    /// The state has all records below this offset.
    pub(super) applied: i64,
    /// A time at which the log had no committed records beyond `applied`.
    checked_ms: i64,
    purged_ms: i64,
    memory: ViewMemory,
    /// Whether the state is too large or, after a panic, unreliable.
    must_reload: bool,
}

impl Replica {
    pub(super) fn new(view: Arc<View>, partition: Arc<Partition>) -> Self {
        Replica {
            view,
            partition,
            report: watch::Sender::default(),
            stall: Mutex::new(StallDetector::new(Instant::now())),
            halted_ms: Mutex::default(),
            waiters: AtomicUsize::new(0),
            new_waiter: Notify::new(),
        }
    }

    pub(super) fn status(&self, views: &Views) -> PartitionStatus {
        let checkpoint = self.report.borrow().checkpoint.clone();
        let (stopped, mut paused) = self.halt_reasons(views, checkpoint.as_ref());
        if self.halted_ms.lock().is_some() && checkpoint.as_ref().is_some_and(|it| it.is_built) {
            paused.get_or_insert_with(|| "it is catching up with its source after a pause".to_owned());
        }
        PartitionStatus {
            broker: views.node.meta().node_id,
            checkpoint,
            stopped,
            paused,
        }
    }

    /// Ends a pause once the leader has applied the records that arrived during it.
    pub(super) fn track_backlog(&self, views: &Views, writer: &Writer) {
        if !self.note_halt(views) {
            self.halted_ms
                .lock()
                .take_if(|since_ms| writer.has_caught_up(*since_ms));
        }
    }

    /// Returns whether the partition is stopped or paused.
    fn note_halt(&self, views: &Views) -> bool {
        self.halt_reasons(views, self.report.borrow().checkpoint.as_ref()) != (None, None)
    }

    /// Why the partition is stopped, and why it is paused. Records the time if it is either.
    fn halt_reasons(&self, views: &Views, checkpoint: Option<&Checkpoint>) -> (Option<String>, Option<String>) {
        let (image, view) = (views.node.image(), &self.view);
        let stopped = checkpoint.and_then(|it| it.stop_reason(view.resume_setting(&image)));
        let stopped = view.source(&image).err().or(stopped.map(str::to_owned));
        let awaited = checkpoint.and_then(|it| it.awaited_schemas.first()).map(|it| {
            format!(
                "{}-{} at offset {}: schema {} is not registered; register it, or skip its records with \
                 `weir view resume {} --accept-loss`",
                view.mapper.definition().source,
                it.partition,
                it.offset,
                it.id,
                view.name
            )
        });
        let paused = awaited.or_else(|| self.stall.lock().pause_reason(Instant::now()));
        if stopped.is_some() || paused.is_some() {
            *self.halted_ms.lock() = Some(views.now_ms());
        }
        (stopped, paused)
    }

    /// Called while no progress is expected: the replica follows, or the view is stopped.
    pub(super) fn reset_stall(&self) {
        *self.stall.lock() = StallDetector::new(Instant::now());
    }
}

/// Runs until the node closes the partition.
pub(super) async fn run(views: Arc<Views>, replica: Arc<Replica>) {
    replica.partition.hold_tombstone_clock(0);
    let mut task = Task::new(&views, &replica);
    let (mut table, mut failed_at) = (None, None::<Instant>);
    while task.is_open() {
        let result = AssertUnwindSafe(task.catch_up_and_lead(&mut table))
            .catch_unwind()
            .await;
        task.must_reload |= result.is_err();
        let mut pause = FOLLOW_INTERVAL;
        if let Err(problem) = result.unwrap_or_else(|_| Err("internal error: see the broker's log".to_owned())) {
            tracing::debug!(partition = %replica.partition, problem, "the view cannot continue; will retry");
            replica.stall.lock().record_failure(problem, Instant::now());
            replica.note_halt(&views);
            if failed_at
                .replace(Instant::now())
                .is_some_and(|at| at.elapsed() < 10 * RETRY_BACKOFF)
            {
                pause = RETRY_BACKOFF;
            }
        }
        if task.must_reload {
            (task, table, pause) = (Task::new(&views, &replica), None, RELOAD_BACKOFF);
        }
        let until = Instant::now() + pause;
        while task.is_open() && Instant::now() < until {
            sleep(FOLLOW_INTERVAL).await;
        }
    }
    views.replicas.lock().remove(&replica.partition.id);
}

impl Task {
    fn new(views: &Arc<Views>, replica: &Arc<Replica>) -> Self {
        Task {
            views: views.clone(),
            replica: replica.clone(),
            state: State::for_view(&replica.view.mapper, Uuid::new_v4().as_u64_pair().1),
            applied: 0,
            checked_ms: 0,
            purged_ms: 0,
            memory: views.tables.view_memory(),
            must_reload: false,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        let (partition, topics) = (&self.replica.partition, self.views.node.topics());
        let current = topics.partition_by_id(partition.id.topic_id, partition.id.partition);
        current.is_some_and(|current| Arc::ptr_eq(&current, partition))
    }

    /// Catches up with the log, then runs the leader loop if this replica leads.
    async fn catch_up_and_lead(&mut self, table: &mut Option<Arc<Table>>) -> Result<(), String> {
        let partition = self.replica.partition.clone();
        self.catch_up().await?;
        let table = match table.take().filter(|table| table.serves()) {
            Some(loaded) => table.insert(loaded),
            None => {
                let loaded = self.views.tables.load_partition(&partition).await;
                table.insert(loaded.map_err(|it| it.to_string())?)
            }
        };
        let Some(epoch) = partition.established_epoch() else {
            if partition.leader_epoch().is_none() {
                self.replica.reset_stall();
                *self.replica.halted_ms.lock() = None;
            }
            return Ok(());
        };
        // An earlier attempt in this epoch may have left a batch that is not committed yet.
        table.settle_all().await.map_err(|it| it.to_string())?;
        self.catch_up().await?;
        self.run_as_leader(table, epoch).await
    }

    /// Applies the committed log, and publishes its last checkpoint.
    pub(super) async fn catch_up(&mut self) -> Result<(), String> {
        let replica = self.replica.clone();
        let (now_ms, limit) = (self.views.now_ms(), replica.partition.reader().high_watermark());
        while self.applied < limit.offset {
            block_in_place(|| self.apply_next(limit)).map_err(|it| format!("cannot read the view's log: {it}"))?;
            self.memory.set(self.state.bytes());
            self.check_memory_limit()?;
            yield_now().await;
        }
        let absent_ms = std::mem::replace(&mut self.checked_ms, now_ms);
        let checkpoint = self
            .state
            .checkpoint()
            .map_err(|it| format!("{it}: recreate the view"))?;
        let is_new = |report: &ReplicaProgress| !report.is_loaded || report.checkpoint.as_ref() != checkpoint;
        if !is_new(&replica.report.borrow()) {
            return Ok(());
        }
        replica.report.send_modify(|report| {
            let (mut stall, now) = (replica.stall.lock(), Instant::now());
            let old = report.checkpoint.iter().flat_map(|it| &it.positions);
            let new = checkpoint.iter().flat_map(|it| &it.positions);
            let advanced = (0..).zip(old.zip(new)).filter(|(_, (old, new))| old != new);
            advanced.for_each(|(partition, _)| stall.record_progress(partition, now));
            (report.checkpoint, report.is_loaded) = (checkpoint.cloned(), true);
        });
        let clock_ms = checkpoint.map_or(0, |it| it.tombstone_clock_ms(absent_ms));
        replica.partition.hold_tombstone_clock(clock_ms);
        if clock_ms - self.purged_ms >= TOMBSTONE_PURGE_INTERVAL_MS {
            self.purged_ms = clock_ms;
            let kept_ms = replica.partition.settings().log.compaction.delete_retention_ms;
            block_in_place(|| self.state.forget_tombstones(clock_ms.saturating_sub(kept_ms)));
            self.memory.set(self.state.bytes());
        }
        Ok(())
    }

    /// Aborts loading a state that exceeds the tables' memory limit by more than an eighth. Such a state was written
    /// under a higher limit, and would keep all tables from growing.
    fn check_memory_limit(&mut self) -> Result<(), String> {
        let limit = self.views.tables.memory().bound();
        self.must_reload =
            !self.replica.report.borrow().is_loaded && self.state.bytes() > limit.saturating_add(limit / 8);
        match self.must_reload {
            true => Err(format!(
                "the view's state does not fit in weir.tables.memory.bytes={limit}"
            )),
            false => Ok(()),
        }
    }

    fn apply_next(&mut self, limit: storage::log::LogPosition) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let partition = &self.replica.partition;
        let from = self.applied.max(partition.log_start_offset());
        if from < partition.start_offset() {
            return Err(format!("offset {from} is only in the remote store: recreate the view").into());
        }
        let Some(fetched) = partition.fetch(from, limit, READ_BYTES)? else {
            partition.reader().check_damage(limit.offset - 1)?;
            self.applied = limit.offset;
            return Ok(());
        };
        let bytes = fetched.slice.read()?;
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let header = BatchHeader::parse(rest)?;
            let batch;
            (batch, rest) = rest.split_at(header.size().min(rest.len()));
            let records = checked_records(partition, &header, batch)?;
            for record in KeyedRecords::new(&header, &records).filter(|_| !header.attributes.is_control()) {
                let record = record?;
                let stored = ViewRecord {
                    key: record.key.unwrap_or_default(),
                    value: record.value,
                    header: record.header(STATE_HEADER),
                };
                let offset = header.base_offset + i64::from(record.offset_delta);
                self.state.apply_at(stored, offset, record.timestamp(&header))?;
            }
            self.applied = header.next_offset();
        }
        Ok(())
    }
}
