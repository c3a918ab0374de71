//! The coordinators of this node: the shell around [`crate::group`], [`crate::transaction`] and [`crate::share::state`].
//!
//! There is one [`Coordinator`] for each partition of `__consumer_offsets`, `__transaction_state` and `__share_group_state` that is held
//! here. It hands requests to its shard, a [`Machine`](crate::machine::Machine), carries out the shard's effects (answers, appends), and tells the
//! shard what became of its appends once the partition's high watermark has passed them. [`Shards`] finds the one of an id, and
//! loads and closes them as topics come and go; [`Coordinators`] drives the timers and checkpoints of all.
//!
//! Invariants:
//! - The appends of a shard are in the log in the order of its effects: one thread at a time carries effects out, others
//!   leave theirs to it.
//! - No lock of a coordinator is held while something is appended, for the append may move the watermark and so come
//!   back here.
//! - A shard hears that an append was refused before its next effect is polled, so that it can take back what rests on that.
//! - A coordinator answers requests only after all that its log has committed was loaded.
//!
//! Nothing here waits or runs by itself, but for [`Coordinators::run_timers`], which tokio's broker runs in a task; the
//! simulation calls [`Coordinators::tick`] itself.

mod append;
mod checkpoint;
mod groups;
mod load;
mod metrics;
mod partition;
mod partition_watcher;
mod settings;
mod shards;
mod share_lag;
mod shares;
mod transactions;

#[cfg(feature = "test-support")]
pub mod test_support;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

pub use partition::{Answer, Coordinator, Orderer, Service};
pub use settings::CoordinatorSettings;
pub use shards::{Orders, Shards};

use crate::machine::Now;
use crate::{group, share, transaction};
use metrics::Snapshot;
use node::metadata::image::Image;
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use node::{Clock, Node, Partition, TopicObserver};
use weir_metrics::{Limit, LimitCounters};

/// How often it is looked at whose checkpoint is due, in milliseconds.
const CHECKPOINT_INTERVAL_MS: u64 = 1_000;
/// How often the figures for metrics are taken, in milliseconds.
const SNAPSHOT_INTERVAL_MS: u64 = 5_000;
/// The timers are looked at at least this often, in milliseconds.
const MAX_TIMER_SLEEP_MS: u64 = 60_000;

/// All coordinators of this node.
pub struct Coordinators {
    node: Weak<Node>,
    pub(crate) settings: CoordinatorSettings,
    shared: Arc<Shared>,
    /// Those of `__consumer_offsets`.
    pub groups: Shards<group::Shard>,
    /// Those of `__transaction_state`.
    pub transactions: Shards<transaction::Shard>,
    /// Those of `__share_group_state`.
    pub shares: Shards<share::state::Shard>,
    /// Topics whose offsets are to be removed (once more) by the next housekeeping.
    gone: Mutex<BTreeSet<Arc<str>>>,
    next_checkpoint_ms: AtomicU64,
    next_snapshot_ms: AtomicU64,
    snapshot: ArcSwap<Snapshot>,
}

/// What the coordinators of a node have in common.
struct Shared {
    clock: Arc<dyn Clock>,
    limits: Arc<LimitCounters>,
    /// When the timers are looked at next, on the monotonic clock.
    alarm_ms: AtomicU64,
    alarm: Notify,
}

impl Shared {
    fn now(&self) -> Now {
        Now {
            monotonic_ms: self.clock.monotonic_ms(),
            wall_ms: self.clock.wall_ms(),
        }
    }

    /// The time for a step in which things may expire.
    fn now_for_expiry(&self, shard: &mut impl crate::machine::Machine) -> Now {
        let (agreed_ms, now) = (self.clock.agreed_wall_ms(), self.now());
        shard.set_time_agreed(agreed_ms.is_some());
        let wall_ms = agreed_ms.unwrap_or(now.wall_ms);
        Now { wall_ms, ..now }
    }

    /// Sees to it that the timers are looked at by then.
    fn wake_at(&self, deadline_ms: u64) {
        if self.alarm_ms.fetch_min(deadline_ms, Ordering::AcqRel) > deadline_ms {
            self.alarm.notify_one();
        }
    }
}

impl Coordinators {
    /// The coordinators of a node, none yet: make them its observer ([`Node::set_observer`]) before requests are served,
    /// and every partition of their topics is loaded. `new_uuid` makes member ids unique.
    pub fn new(node: &Arc<Node>, settings: CoordinatorSettings, new_uuid: Arc<dyn Fn() -> Uuid + Send + Sync>) -> Self {
        let shared = Arc::new(Shared {
            clock: node.clock().clone(),
            limits: settings.limits.clone(),
            alarm_ms: AtomicU64::new(u64::MAX),
            alarm: Notify::new(),
        });
        let config = settings.groups.clone();
        let of_groups = Arc::downgrade(node);
        let new_groups = move || {
            let new_uuid = new_uuid.clone();
            let metadata = groups::metadata_of(&of_groups);
            group::Shard::new(config.clone(), Box::new(move || new_uuid())).with_metadata(metadata)
        };
        let config = settings.transactions;
        let limit = (Limit::MaxTransactionMemoryBytes, config.max_memory_bytes);
        let of_shares = (Limit::MaxShareStateBytes, settings.max_share_state_bytes);
        Self {
            node: Arc::downgrade(node),
            shares: Shards::new(node, &shared, of_shares, share::state::Shard::default),
            transactions: Shards::new(node, &shared, limit, move || transaction::Shard::new(config)),
            groups: Shards::new(node, &shared, (Limit::MaxGroups, settings.max_groups), new_groups),
            shared,
            settings,
            gone: Mutex::default(),
            next_checkpoint_ms: AtomicU64::new(0),
            next_snapshot_ms: AtomicU64::new(0),
            snapshot: ArcSwap::default(),
        }
    }

    /// Fires the timers that are due.
    pub fn tick(&self) {
        self.groups.each(Coordinator::tick);
        self.transactions.each(Coordinator::tick);
    }

    /// When [`Coordinators::tick`] is to be called next, on the node's monotonic clock.
    pub fn next_deadline(&self) -> Option<u64> {
        let deadlines = [self.groups.next_deadline(), self.transactions.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Calls [`Coordinators::tick`] whenever a timer is due, for as long as it is polled. One task at a time.
    pub async fn run_timers(self: Arc<Self>) {
        loop {
            // From here on whoever sets a timer rings; the permit is kept until we wait.
            self.shared.alarm_ms.store(u64::MAX, Ordering::Release);
            self.tick();
            let deadline_ms = self.next_deadline().unwrap_or(u64::MAX);
            self.shared.alarm_ms.fetch_min(deadline_ms, Ordering::AcqRel);
            let sleep_ms = deadline_ms
                .saturating_sub(self.shared.clock.monotonic_ms())
                .min(MAX_TIMER_SLEEP_MS);
            // A timeout is what we wait for.
            let _ = tokio::time::timeout(Duration::from_millis(sleep_ms), self.shared.alarm.notified()).await;
        }
    }

    /// Writes the checkpoints that are due, removes the offsets of topics that are gone, and takes the figures for
    /// metrics. Blocks on the disk: not for an I/O thread. To be called every second or more often.
    pub fn housekeep(&self) {
        let now_ms = self.shared.clock.monotonic_ms();
        self.remove_gone_topics();
        self.groups.each(|coordinator| {
            // Where the disk refused a read.
            coordinator.load();
            self.note_gone_topics(coordinator);
        });
        self.transactions.each(Coordinator::load);
        self.shares.each(Coordinator::load);
        if is_due(&self.next_checkpoint_ms, now_ms, CHECKPOINT_INTERVAL_MS) {
            self.groups.each(|coordinator| coordinator.checkpoint(false));
            self.transactions.each(|coordinator| coordinator.checkpoint(false));
            self.shares.each(|coordinator| coordinator.checkpoint(false));
        }
        if is_due(&self.next_snapshot_ms, now_ms, SNAPSHOT_INTERVAL_MS) {
            self.forget_shares_of_deleted_topics();
            self.take_snapshot();
        }
    }

    /// Ends the service: requests are answered NOT_COORDINATOR from now on; those that wait, too, once what they have
    /// appended is committed. Writes checkpoints, so that the next start reads little.
    pub fn stop(&self) {
        self.groups.stop();
        self.transactions.stop();
        self.shares.stop();
    }
}

impl TopicObserver for Coordinators {
    fn opened(&self, partition: &Arc<Partition>) {
        self.transactions.opened(partition);
        self.shares.opened(partition);
        if let Some(coordinator) = self.groups.opened(partition) {
            self.note_gone_topics(&coordinator);
        }
    }

    fn removed(&self, topic: &str, topic_id: Uuid) {
        self.groups.removed(topic);
        self.transactions.removed(topic);
        self.shares.removed(topic);
        if topic != CONSUMER_OFFSETS_TOPIC {
            self.topic_deleted(topic);
            self.groups
                .each(|coordinator| coordinator.tell(|shard, now| shard.forget_share_states(topic_id, now)));
            self.gone.lock().insert(topic.into());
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

/// Whether `next` has come; then it is set to `interval` from now.
fn is_due(next: &AtomicU64, now_ms: u64, interval_ms: u64) -> bool {
    let due = next.load(Ordering::Relaxed);
    due <= now_ms
        && next
            .compare_exchange(due, now_ms + interval_ms, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok()
}
