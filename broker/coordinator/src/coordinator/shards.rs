//! The coordinators of one internal topic on this node.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{Coordinator, Orderer, Service, Shared};
use crate::machine::Machine;
use node::metadata::topic_name::offsets_partition;
use node::{Node, Partition};
use weir_metrics::{Limit, Usage};

/// Receives the orders (asynchronous work) of all shards. A shard has at most one in flight per group or transaction.
pub type Orders<M> = mpsc::UnboundedReceiver<(Orderer<M>, <M as Machine>::Order)>;

/// One coordinator for each local partition of [`Machine::TOPIC`].
pub struct Shards<M: Machine> {
    node: Weak<Node>,
    pub(super) context: Arc<ShardContext<M>>,
    /// Keyed by partition index.
    partitions: ArcSwap<BTreeMap<i32, Arc<Coordinator<M>>>>,
    orders: Mutex<Option<Orders<M>>>,
}

/// State shared by all coordinators of one internal topic.
pub(super) struct ShardContext<M: Machine> {
    pub(super) shared: Arc<Shared>,
    /// Creates an empty shard.
    pub(super) new_shard: Box<dyn Fn() -> M + Send + Sync>,
    /// The sum of [`Machine::weight`] over all shards.
    pub(super) weight: AtomicUsize,
    /// The maximum for `weight`.
    pub(super) max_weight: usize,
    /// The setting that defines `max_weight`.
    pub(super) limit: Limit,
    /// Number of undecodable records skipped during loading.
    pub(super) skipped_records: AtomicU64,
    pub(super) orders: mpsc::UnboundedSender<(Orderer<M>, M::Order)>,
}

impl<M: Machine> Shards<M> {
    pub(super) fn new(
        node: &Arc<Node>,
        shared: &Arc<Shared>,
        (limit, max_weight): (Limit, usize),
        new_shard: impl Fn() -> M + Send + Sync + 'static,
    ) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Shards {
            node: Arc::downgrade(node),
            context: Arc::new(ShardContext {
                shared: shared.clone(),
                new_shard: Box::new(new_shard),
                weight: AtomicUsize::new(0),
                max_weight,
                limit,
                skipped_records: AtomicU64::new(0),
                orders: sender,
            }),
            partitions: ArcSwap::default(),
            orders: Mutex::new(Some(receiver)),
        }
    }

    /// The coordinator of a group, or of a transactional id.
    ///
    /// # Errors
    /// NOT_COORDINATOR if the id's partition is not on this node or is on a stalled disk, or the topic does not exist
    /// yet.
    pub fn find(&self, id: &str) -> Result<Arc<Coordinator<M>>, ResponseError> {
        let index = self.partition_of(id).ok_or(ResponseError::NotCoordinator)?;
        let found = self.of_partition(index).filter(|it| !it.partition.dir().is_blocked());
        found.ok_or(ResponseError::NotCoordinator)
    }

    /// Returns the coordinator of a partition, if the partition is on this node.
    pub fn of_partition(&self, index: i32) -> Option<Arc<Coordinator<M>>> {
        self.partitions.load().get(&index).cloned()
    }

    /// Returns the partition that an id hashes to; `None` if the topic does not exist yet.
    pub fn partition_of(&self, id: &str) -> Option<i32> {
        let count = self.node.upgrade()?.image().topic(M::TOPIC)?.partitions.len();
        Some(offsets_partition(id, i32::try_from(count).ok()?))
    }

    /// Every coordinator, by partition.
    pub fn all(&self) -> Vec<Arc<Coordinator<M>>> {
        self.partitions.load().values().cloned().collect()
    }

    /// Returns the partition and status of each coordinator that is not serving.
    pub fn not_serving(&self) -> Vec<(i32, Service)> {
        let partitions = self.partitions.load();
        let all = partitions
            .iter()
            .map(|(index, coordinator)| (*index, coordinator.service()));
        all.filter(|(_, service)| *service != Service::Serving).collect()
    }

    /// Takes the receiver of the shards' orders. Returns `None` after the first call.
    pub fn take_orders(&self) -> Option<Orders<M>> {
        self.orders.lock().take()
    }

    pub(super) fn usage(&self) -> Usage {
        Usage {
            limit: self.context.limit,
            used: self.context.weight.load(Ordering::Relaxed),
            max: self.context.max_weight,
        }
    }

    pub(super) fn for_each(&self, mut visit: impl FnMut(&Coordinator<M>)) {
        self.partitions.load_full().values().for_each(|it| visit(it));
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        let partitions = self.partitions.load();
        partitions.values().filter_map(|it| it.next_deadline()).min()
    }

    /// Stops all coordinators and writes their checkpoints, to shorten the next startup.
    pub(super) fn stop(&self) {
        self.for_each(|coordinator| {
            coordinator.stop();
            coordinator.checkpoint(true);
        });
    }

    /// Creates a coordinator for the partition, if it belongs to this internal topic.
    pub(super) fn on_partition_opened(&self, partition: &Arc<Partition>) {
        let Some(node) = self.node.upgrade().filter(|_| &*partition.topic == M::TOPIC) else {
            return;
        };
        let coordinator = Coordinator::new(&node, partition.clone(), self.context.clone());
        self.partitions.rcu(|partitions| {
            let mut partitions = BTreeMap::clone(partitions);
            partitions.insert(partition.id.partition, coordinator.clone());
            partitions
        });
        // Load synchronously, so that the state is ready before the first client connects.
        coordinator.load();
        coordinator.watch_partition(&node);
    }

    /// Drops the coordinator of a replica that has moved away, if it belongs to this internal topic.
    pub(super) fn on_reassigned(&self, partition: &Partition) {
        let index = partition.id.partition;
        let Some(coordinator) = self.of_partition(index).filter(|it| it.partition.id == partition.id) else {
            return;
        };
        self.partitions.rcu(|partitions| {
            let mut partitions = BTreeMap::clone(partitions);
            partitions.remove(&index);
            partitions
        });
        coordinator.close("its replica was reassigned");
    }

    /// Closes all coordinators if the deleted topic is their internal topic.
    pub(super) fn on_topic_removed(&self, topic: &str) {
        if topic == M::TOPIC {
            for coordinator in self.partitions.swap(Arc::default()).values() {
                coordinator.close("its topic was deleted");
            }
        }
    }
}
