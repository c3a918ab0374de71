//! The coordinators of one internal topic on this node.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{Coordinator, Orderer, Service, Shared};
use crate::machine::Machine;
use node::metadata::topic_name::offsets_partition;
use node::{Node, Partition};
use weir_metrics::Limit;

/// Where the orders of all shards come. A shard has no more of them under way than it has groups or transactions.
pub type Orders<M> = mpsc::UnboundedReceiver<(Orderer<M>, <M as Machine>::Order)>;

/// One coordinator for each partition of [`Machine::TOPIC`] that is held here.
pub struct Shards<M: Machine> {
    node: Weak<Node>,
    pub(super) kind: Arc<Kind<M>>,
    /// By index of the partition.
    partitions: ArcSwap<BTreeMap<i32, Arc<Coordinator<M>>>>,
    orders: Mutex<Option<Orders<M>>>,
}

/// What they have in common.
pub(super) struct Kind<M: Machine> {
    pub(super) shared: Arc<Shared>,
    /// Makes a shard that holds nothing.
    pub(super) new_shard: Box<dyn Fn() -> M + Send + Sync>,
    /// The sum of [`Machine::weight`], the most that it is to be, and the setting that says so.
    pub(super) weight: AtomicUsize,
    pub(super) max_weight: usize,
    pub(super) limit: Limit,
    /// Records that made no sense when they were loaded.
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
        let (give, take) = mpsc::unbounded_channel();
        Shards {
            node: Arc::downgrade(node),
            kind: Arc::new(Kind {
                shared: shared.clone(),
                new_shard: Box::new(new_shard),
                weight: AtomicUsize::new(0),
                max_weight,
                limit,
                skipped_records: AtomicU64::new(0),
                orders: give,
            }),
            partitions: ArcSwap::default(),
            orders: Mutex::new(Some(take)),
        }
    }

    /// The coordinator of a group, or of a transactional id.
    ///
    /// # Errors
    /// NOT_COORDINATOR: its partition is not held here or is on a disk that hangs, or the topic is not there yet.
    pub fn find(&self, id: &str) -> Result<Arc<Coordinator<M>>, ResponseError> {
        let index = self.partition_of(id).ok_or(ResponseError::NotCoordinator)?;
        let found = self.of_partition(index).filter(|it| !it.partition.dir().is_blocked());
        found.ok_or(ResponseError::NotCoordinator)
    }

    /// The coordinator of a partition, if that is held here.
    pub fn of_partition(&self, index: i32) -> Option<Arc<Coordinator<M>>> {
        self.partitions.load().get(&index).cloned()
    }

    /// The partition that an id belongs to; `None` before the topic was made.
    pub fn partition_of(&self, id: &str) -> Option<i32> {
        let count = self.node.upgrade()?.image().topic(M::TOPIC)?.partitions.len();
        Some(offsets_partition(id, i32::try_from(count).ok()?))
    }

    /// Every coordinator, by partition.
    pub fn all(&self) -> Vec<Arc<Coordinator<M>>> {
        self.partitions.load().values().cloned().collect()
    }

    /// How the coordinators stand that are not serving, by partition.
    pub fn not_serving(&self) -> Vec<(i32, Service)> {
        let partitions = self.partitions.load();
        let all = partitions
            .iter()
            .map(|(index, coordinator)| (*index, coordinator.service()));
        all.filter(|(_, service)| *service != Service::Serving).collect()
    }

    /// The shards' orders, for the one who carries them out; `None` for anybody after him.
    pub fn take_orders(&self) -> Option<Orders<M>> {
        self.orders.lock().take()
    }

    /// Does something with each coordinator.
    pub(super) fn each(&self, mut act: impl FnMut(&Coordinator<M>)) {
        self.partitions.load_full().values().for_each(|it| act(it));
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        let partitions = self.partitions.load();
        partitions.values().filter_map(|it| it.next_deadline()).min()
    }

    /// Writes the checkpoints, so that the next start reads little.
    pub(super) fn stop(&self) {
        self.each(|coordinator| {
            coordinator.stop();
            coordinator.checkpoint(true);
        });
    }

    /// Gives a partition its coordinator, if it is of this topic.
    pub(super) fn opened(&self, partition: &Arc<Partition>) -> Option<Arc<Coordinator<M>>> {
        let node = self.node.upgrade().filter(|_| &*partition.topic == M::TOPIC)?;
        let coordinator = Coordinator::new(&node, partition.clone(), self.kind.clone());
        self.partitions.rcu(|partitions| {
            let mut partitions = BTreeMap::clone(partitions);
            partitions.insert(partition.id.partition, coordinator.clone());
            partitions
        });
        // Here, so that what it keeps is there before the first client is.
        coordinator.load();
        coordinator.follow(&node);
        Some(coordinator)
    }

    /// Closes all coordinators, if it is their topic that was deleted.
    pub(super) fn removed(&self, topic: &str) {
        if topic == M::TOPIC {
            for coordinator in self.partitions.swap(Arc::default()).values() {
                coordinator.close("its topic was deleted");
            }
        }
    }
}
