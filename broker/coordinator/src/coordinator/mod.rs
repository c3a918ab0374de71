//! Runs the state machines [`crate::group`], [`crate::transaction`] and [`crate::share::state`] on this node's
//! partitions.
//!
//! There is one [`Coordinator`] per local partition of `__consumer_offsets`, `__transaction_state` and
//! `__share_group_state`. It passes requests to its shard, a [`Machine`](crate::machine::Machine), executes the shard's
//! effects (responses, appends), and reports each append's result after the high watermark passes it. [`Shards`] maps
//! ids to coordinators, and loads and closes them as topics are created and deleted. [`Coordinators`] drives all timers
//! and checkpoints.
//!
//! Invariants:
//! - A shard's appends reach the log in effect order: one thread at a time executes effects, including those queued by
//!   other threads.
//! - No coordinator lock is held during an append, because the append may advance the high watermark and re-enter the
//!   coordinator.
//! - A rejected append is reported before the next effect is polled, so that the shard can roll back dependent changes.
//! - A coordinator serves requests only after it has loaded all committed records.
//!
//! The only asynchronous code here is [`Coordinators::run_timers`], which the server runs in a tokio task. The
//! simulation calls [`Coordinators::tick`] directly.

mod append;
mod checkpoint;
mod groups;
mod lag;
mod load;
mod metrics;
mod partition;
mod partition_watcher;
mod settings;
mod shards;
mod shares;
mod transactions;

#[cfg(feature = "test-support")]
pub mod test_support;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{Notify, watch};
use uuid::Uuid;

pub use partition::{Answer, Coordinator, Orderer, Service};
pub use settings::CoordinatorSettings;
pub use shards::{Orders, Shards};

use crate::machine::Now;
use crate::{group, share, transaction};
use lag::LagSample;
use metrics::Snapshot;
use node::metadata::image::Image;
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use node::{Clock, Node, Partition, TopicObserver};
use weir_metrics::{Limit, LimitCounters};

/// How often to check whether a checkpoint is due.
const CHECKPOINT_INTERVAL_MS: u64 = 1_000;
const METRICS_INTERVAL_MS: u64 = 5_000;
const MAX_TIMER_SLEEP_MS: u64 = 60_000;

/// All coordinators of this node.
pub struct Coordinators {
    node: Weak<Node>,
    pub(crate) settings: CoordinatorSettings,
    shared: Arc<Shared>,
    /// The coordinators of `__consumer_offsets`.
    pub groups: Shards<group::Shard>,
    /// The coordinators of `__transaction_state`.
    pub transactions: Shards<transaction::Shard>,
    /// The coordinators of `__share_group_state`.
    pub shares: Shards<share::state::Shard>,
    /// Whether a topic was deleted since the last housekeeping pass.
    has_new_deletions: AtomicBool,
    next_checkpoint_ms: AtomicU64,
    next_snapshot_ms: AtomicU64,
    snapshot: ArcSwap<Snapshot>,
    group_events: Arc<group::Events>,
    /// Passes samples to the task that queries the partitions' leaders. A single broker has no such task.
    pub(crate) incomplete_lag: watch::Sender<LagSample>,
    /// The sample that scrapes read.
    pub(crate) lag: ArcSwap<LagSample>,
}

/// State shared by all coordinators of a node.
struct Shared {
    clock: Arc<dyn Clock>,
    limits: Arc<LimitCounters>,
    /// When the timer task wakes next, on the monotonic clock.
    wakeup_ms: AtomicU64,
    wakeup: Notify,
}

impl Shared {
    fn now(&self) -> Now {
        Now {
            monotonic_ms: self.clock.monotonic_ms(),
            wall_ms: self.clock.wall_ms(),
        }
    }

    /// Returns the time to use for expiry, and tells the shard whether the cluster agrees on the wall clock.
    fn now_for_expiry(&self, shard: &mut impl crate::machine::Machine) -> Now {
        let (agreed_ms, now) = (self.clock.agreed_wall_ms(), self.now());
        shard.set_time_agreed(agreed_ms.is_some());
        let wall_ms = agreed_ms.unwrap_or(now.wall_ms);
        Now { wall_ms, ..now }
    }

    /// Makes the timer task wake no later than `deadline_ms`.
    fn wake_at(&self, deadline_ms: u64) {
        if self.wakeup_ms.fetch_min(deadline_ms, Ordering::AcqRel) > deadline_ms {
            self.wakeup.notify_one();
        }
    }
}

impl Coordinators {
    /// Creates an empty set of coordinators. Register it with [`Node::set_observer`] before serving requests, which
    /// loads every partition of the internal topics. `new_uuid` generates member ids.
    pub fn new(node: &Arc<Node>, settings: CoordinatorSettings, new_uuid: Arc<dyn Fn() -> Uuid + Send + Sync>) -> Self {
        let shared = Arc::new(Shared {
            clock: node.clock().clone(),
            limits: settings.limits.clone(),
            wakeup_ms: AtomicU64::new(u64::MAX),
            wakeup: Notify::new(),
        });
        let config = settings.groups.clone();
        let weak_node = Arc::downgrade(node);
        let group_events = Arc::<group::Events>::default();
        let events = group_events.clone();
        let new_groups = move || {
            let new_uuid = new_uuid.clone();
            let metadata = groups::metadata_source(&weak_node);
            let node = weak_node.clone();
            group::Shard::new(config.clone(), Box::new(move || new_uuid()))
                .with_metadata(metadata)
                .with_deletions(move |id| node.upgrade().is_some_and(|node| node.is_deleted(id)))
                .with_events(events.clone())
        };
        let config = settings.transactions;
        let limit = (Limit::MaxTransactionMemoryBytes, config.max_memory_bytes);
        let share_limit = (Limit::MaxShareStateBytes, settings.max_share_state_bytes);
        Self {
            node: Arc::downgrade(node),
            shares: Shards::new(node, &shared, share_limit, share::state::Shard::default),
            transactions: Shards::new(node, &shared, limit, move || transaction::Shard::new(config)),
            groups: Shards::new(node, &shared, (Limit::MaxGroups, settings.max_groups), new_groups),
            shared,
            settings,
            has_new_deletions: AtomicBool::new(false),
            next_checkpoint_ms: AtomicU64::new(0),
            next_snapshot_ms: AtomicU64::new(0),
            snapshot: ArcSwap::default(),
            group_events,
            incomplete_lag: watch::Sender::default(),
            lag: ArcSwap::default(),
        }
    }

    /// Fires the timers that are due.
    pub fn tick(&self) {
        self.groups.for_each(Coordinator::tick);
        self.transactions.for_each(Coordinator::tick);
    }

    /// When [`Coordinators::tick`] is to be called next, on the node's monotonic clock.
    pub fn next_deadline(&self) -> Option<u64> {
        let deadlines = [self.groups.next_deadline(), self.transactions.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Calls [`Coordinators::tick`] whenever a timer is due, for as long as the future is polled. Only one task may run
    /// this at a time.
    pub async fn run_timers(self: Arc<Self>) {
        loop {
            // From here on, setting any timer notifies `wakeup`, which keeps the permit until we wait.
            self.shared.wakeup_ms.store(u64::MAX, Ordering::Release);
            self.tick();
            let deadline_ms = self.next_deadline().unwrap_or(u64::MAX);
            self.shared.wakeup_ms.fetch_min(deadline_ms, Ordering::AcqRel);
            let sleep_ms = deadline_ms
                .saturating_sub(self.shared.clock.monotonic_ms())
                .min(MAX_TIMER_SLEEP_MS);
            // A timeout is the normal outcome.
            let _ = tokio::time::timeout(Duration::from_millis(sleep_ms), self.shared.wakeup.notified()).await;
        }
    }

    /// Writes due checkpoints, removes the offsets of deleted topics and refreshes the metrics. Call at least once a
    /// second, but not on an I/O thread, because it blocks on the disk.
    pub fn housekeep(&self) {
        let now_ms = self.shared.clock.monotonic_ms();
        // Retries a load that failed with a read error.
        self.groups.for_each(Coordinator::load);
        self.purge_deleted_topics();
        self.transactions.for_each(Coordinator::load);
        self.shares.for_each(Coordinator::load);
        if advance_deadline_if_due(&self.next_checkpoint_ms, now_ms, CHECKPOINT_INTERVAL_MS) {
            self.groups.for_each(|coordinator| coordinator.checkpoint(false));
            self.transactions.for_each(|coordinator| coordinator.checkpoint(false));
            self.shares.for_each(|coordinator| coordinator.checkpoint(false));
        }
        if advance_deadline_if_due(&self.next_snapshot_ms, now_ms, METRICS_INTERVAL_MS) {
            self.purge_deleted_share_topics();
            self.take_snapshot();
        }
    }

    /// Stops serving. New requests get NOT_COORDINATOR, and so do waiting requests after the pending appends commit.
    /// Writes checkpoints to shorten the next startup.
    pub fn stop(&self) {
        self.groups.stop();
        self.transactions.stop();
        self.shares.stop();
    }
}

impl TopicObserver for Coordinators {
    fn opened(&self, partition: &Arc<Partition>) {
        self.transactions.on_partition_opened(partition);
        self.shares.on_partition_opened(partition);
        self.groups.on_partition_opened(partition);
    }

    fn reassigned(&self, partition: &Partition) {
        self.groups.on_reassigned(partition);
        self.transactions.on_reassigned(partition);
        self.shares.on_reassigned(partition);
    }

    fn removed(&self, topic: &str, topic_id: Uuid) {
        self.groups.on_topic_removed(topic);
        self.transactions.on_topic_removed(topic);
        self.shares.on_topic_removed(topic);
        if topic != CONSUMER_OFFSETS_TOPIC {
            self.topic_deleted(topic, topic_id);
        }
    }

    /// The settings of groups are fixed while the broker runs, as in Kafka.
    fn configured(&self, _: &Image) {}
}

impl std::fmt::Debug for Coordinators {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Coordinators")
            .field("groups", &self.groups.all().len())
            .finish_non_exhaustive()
    }
}

/// Returns whether the deadline `next` has passed, and if so moves it to `interval_ms` from now.
fn advance_deadline_if_due(next: &AtomicU64, now_ms: u64, interval_ms: u64) -> bool {
    let due = next.load(Ordering::Relaxed);
    due <= now_ms
        && next
            .compare_exchange(due, now_ms + interval_ms, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok()
}
