//! How a clean shutdown of a node would affect clients, beyond the lost majorities that [`ClusterStatus`] reports.

use std::collections::{BTreeMap, BTreeSet};

use storage::journal::GroupId;

use super::{ClusterStatus, PartitionName};
use crate::metadata::image::{Placement, ResourceType};
use crate::node::Node;
use crate::transport::KnownLeader;

/// The partitions affected if one node stops now.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StopImpact {
    /// Partitions of three or more replicas that would reject `acks=all` because of `min.insync.replicas`.
    pub below_min_isr: Vec<PartitionName>,
    /// Partitions of two replicas whose other replica cannot take over yet.
    pub last_in_sync: Vec<PartitionName>,
    /// Partitions with too few replicas ever to accept writes without the node.
    pub interrupted: Vec<PartitionName>,
}

/// The impact on one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Impact {
    BelowMinIsr,
    LastInSync,
    /// The partition has two replicas, and the other one continues alone.
    Tolerated,
    /// A majority remains, but `min.insync.replicas` needs both listed replicas.
    Interrupted,
    /// Availability depends only on whether a majority remains.
    ByMajority,
}

/// The inputs for computing the impact on a partition.
struct PartitionView<'a> {
    placement: &'a Placement,
    /// Whether its tie-breaker shares a rack with a listed replica, and so does not count for `min.insync.replicas`.
    shares_rack: bool,
    min_isr: usize,
    leader: Option<&'a KnownLeader>,
}

impl PartitionView<'_> {
    fn impact_of(&self, node: i32) -> Impact {
        let Placement { listed, tie_breaker } = self.placement;
        let min_isr = self.min_isr.min(listed.len());
        match (listed.len(), self.leader) {
            (2, _) if self.shares_rack && min_isr == 2 && listed.contains(&node) => Impact::Interrupted,
            _ if tie_breaker.is_some() => Impact::ByMajority,
            (2, None) => Impact::LastInSync,
            (2, Some(leader)) => {
                // In a group of two replicas, the indispensable nodes are exactly the voters.
                let takes_over = |other: &i32| *other != node && leader.in_sync.contains(other);
                if leader.indispensable.contains(&node) && !leader.indispensable.iter().any(takes_over) {
                    Impact::LastInSync
                } else if min_isr == 1 {
                    Impact::Tolerated
                } else {
                    Impact::ByMajority
                }
            }
            (3.., Some(leader)) if min_isr > 1 && leader.in_sync.contains(&node) && leader.in_sync.len() <= min_isr => {
                Impact::BelowMinIsr
            }
            _ => Impact::ByMajority,
        }
    }
}

impl Node {
    /// The impact of stopping each node of `status`, by node id.
    pub fn stop_impacts(&self, status: &ClusterStatus) -> BTreeMap<i32, StopImpact> {
        let image = self.image();
        let mut impacts: BTreeMap<i32, StopImpact> = BTreeMap::new();
        let of_broker = self.broker_overrides(&image);
        let mut continuing = BTreeSet::new();
        for topic in image.topics() {
            let overrides = image.overrides(ResourceType::Topic, &topic.name);
            let settings = self
                .reconciler
                .settings
                .partition_settings(&topic.name, overrides, &of_broker);
            let min_isr = settings.in_sync.min_replicas;
            for (partition, index) in topic.partitions.iter().zip(0..) {
                let group = GroupId::new(topic.id, index);
                let Some(placement) = image.placement(group) else {
                    continue;
                };
                let leader = self.live_leader(group);
                let view = PartitionView {
                    placement: &placement,
                    shares_rack: image.tie_breaker_shares_rack(group),
                    min_isr,
                    leader: leader.as_ref(),
                };
                for &node in &partition.replicas {
                    let (name, of_node) = ((topic.name.clone(), index), impacts.entry(node).or_default());
                    match view.impact_of(node) {
                        Impact::BelowMinIsr => of_node.below_min_isr.push(name),
                        Impact::LastInSync => of_node.last_in_sync.push(name),
                        Impact::Interrupted => of_node.interrupted.push(name),
                        Impact::Tolerated => _ = continuing.insert((node, name)),
                        Impact::ByMajority => {}
                    }
                }
            }
        }
        for node in &status.nodes {
            let is_interrupted = |name: &&PartitionName| !continuing.contains(&(node.id, (*name).clone()));
            let interrupted = node.not_spread.iter().filter(is_interrupted).cloned();
            impacts.entry(node.id).or_default().interrupted.extend(interrupted);
        }
        impacts
    }
}

#[cfg(test)]
mod tests {
    use super::Impact::*;
    use super::*;

    /// The impact of stopping node 1.
    fn impact((replication_factor, min_isr): (i32, usize), in_sync: &[i32], indispensable: &[i32]) -> Impact {
        let leader = KnownLeader {
            node_id: in_sync[0],
            epoch: 1,
            in_sync: in_sync.into(),
            indispensable: indispensable.into(),
        };
        let view = PartitionView {
            placement: &Placement {
                listed: (1..=replication_factor).collect(),
                tie_breaker: None,
            },
            shares_rack: false,
            min_isr,
            leader: Some(&leader),
        };
        view.impact_of(1)
    }

    #[test]
    fn reports_stop_that_would_violate_min_insync_replicas() {
        assert_eq!(impact((3, 2), &[1, 2, 3], &[]), ByMajority);
        assert_eq!(impact((3, 3), &[1, 2, 3], &[]), BelowMinIsr);
        assert_eq!(impact((3, 9), &[1, 2, 3], &[]), BelowMinIsr);
        assert_eq!(impact((5, 4), &[1, 2, 3, 4, 5], &[]), ByMajority);
        assert_eq!(impact((5, 4), &[1, 2, 3, 4], &[]), BelowMinIsr);
        assert_eq!(impact((5, 4), &[2, 3, 4, 5], &[]), ByMajority, "it is not in sync");
        assert_eq!(impact((1, 2), &[1], &[1]), ByMajority);
    }

    #[test]
    fn a_tie_breaker_counts_for_min_insync_replicas_unless_it_shares_a_rack() {
        let placement = Placement {
            listed: vec![1, 2],
            tie_breaker: Some(3),
        };
        let impacts = |min_isr, shares_rack| {
            let view = PartitionView {
                placement: &placement,
                shares_rack,
                min_isr,
                leader: None,
            };
            [1, 2, 3].map(|node| view.impact_of(node))
        };
        assert_eq!(impacts(1, true), [ByMajority; 3]);
        assert_eq!(impacts(2, false), [ByMajority; 3]);
        assert_eq!(impacts(2, true), [Interrupted, Interrupted, ByMajority]);
    }

    #[test]
    fn one_of_two_replicas_may_stop_if_the_other_votes_and_is_in_sync() {
        assert_eq!(impact((2, 1), &[1, 2], &[1, 2]), Tolerated);
        assert_eq!(impact((2, 1), &[2], &[2]), Tolerated, "it is a learner");
        assert_eq!(impact((2, 1), &[1], &[1, 2]), LastInSync);
        assert_eq!(
            impact((2, 1), &[1, 2], &[1]),
            LastInSync,
            "the other is not promoted yet"
        );
        assert_eq!(impact((2, 2), &[1, 2], &[1, 2]), ByMajority);
    }
}
