//! Chooses the [tie-breakers](Image::tie_breaker) of partitions with two listed replicas.
//!
//! A tie-breaker goes to a running broker, in a third rack if there is one. Among those, a broker that already has the data comes
//! first. It is never placed on a cordoned broker.

use std::collections::{BTreeMap, BTreeSet};

use storage::journal::GroupId;
use uuid::Uuid;

use super::assignment::{Host, hosts_by_rack};
use super::{move_replicas, start_of};
use crate::Decision;
use crate::image::{Image, Partition, TieBreakerEntry};
use crate::rebalance::Job;
use crate::record::Record;

/// The maximum partitions changed per call of [`maintain_tie_breakers`].
const MAX_MOVES: usize = 500;

/// Places the tie-breakers of one operation, and spreads them evenly.
pub struct TieBreakerPlacer<'i> {
    image: &'i Image,
    is_enabled: bool,
    /// The brokers, interleaved by rack.
    hosts: Vec<Host<'i>>,
    excluded: Option<i32>,
    /// The number of tie-breakers that this operation has placed on each broker.
    placed: BTreeMap<i32, usize>,
}

/// A partition that needs a tie-breaker.
struct PlacementRequest<'a> {
    topic_id: Uuid,
    listed: [i32; 2],
    /// The partition, unless it is being created.
    existing: Option<&'a Partition>,
    /// The current tie-breaker, if it may stay.
    current: Option<i32>,
}

impl<'i> TieBreakerPlacer<'i> {
    /// `is_enabled` is `weir.tie.breakers.enable`. Without it no tie-breaker is placed, and a reassignment removes an existing one.
    pub fn new(image: &'i Image, is_enabled: bool) -> Self {
        TieBreakerPlacer {
            image,
            is_enabled,
            hosts: hosts_by_rack(image),
            excluded: None,
            placed: BTreeMap::new(),
        }
    }

    /// Keeps tie-breakers off this broker, even if that leaves partitions without one.
    pub fn excluding(self, excluded: Option<i32>) -> Self {
        TieBreakerPlacer { excluded, ..self }
    }

    /// The records that create these partitions of a topic, from index `first` on. Those with two replicas get a tie-breaker.
    pub fn create(&mut self, topic_id: Uuid, first: i32, partitions: &[Partition]) -> Vec<Record> {
        let (mut records, mut markings) = (Vec::new(), Vec::new());
        for (partition, index) in partitions.iter().zip(first..) {
            let mut record = partition.record(topic_id, index);
            let tie_breaker = record.replicas[..].try_into().ok().and_then(|listed| {
                self.choose(&PlacementRequest {
                    topic_id,
                    listed,
                    existing: None,
                    current: None,
                })
            });
            if let Some(node) = tie_breaker {
                record.replicas.push(node);
                record.isr.extend(self.is_running(node).then_some(node));
                let origin = None;
                markings.push(TieBreakerEntry { tie_breaker, origin }.record(GroupId::new(topic_id, index)));
            }
            records.push(Record::Partition(record));
        }
        records.extend(markings);
        records
    }

    /// The records that reassign a partition to the `listed` replicas, plus a tie-breaker if there are two. Reordering
    /// the current replicas copies no data: the tie-breaker stays, and a missing one is not added.
    pub fn reassign(&mut self, group: GroupId, listed: &[i32]) -> Vec<Record> {
        let Some(before) = self.image.placement(group) else {
            return Vec::new();
        };
        let is_reorder = listed.len() == before.listed.len() && listed.iter().all(|node| before.listed.contains(node));
        let stays = |node| self.is_enabled && Some(node) != self.excluded;
        match is_reorder && before.tie_breaker.is_none_or(stays) {
            true => self.reassignment_records(group, listed, before.tie_breaker),
            false => self.place(group, listed),
        }
    }

    /// The records that reassign a partition to the `listed` replicas, plus the best available tie-breaker if there are
    /// two.
    pub fn place(&mut self, group: GroupId, listed: &[i32]) -> Vec<Record> {
        let image = self.image;
        let may_stay = |node: &i32| !listed.contains(node) && Some(*node) != self.excluded;
        let current = image.tie_breaker(group).filter(may_stay);
        let tie_breaker = image.topic_by_id(group.topic_id).and_then(|topic| {
            self.choose(&PlacementRequest {
                topic_id: topic.id,
                listed: listed.try_into().ok()?,
                existing: Some(topic.partition(group.partition)?),
                current,
            })
        });
        self.reassignment_records(group, listed, tie_breaker)
    }

    fn reassignment_records(&self, group: GroupId, listed: &[i32], tie_breaker: Option<i32>) -> Vec<Record> {
        let target: Vec<i32> = listed.iter().copied().chain(tie_breaker).collect();
        move_replicas(self.image, group, &target, tie_breaker)
    }

    fn choose(&mut self, request: &PlacementRequest<'_>) -> Option<i32> {
        if !self.is_enabled {
            return None;
        }
        let racks = request
            .listed
            .map(|id| self.image.broker(id).and_then(|it| it.rack.as_deref()));
        let rank = |host: &Host<'_>| {
            let has_data = request.existing.is_some_and(|it| it.replicas.contains(&host.id));
            (
                !host.is_running,
                racks.iter().filter(|rack| **rack == host.rack).count(),
                request.current != Some(host.id),
                !has_data,
            )
        };
        let mut candidates = self.candidates(request);
        let best = candidates.iter().map(|host| rank(host)).min();
        candidates.retain(|host| Some(rank(host)) == best);
        // Rotate the candidates by the same amount for all partitions of a topic. Its tie-breakers stay evenly spread,
        // and topics with the same replicas start at different brokers. Leader placement already uses the low bits of
        // `start_of`.
        let shift = (start_of(request.topic_id) >> 16) % candidates.len().max(1);
        candidates.rotate_left(shift);
        let chosen = candidates.into_iter().min_by_key(|host| self.placed.get(&host.id));
        let chosen = match chosen {
            Some(host) if host.is_running => host.id,
            _ => request.current.or(chosen.map(|host| host.id))?,
        };
        *self.placed.entry(chosen).or_default() += 1;
        Some(chosen)
    }

    /// The brokers eligible as tie-breaker, starting after the second replica.
    fn candidates(&self, request: &PlacementRequest<'_>) -> Vec<&Host<'i>> {
        // A reassignment waits for every new voter, so a broker that is down is eligible only if it is already a voter.
        let votes = |id: i32| {
            let is_voter = |it: &Partition| it.target().any(|node| node == id) && !it.adding_replicas.contains(&id);
            request.existing.is_none_or(is_voter)
        };
        let is_eligible = |host: &&Host<'_>| {
            let is_free = !request.listed.contains(&host.id) && Some(host.id) != self.excluded;
            is_free && !host.is_cordoned && (host.is_running || votes(host.id))
        };
        let second = self.hosts.iter().position(|host| host.id == request.listed[1]);
        let (before, after) = self.hosts.split_at(second.unwrap_or(0));
        after.iter().chain(before).filter(is_eligible).collect()
    }

    fn is_running(&self, node: i32) -> bool {
        self.hosts.iter().any(|host| host.id == node && host.is_running)
    }
}

/// The controller's periodic work on tie-breakers, which Kafka's tools cannot see and so cannot move:
///
/// - Partitions of the `internal` topics with two replicas get a tie-breaker.
/// - Tie-breakers leave a cordoned broker after its last listed replica, so that it can be removed. A running rebalance
///   moves them itself, with its throttle.
/// - A new tie-breaker whose broker fails before catching up is placed again, because it blocks the reassignment.
pub fn maintain_tie_breakers(image: &Image, internal: &[&str]) -> Decision<()> {
    let mut placer = TieBreakerPlacer::new(image, true);
    if !placer.is_enabled {
        return Decision::without_records(());
    }
    let internal = internal.iter().filter_map(|name| image.topic(name));
    let missing = internal
        .flat_map(|topic| topic.groups())
        .filter(|(_, partition)| partition.target().count() == 2);
    let groups: Vec<GroupId> = missing
        .map(|(group, _)| group)
        .chain(misplaced_tie_breakers(&placer))
        .collect();
    let moves = groups.into_iter().filter_map(|group| {
        let records = placer.place(group, &image.placement(group)?.listed);
        (!records.is_empty()).then_some(records)
    });
    moves.take(MAX_MOVES).flatten().collect()
}

/// The partitions whose tie-breakers must move.
fn misplaced_tie_breakers(placer: &TieBreakerPlacer<'_>) -> Vec<GroupId> {
    let image = placer.image;
    let is_usable = |host: &Host<'_>| host.is_running && !host.is_cordoned;
    if !image.has_any_tie_breakers() || placer.hosts.iter().all(is_usable) {
        return Vec::new();
    }
    let is_rebalancing = Job::running(image).is_some();
    let cordoned = placer.hosts.iter().filter(|host| host.is_cordoned && !is_rebalancing);
    let mut emptied: BTreeSet<i32> = cordoned.map(|host| host.id).collect();
    if !emptied.is_empty() {
        for (group, partition) in image.groups() {
            for node in image.listed_replicas(group, partition).iter() {
                emptied.remove(node);
            }
        }
    }
    let is_misplaced = |(group, partition): &(GroupId, &Partition)| {
        image.tie_breaker(*group).is_some_and(|node| {
            let origin = image.original_placement(*group, partition);
            let is_new = origin.is_some_and(|origin| origin.nodes().all(|it| it != node));
            emptied.contains(&node) || (is_new && !placer.is_running(node))
        })
    };
    image.groups().filter(is_misplaced).map(|(group, _)| group).collect()
}

#[cfg(test)]
mod tests;
