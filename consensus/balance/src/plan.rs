//! The planner's output.

use crate::BrokerState;
use crate::layout::Layout;

/// The changes that balance a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one for each partition, ordered by topic and partition.
    pub moves: Vec<Move>,
    /// The partitions that keep a replica on a leaving broker, as indexes of topic and partition.
    pub stuck: Vec<(usize, usize)>,
    /// Each broker's load, ordered by id.
    pub before: Vec<Load>,
    /// Each broker's load after the moves.
    pub after: Vec<Load>,
}

/// New replicas for a partition, or a new order of the same ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The topic's index in [`Cluster::topics`](crate::Cluster::topics).
    pub topic: usize,
    /// The partition's index in that topic.
    pub partition: usize,
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    /// The number of new replicas, each of which must copy the partition.
    pub copies: usize,
}

/// A broker's replica count, leader count and bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    pub broker: i32,
    pub state: BrokerState,
    pub replicas: u64,
    /// The number of partitions with this broker as preferred leader.
    pub leaders: u64,
    /// The size of its replicas.
    pub bytes: u64,
}

impl Plan {
    pub(crate) fn new(layout: &Layout, before: Vec<Load>) -> Self {
        let changed = layout.parts.iter().filter(|part| part.replicas != part.original);
        let moves = changed.map(|part| Move {
            topic: part.topic,
            partition: part.index,
            replicas: part.replicas.iter().map(|it| layout.brokers[*it].id).collect(),
            copies: part.replicas.iter().filter(|it| !part.original.contains(it)).count(),
        });
        let stuck = layout
            .parts
            .iter()
            .filter(|part| part.replicas.iter().any(|it| layout.is_leaving(*it)));
        Plan {
            moves: moves.collect(),
            stuck: stuck.map(|part| (part.topic, part.index)).collect(),
            before,
            after: layout.loads(),
        }
    }

    /// Whether the plan moves a replica off a leaving broker.
    pub fn evacuates(&self) -> bool {
        let mut loads = self.before.iter().zip(&self.after);
        loads.any(|(before, after)| before.state == BrokerState::Leaving && after.replicas < before.replicas)
    }

    /// Whether the plan changes an active broker's replicas, leaders or bytes by more than a tenth of the mean, and by
    /// at least `min_count` partitions or `min_bytes`.
    pub fn is_significant(&self, min_count: u64, min_bytes: u64) -> bool {
        let active = || {
            let loads = self.before.iter().zip(&self.after);
            loads.filter(|(before, _)| before.state == BrokerState::Active)
        };
        let changes = |metric: fn(&Load) -> u64, min: u64| {
            let mean = active().map(|(_, after)| metric(after)).sum::<u64>() / active().count().max(1) as u64;
            active().any(|(before, after)| metric(before).abs_diff(metric(after)) >= min.max(mean / 10 + 1))
        };
        changes(|it| it.replicas, min_count) || changes(|it| it.leaders, min_count) || changes(|it| it.bytes, min_bytes)
    }
}
