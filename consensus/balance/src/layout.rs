//! The search's working assignment, its totals, and the move operation.
//!
//! Brokers, racks and partitions are indexes here. An *item* is the unit that one step moves: a preferred leadership or a
//! replica. It is identified by the index of its partition.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::{BrokerState, Cluster, Load};

/// Partition sizes are capped at this value, so that no sum overflows.
const MAX_PARTITION_BYTES: u64 = 1 << 44;

/// What a step moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Replica,
    Leader,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) id: i32,
    pub(crate) rack: usize,
    pub(crate) state: BrokerState,
    pub(crate) free_bytes: i64,
    pub(crate) bytes: i64,
}

#[derive(Debug)]
pub(crate) struct PartitionLayout {
    pub(crate) topic: usize,
    pub(crate) index: usize,
    pub(crate) replicas: Vec<usize>,
    pub(crate) original: Vec<usize>,
    /// The number of leading entries in `replicas` that may be the preferred leader.
    pub(crate) electable: usize,
    pub(crate) bytes: i64,
    pub(crate) pinned: bool,
}

#[derive(Debug)]
pub(crate) struct TopicLayout {
    pub(crate) parts: Range<usize>,
}

/// Replica or leader counts.
#[derive(Debug, Default)]
pub(crate) struct RoleCounts {
    /// Indexed by broker.
    pub(crate) total: Vec<i64>,
    /// By topic and broker. Empty for a topic that is a single item.
    pub(crate) by_topic: Vec<Vec<i32>>,
    /// Each broker's movable items, shuffled so that any contiguous run is a fair sample.
    pub(crate) items: Vec<Vec<usize>>,
}

#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) brokers: Vec<Host>,
    pub(crate) active: Vec<usize>,
    pub(crate) topics: Vec<TopicLayout>,
    pub(crate) parts: Vec<PartitionLayout>,
    pub(crate) byte_tolerance: i64,
    /// The number of steps so far.
    pub(crate) steps: u64,
    tallies: [RoleCounts; 2],
}

impl Layout {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let mut brokers = hosts(cluster);
        let indexes: BTreeMap<i32, usize> = brokers.iter().map(|host| host.id).zip(0..).collect();
        let (mut topics, mut parts) = (Vec::new(), Vec::new());
        for topic in &cluster.topics {
            let first = parts.len();
            for (index, partition) in topic.partitions.iter().enumerate() {
                let replicas: Vec<usize> = partition.replicas.iter().map(|id| indexes[id]).collect();
                let bytes = partition.bytes.min(MAX_PARTITION_BYTES) as i64;
                replicas.iter().for_each(|broker| brokers[*broker].bytes += bytes);
                parts.push(PartitionLayout {
                    topic: topics.len(),
                    index,
                    original: replicas.clone(),
                    electable: replicas.len() - usize::from(partition.has_tie_breaker && replicas.len() > 1),
                    replicas,
                    bytes,
                    pinned: partition.pinned,
                });
            }
            topics.push(TopicLayout {
                parts: first..parts.len(),
            });
        }
        let is_active = |broker: &usize| brokers[*broker].state == BrokerState::Active;
        let mut layout = Layout {
            active: (0..brokers.len()).filter(is_active).collect(),
            brokers,
            topics,
            parts,
            byte_tolerance: cluster.byte_tolerance.min(MAX_PARTITION_BYTES) as i64,
            steps: 0,
            tallies: Default::default(),
        };
        layout.recount(Role::Replica);
        layout
    }

    /// Rebuilds the counts of `role`. Replica moves do not update the leader counts, so count the leaders after the
    /// last replica move.
    pub(crate) fn recount(&mut self, role: Role) {
        let count = self.brokers.len();
        let counts = |topic: &TopicLayout| match topic.parts.len() > 1 {
            true => vec![0; count],
            false => Vec::new(),
        };
        let mut tally = RoleCounts {
            total: vec![0; count],
            by_topic: self.topics.iter().map(counts).collect(),
            items: vec![Vec::new(); count],
        };
        for (index, part) in self.parts.iter().enumerate() {
            for &broker in part.brokers_with_role(role) {
                tally.total[broker] += 1;
                if let Some(count) = tally.by_topic[part.topic].get_mut(broker) {
                    *count += 1;
                }
                if !part.pinned {
                    tally.items[broker].push(index);
                }
            }
        }
        for items in &mut tally.items {
            items.sort_unstable_by_key(|item| splitmix64(*item as u64));
        }
        self.tallies[role as usize] = tally;
    }

    pub(crate) fn role_counts(&self, role: Role) -> &RoleCounts {
        &self.tallies[role as usize]
    }

    pub(crate) fn is_active(&self, broker: usize) -> bool {
        self.brokers[broker].state == BrokerState::Active
    }

    pub(crate) fn is_leaving(&self, broker: usize) -> bool {
        self.brokers[broker].state == BrokerState::Leaving
    }

    /// Whether the topic is balanced individually: it has at least one partition per active broker.
    pub(crate) fn is_large_topic(&self, role: Role, topic: usize) -> bool {
        !self.role_counts(role).by_topic[topic].is_empty() && self.topics[topic].parts.len() >= self.active.len()
    }

    /// How many more items `from` has than `to`.
    pub(crate) fn count_difference(&self, role: Role, from: usize, to: usize) -> i64 {
        self.role_counts(role).total[from] - self.role_counts(role).total[to]
    }

    /// Like [`Self::count_difference`], but counts only the item's topic.
    pub(crate) fn topic_count_difference(&self, role: Role, item: usize, from: usize, to: usize) -> i64 {
        match &self.role_counts(role).by_topic[self.parts[item].topic][..] {
            [] => 1,
            counts => i64::from(counts[from] - counts[to]),
        }
    }

    /// Whether a step leaves the spread of every large topic at least as even.
    pub(crate) fn keeps_topic_balance(&self, role: Role, item: usize, from: usize, to: usize) -> bool {
        self.topic_count_difference(role, item, from, to) >= 1 || !self.is_large_topic(role, self.parts[item].topic)
    }

    /// By how much a step lengthens the plan: −1 if it undoes a move, 0 if it redirects one, otherwise 1.
    pub(crate) fn move_cost(&self, role: Role, item: usize, from: usize, to: usize) -> i64 {
        let original = &self.parts[item].original;
        let is_new = |broker| match role {
            Role::Replica => !original.contains(&broker),
            Role::Leader => original[0] != broker,
        };
        i64::from(is_new(to)) - i64::from(is_new(from))
    }

    /// How many of these brokers are in a rack.
    pub(crate) fn count_in_rack(&self, brokers: &[usize], rack: usize) -> usize {
        brokers.iter().filter(|it| self.brokers[**it].rack == rack).count()
    }

    /// Whether an item is on `from`, and may move to the active broker `to` without worsening its rack distribution.
    pub(crate) fn can_move(&self, role: Role, item: usize, from: usize, to: usize) -> bool {
        let part = &self.parts[item];
        if role == Role::Leader {
            return part.replicas[0] == from && part.replicas[1..part.electable].contains(&to);
        }
        let (old, new) = (self.brokers[from].rack, self.brokers[to].rack);
        let keeps = |brokers: &[usize]| {
            !brokers.contains(&from) || self.count_in_rack(brokers, new) < self.count_in_rack(brokers, old)
        };
        // Clients do not see a tie-breaker, so the rack distribution without it must not get worse either.
        let keeps_racks = old == new || (keeps(&part.replicas) && keeps(&part.replicas[..part.electable]));
        let fits = !part.replicas.contains(&to) && part.bytes <= self.brokers[to].free_bytes.max(0);
        part.replicas.contains(&from) && keeps_racks && fits
    }

    /// Moves an item. A new replica takes the position of the old one.
    pub(crate) fn move_item(&mut self, role: Role, item: usize, from: usize, to: usize) {
        let tally = &mut self.tallies[role as usize];
        let part = &mut self.parts[item];
        assert!(!part.pinned, "a pinned partition must not move");
        let position = |broker| part.replicas.iter().position(|it| *it == broker);
        match (role, position(from), position(to)) {
            (Role::Replica, Some(old), None) => {
                part.replicas[old] = to;
                for (broker, bytes) in [(from, -part.bytes), (to, part.bytes)] {
                    self.brokers[broker].bytes += bytes;
                    self.brokers[broker].free_bytes = self.brokers[broker].free_bytes.saturating_sub(bytes);
                }
            }
            (Role::Leader, Some(0), Some(new)) => part.replicas.swap(0, new),
            _ => panic!("an impossible step from {from} to {to}: {part:?}"),
        }
        tally.total[from] -= 1;
        tally.total[to] += 1;
        if let counts @ [_, ..] = &mut tally.by_topic[part.topic][..] {
            counts[from] -= 1;
            counts[to] += 1;
        }
        let (head, tail) = tally.items[from].split_at(sample_start(&tally.items[from]));
        let find = |items: &[usize]| items.iter().position(|it| *it == item);
        let position = find(tail).map(|index| head.len() + index).or_else(|| find(head));
        tally.items[from].swap_remove(position.expect("the item is on the broker that it leaves"));
        tally.items[to].push(item);
        self.steps += 1;
    }

    pub(crate) fn loads(&self) -> Vec<Load> {
        let load = |(host, replicas): (&Host, &i64)| Load {
            broker: host.id,
            state: host.state,
            replicas: *replicas as u64,
            leaders: 0,
            bytes: host.bytes as u64,
        };
        let totals = &self.role_counts(Role::Replica).total;
        let mut loads: Vec<Load> = self.brokers.iter().zip(totals).map(load).collect();
        for leader in self.parts.iter().filter_map(|part| part.replicas.first()) {
            loads[*leader].leaders += 1;
        }
        loads
    }
}

impl PartitionLayout {
    pub(crate) fn brokers_with_role(&self, role: Role) -> &[usize] {
        match role {
            Role::Replica => &self.replicas,
            Role::Leader => &self.replicas[..self.replicas.len().min(1)],
        }
    }
}

/// All brokers, ordered by id.
fn hosts(cluster: &Cluster) -> Vec<Host> {
    let mut racks = BTreeMap::new();
    let mut host = |id, rack, state, free_bytes| {
        let next = racks.len();
        Host {
            id,
            rack: *racks.entry(rack).or_insert(next),
            state,
            free_bytes,
            bytes: 0,
        }
    };
    let mut hosts = BTreeMap::new();
    for it in &cluster.brokers {
        hosts.insert(it.id, host(it.id, it.rack.as_deref(), it.state, it.room));
    }
    let partitions = cluster.topics.iter().flat_map(|topic| &topic.partitions);
    for &id in partitions.flat_map(|partition| &partition.replicas) {
        hosts
            .entry(id)
            .or_insert_with(|| host(id, None, BrokerState::Unavailable, 0));
    }
    hosts.into_values().collect()
}

/// The start index for sampling `items`. It stays the same for a few steps, for CPU cache locality.
pub(crate) fn sample_start(items: &[usize]) -> usize {
    let rounded = items.len() / 4 * 4;
    (splitmix64(rounded as u64) % rounded.max(1) as u64) as usize
}

/// The SplitMix64 finalizer.
fn splitmix64(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
