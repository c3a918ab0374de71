//! One local replica of a view partition. It keeps its table loaded and its [`State`] current, so that it can lead at once.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use node::Partition;
use storage::record_batch::{BatchHeader, KeyedRecords};
use tables::{Table, ViewMemory};
use tokio::sync::{Notify, watch};
use tokio::task::{block_in_place, yield_now};
use tokio::time::sleep;
use uuid::Uuid;
use weir_view::{Checkpoint, PartitionStatus, STATE_HEADER, State, ViewRecord};

use super::source::checked_records;
use super::{View, Views};

/// How often a follower applies its log and checks whether it leads.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);
/// The pause after a repeated failure.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A problem is reported after this time, so that elections are not.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// The minimum time between two passes that free the stamps of old tombstones.
const FORGET_EVERY_MS: i64 = 600_000;
const READ_BYTES: u64 = 1 << 20;

/// The part of a replica that readers and metrics see.
pub(super) struct Replica {
    pub(super) view: Arc<View>,
    pub(super) partition: Arc<Partition>,
    pub(super) report: watch::Sender<Report>,
    /// Readers that wait for progress.
    pub(super) waiting: AtomicUsize,
    /// Notified when one begins to wait.
    pub(super) awaited: Notify,
}

#[derive(Default)]
pub(super) struct Report {
    /// The last committed checkpoint.
    pub(super) checkpoint: Option<Checkpoint>,
    /// Whether this replica has read its log. Until then, a missing checkpoint means nothing.
    pub(super) is_loaded: bool,
    pub(super) lag_offsets: i64,
    /// Why the replica cannot load or append.
    own_problem: Problem,
    /// Why the leader cannot read its source.
    pub(super) source_problem: Problem,
}

/// A failure that persists, and when it began.
#[derive(Default)]
pub(super) struct Problem(Option<(Instant, String)>);

/// The part of a replica that only its task uses.
pub(super) struct Task {
    pub(super) views: Arc<Views>,
    pub(super) replica: Arc<Replica>,
    pub(super) state: State,
    /// The state has all records below this offset.
    pub(super) applied: i64,
    /// A time at which the log had no committed records beyond `applied`.
    checked_ms: i64,
    forgotten_ms: i64,
    memory: ViewMemory,
}

impl Replica {
    pub(super) fn new(view: Arc<View>, partition: Arc<Partition>) -> Self {
        Replica {
            view,
            partition,
            report: watch::Sender::default(),
            waiting: AtomicUsize::new(0),
            awaited: Notify::new(),
        }
    }

    pub(super) fn status(&self, views: &Views) -> PartitionStatus {
        let (image, report) = (views.node.image(), self.report.borrow());
        let resume = self.view.resume(&image);
        let stopped = report.checkpoint.as_ref().and_then(|it| it.stop_reason(resume));
        PartitionStatus {
            broker: views.node.meta().node_id,
            checkpoint: report.checkpoint.clone(),
            stopped: self.view.source(&image).err().or(stopped.map(str::to_owned)),
            paused: report.own_problem.reported().or(report.source_problem.reported()),
        }
    }
}

impl Problem {
    pub(super) fn set(&mut self, reason: Option<String>) {
        let since = self.0.take().map_or_else(Instant::now, |(since, _)| since);
        self.0 = reason.map(|reason| (since, reason));
    }

    fn reported(&self) -> Option<String> {
        let lasting = self.0.as_ref().filter(|(since, _)| since.elapsed() >= REPORT_AFTER);
        lasting.map(|(_, reason)| reason.clone())
    }
}

/// Runs until the node closes the partition.
pub(super) async fn run(views: Arc<Views>, replica: Arc<Replica>) {
    let is_aggregate = replica.view.mapper.definition().is_aggregate();
    let mut task = Task {
        state: State::new(is_aggregate, Uuid::new_v4().as_u64_pair().1),
        applied: 0,
        checked_ms: 0,
        forgotten_ms: 0,
        memory: views.tables.view_memory(),
        views,
        replica: replica.clone(),
    };
    replica.partition.hold_tombstone_clock(0);
    let mut table = None;
    while task.is_open() {
        let problem = task.step(&mut table).await.err();
        let is_repeated = problem.is_some() && replica.report.borrow().own_problem.0.is_some();
        if let Some(problem) = &problem {
            tracing::debug!(partition = %replica.partition, problem, "the view cannot continue; will retry");
        }
        replica.report.send_modify(|report| {
            report.own_problem.set(problem);
            report.source_problem.set(None);
        });
        sleep(if is_repeated { RETRY_AFTER } else { FOLLOW_EVERY }).await;
    }
}

impl Task {
    pub(super) fn is_open(&self) -> bool {
        let (partition, topics) = (&self.replica.partition, self.views.node.topics());
        let current = topics.partition_by_id(partition.id.topic_id, partition.id.partition);
        current.is_some_and(|current| Arc::ptr_eq(&current, partition))
    }

    /// Follows the log, or leads for as long as it can.
    async fn step(&mut self, table: &mut Option<Arc<Table>>) -> Result<(), String> {
        let partition = self.replica.partition.clone();
        self.catch_up().await?;
        let table = match table.take().filter(|table| table.serves()) {
            Some(loaded) => table.insert(loaded),
            None => {
                let loaded = self.views.tables.load_partition(&partition).await;
                let loaded = table.insert(loaded.map_err(|it| it.to_string())?);
                self.replica.report.send_modify(|report| report.own_problem.set(None));
                loaded
            }
        };
        let Some(epoch) = partition.established_epoch() else {
            return Ok(());
        };
        // An earlier attempt in this epoch may have left a batch that is not committed yet.
        table.settle_all().await.map_err(|it| it.to_string())?;
        self.catch_up().await?;
        self.lead(table, epoch).await
    }

    /// Applies the committed log, and publishes its last checkpoint.
    pub(super) async fn catch_up(&mut self) -> Result<(), String> {
        let replica = self.replica.clone();
        let (now_ms, limit) = (self.views.now_ms(), replica.partition.reader().high_watermark());
        while self.applied < limit.offset {
            block_in_place(|| self.apply_next(limit)).map_err(|it| format!("cannot read the view's log: {it}"))?;
            self.memory.set(self.state.bytes());
            yield_now().await;
        }
        let absent_ms = std::mem::replace(&mut self.checked_ms, now_ms);
        let checkpoint = self
            .state
            .checkpoint()
            .map_err(|it| format!("{it}: recreate the view"))?;
        let is_new = |report: &Report| !report.is_loaded || report.checkpoint.as_ref() != checkpoint;
        if !is_new(&replica.report.borrow()) {
            return Ok(());
        }
        replica.report.send_modify(|report| {
            (report.checkpoint, report.is_loaded) = (checkpoint.cloned(), true);
            report.own_problem.set(None);
        });
        let clock_ms = checkpoint.map_or(0, |it| it.tombstone_clock_ms(absent_ms));
        replica.partition.hold_tombstone_clock(clock_ms);
        if clock_ms - self.forgotten_ms >= FORGET_EVERY_MS {
            self.forgotten_ms = clock_ms;
            let kept_ms = replica.partition.settings().log.compaction.delete_retention_ms;
            block_in_place(|| self.state.forget_tombstones(clock_ms.saturating_sub(kept_ms)));
            self.memory.set(self.state.bytes());
        }
        Ok(())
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
                self.state.apply(stored, record.timestamp(&header))?;
            }
            self.applied = header.next_offset();
        }
        Ok(())
    }
}

/// Also after a panic, so that the supervisor starts another task.
impl Drop for Task {
    fn drop(&mut self) {
        self.views.replicas.lock().remove(&self.replica.partition.id);
    }
}
