//! Divides a query's partitions among the nodes that have replicas of them, and again after a failure.
//!
//! Invariant: each partition contributes exactly once, or the query fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use model::{Error, Result};
use uuid::Uuid;

use super::Tables;
use super::routing::{is_assigned, no_replica_message, partition_of, replicas};
use crate::table::leader_of;

/// Some partitions of one topic. As text: the topic id, a colon, and the partitions with commas between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSet {
    pub(crate) topic_id: Uuid,
    /// Sorted, and not empty.
    partitions: Vec<i32>,
}

/// Which of a partition's replicas is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preference {
    /// Prefer the replicas on the given node, and read the other partitions from as few nodes as possible. For short
    /// queries.
    Node(i32),
    /// Partitions are spread evenly over the nodes. For scans.
    Even,
    Leader,
}

/// The partitions that a query still has to read, and the replicas on which it has failed.
#[derive(Debug)]
pub struct Cover {
    topic_id: Uuid,
    preference: Preference,
    missing: BTreeSet<i32>,
    /// The number of failures by node and partition. `None` excludes the replica.
    failures: BTreeMap<(i32, i32), Option<usize>>,
}

impl PartitionSet {
    /// The partitions, sorted.
    pub fn partitions(&self) -> &[i32] {
        &self.partitions
    }

    pub fn contains(&self, partition: i32) -> bool {
        self.partitions.binary_search(&partition).is_ok()
    }
}

impl fmt::Display for PartitionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partitions: Vec<_> = self.partitions.iter().map(i32::to_string).collect();
        write!(f, "{}:{}", self.topic_id.simple(), partitions.join(","))
    }
}

impl FromStr for PartitionSet {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let (topic_id, partitions) = text.split_once(':')?;
            let partitions = partitions.split(',').map(|it| it.parse().ok().filter(|it| *it >= 0));
            Some(PartitionSet {
                topic_id: topic_id.parse().ok()?,
                partitions: partitions.collect::<Option<BTreeSet<i32>>>()?.into_iter().collect(),
            })
        };
        parse().ok_or_else(|| Error::invalid("invalid set of partitions"))
    }
}

impl Cover {
    fn new(topic_id: Uuid, partitions: impl Iterator<Item = i32>, preference: Preference) -> Self {
        Cover {
            topic_id,
            preference,
            missing: partitions.collect(),
            failures: BTreeMap::new(),
        }
    }

    /// Restricts the query to one partition: the highest unread one that is not above `partition`.
    pub fn only(mut self, partition: i32) -> Self {
        self.missing = BTreeSet::from_iter(self.missing.range(..=partition).next_back().copied());
        self
    }

    /// Whether every partition has been read.
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Records that these partitions have been read.
    pub fn succeeded(&mut self, set: &PartitionSet) {
        for partition in &set.partitions {
            assert!(self.missing.remove(partition), "partition {partition} was read twice");
        }
    }

    /// Records that a node failed to read these partitions, so that other replicas are preferred from now on. If
    /// `may_recover` is false, the node is not asked for these partitions again.
    pub fn failed(&mut self, node: i32, set: &PartitionSet, may_recover: bool) {
        for partition in &set.partitions {
            let count = self.failures.entry((node, *partition)).or_insert(Some(0));
            *count = count.filter(|_| may_recover).map(|count| count + 1);
        }
    }

    /// Assigns each unread partition to one of its `candidates` (leader first). The error lists those without any.
    fn assign_unread_partitions(
        &self,
        candidates: impl Fn(i32) -> Vec<i32>,
    ) -> Result<Vec<(i32, PartitionSet)>, Vec<i32>> {
        let (mut shares, mut unavailable) = (BTreeMap::<i32, Vec<i32>>::new(), Vec::new());
        for &partition in &self.missing {
            let ranked = candidates(partition).into_iter().filter_map(|node| {
                let failures = self.failures.get(&(node, partition)).copied().unwrap_or(Some(0))?;
                let share = shares.get(&node).map_or(0, Vec::len);
                let cost = match self.preference {
                    Preference::Node(preferred) if node == preferred => 0,
                    Preference::Node(_) => 1 + usize::from(share == 0),
                    Preference::Even => share,
                    Preference::Leader => 0,
                };
                Some(((failures, cost), node))
            });
            match ranked.min_by_key(|(rank, _)| *rank) {
                Some((_, node)) => shares.entry(node).or_default().push(partition),
                None => unavailable.push(partition),
            }
        }
        let topic_id = self.topic_id;
        let shares = shares
            .into_iter()
            .map(|(node, partitions)| (node, PartitionSet { topic_id, partitions }));
        match unavailable.is_empty() {
            true => Ok(shares.collect()),
            false => Err(unavailable),
        }
    }
}

impl Tables {
    /// Whether a query of this table has to be gathered, because no node has working replicas of all its partitions.
    pub fn is_scattered(&self, topic: &str) -> bool {
        let image = self.node.image();
        let known = image
            .topic(topic)
            .filter(|it| it.partitions.len() > 1 && self.is_clustered());
        known.is_some_and(|known| {
            let can_read = self.readable_replica_filter(known);
            let has_all = |node: i32| (0..known.partitions.len() as i32).all(|partition| can_read(node, partition));
            !has_all(self.node.meta().node_id) && !replicas(known, 0).iter().copied().any(has_all)
        })
    }

    /// Starts a query of all partitions of a table, or of one key's partition. `None` if the topic does not exist.
    pub fn cover(&self, topic: &str, key: Option<&[u8]>, preference: Preference) -> Option<Cover> {
        let image = self.node.image();
        let known = image.topic(topic)?;
        let cover = Cover::new(known.id, 0..known.partitions.len() as i32, preference);
        Some(match key.and_then(|key| partition_of(&image, known, key).ok()) {
            Some(partition) => cover.only(partition),
            None => cover,
        })
    }

    /// The nodes to ask next, each with its partitions; or why some partitions cannot be read now.
    pub fn assign(&self, cover: &mut Cover) -> Result<Vec<(i32, PartitionSet)>, String> {
        let image = self.node.image();
        let known = image.topic_by_id(cover.topic_id).ok_or("the table was just deleted")?;
        let (own, can_read) = (self.node.meta().node_id, self.readable_replica_filter(known));
        let shares = cover.assign_unread_partitions(|partition| {
            let mut nodes = replicas(known, partition).to_vec();
            let leader = leader_of(&self.node, known, partition);
            // During a reassignment, the leader may be a replica that the local metadata still lists as being added.
            nodes.retain(|node| {
                can_read(*node, partition)
                    || (Some(*node) == leader && self.working_replica_filter(known)(*node, partition))
            });
            nodes.sort_by_key(|node| Some(*node) != leader);
            if nodes.is_empty() && is_assigned(known, own, partition) {
                // The local replica is about to open, or can report why it failed.
                nodes.push(own);
            }
            nodes
        });
        shares.map_err(|partitions| no_replica_message(&known.name, &partitions))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Three of six nodes.
    fn replicas(partition: i32) -> Vec<i32> {
        (0..3).map(|index| (partition + index) % 6).collect()
    }

    /// Runs a query while nodes are down or fail. Returns whether it read each partition once, or failed for a reason.
    fn reads_each_partition_once(seed: u64) -> bool {
        let mut random = StdRng::seed_from_u64(seed);
        let preference = [Preference::Node(0), Preference::Even, Preference::Leader][random.random_range(0..3)];
        let (mut cover, mut read) = (Cover::new(Uuid::nil(), 0..24, preference), Vec::new());
        let (down, broken): (Vec<i32>, Vec<i32>) = (0..6)
            .filter(|_| random.random_bool(0.4))
            .partition(|node| node % 2 == 0);
        while !cover.is_complete() {
            match cover.assign_unread_partitions(|partition| {
                replicas(partition)
                    .into_iter()
                    .filter(|it| !down.contains(it))
                    .collect()
            }) {
                Err(lost) => {
                    let is_lost = |node: &i32| down.contains(node) || broken.contains(node);
                    return lost.iter().all(|partition| replicas(*partition).iter().all(is_lost));
                }
                Ok(shares) => {
                    for (node, set) in shares {
                        if broken.contains(&node) || random.random_bool(0.1) {
                            cover.failed(node, &set, !broken.contains(&node));
                        } else {
                            cover.succeeded(&set);
                            read.extend(set.partitions);
                        }
                    }
                }
            }
        }
        read.sort_unstable();
        read.into_iter().eq(0..24)
    }

    #[test]
    fn each_partition_is_read_once_or_the_query_fails() {
        assert_eq!((0..2_000).find(|seed| !reads_each_partition_once(*seed)), None);
    }

    #[test]
    fn scans_are_spread_and_short_queries_ask_few_nodes() {
        let shares = |preference| {
            let shares = Cover::new(Uuid::nil(), 0..24, preference)
                .assign_unread_partitions(replicas)
                .unwrap();
            Vec::from_iter(shares.into_iter().map(|(node, set)| (node, set.partitions.len())))
        };
        assert_eq!(shares(Preference::Even), Vec::from_iter((0..6).map(|node| (node, 4))));
        let near = shares(Preference::Node(2));
        assert!(near.contains(&(2, 12)) && near.len() <= 4, "{near:?}");
    }

    #[test]
    fn partition_set_round_trips_through_text() {
        let text = "00000000000000000000000000000007:1,4";
        assert_eq!(text.parse::<PartitionSet>().unwrap().to_string(), text);
        for invalid in [
            "",
            "7:1",
            "00000000000000000000000000000007:",
            "00000000000000000000000000000007:-1",
        ] {
            assert!(invalid.parse::<PartitionSet>().is_err(), "{invalid}");
        }
    }
}
