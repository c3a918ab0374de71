//! Chooses the [tie-breakers](Image::tie_breaker) of partitions with two listed replicas.
//!
//! A tie-breaker goes to a running broker, in a third rack if there is one. Among those, a broker that already has the data comes
//! first. It is never placed on a cordoned broker, and never below level 2 of `weir.version`.

use std::collections::{BTreeMap, BTreeSet};

use storage::journal::GroupId;
use uuid::Uuid;

use super::assignment::{Site, sites};
use super::{move_replicas, start_of};
use crate::Decision;
use crate::features::has_level_2;
use crate::image::{Image, Marking, Partition, Topic};
use crate::rebalance::Job;
use crate::record::Record;

/// The most partitions that one pass of [`maintain_tie_breakers`] changes.
const MAX_MOVES: usize = 500;

/// Places the tie-breakers of one operation, and spreads them evenly.
pub struct TieBreakerPlacer<'i> {
    image: &'i Image,
    is_enabled: bool,
    /// Neighbours are in different racks as far as possible.
    sites: Vec<Site<'i>>,
    excluded: Option<i32>,
    /// How many this operation has given to each broker.
    placed: BTreeMap<i32, usize>,
}

/// A partition that needs a tie-breaker.
struct Wanted<'a> {
    topic_id: Uuid,
    listed: [i32; 2],
    /// The partition, unless it is being created.
    existing: Option<&'a Partition>,
    /// Its present tie-breaker, if that may stay.
    current: Option<i32>,
}

impl<'i> TieBreakerPlacer<'i> {
    /// `is_enabled` is `weir.tie.breakers.enable`. Without it no tie-breaker is placed, and a reassignment removes an existing one.
    pub fn new(image: &'i Image, is_enabled: bool) -> Self {
        TieBreakerPlacer {
            image,
            is_enabled: is_enabled && has_level_2(image),
            sites: sites(image),
            excluded: None,
            placed: BTreeMap::new(),
        }
    }

    /// Keeps tie-breakers off this broker, even if partitions have to do without.
    pub fn excluding(self, excluded: Option<i32>) -> Self {
        TieBreakerPlacer { excluded, ..self }
    }

    /// The records that create these partitions of a topic, from index `first` on. Those with two replicas get a tie-breaker.
    pub fn create(&mut self, topic_id: Uuid, first: i32, partitions: &[Partition]) -> Vec<Record> {
        let (mut records, mut markings) = (Vec::new(), Vec::new());
        for (partition, index) in partitions.iter().zip(first..) {
            let mut record = partition.record(topic_id, index);
            let tie_breaker = record.replicas[..].try_into().ok().and_then(|listed| {
                self.choose(&Wanted {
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
                markings.push(Marking { tie_breaker, origin }.record(GroupId::new(topic_id, index)));
            }
            records.push(Record::Partition(record));
        }
        records.extend(markings);
        records
    }

    /// The records that give a partition these listed replicas, and a tie-breaker if they are two. Naming the replicas that it has,
    /// in any order, copies no data: its tie-breaker stays where it is, and a missing one is not added.
    pub fn reassign(&mut self, group: GroupId, listed: &[i32]) -> Vec<Record> {
        let Some(before) = self.image.placement(group) else {
            return Vec::new();
        };
        let is_reorder = listed.len() == before.listed.len() && listed.iter().all(|node| before.listed.contains(node));
        let stays = |node| self.is_enabled && Some(node) != self.excluded;
        match is_reorder && before.tie_breaker.is_none_or(stays) {
            true => self.move_to(group, listed, before.tie_breaker),
            false => self.place(group, listed),
        }
    }

    /// The records that give a partition these listed replicas and, if they are two, the best tie-breaker that there is now.
    pub fn place(&mut self, group: GroupId, listed: &[i32]) -> Vec<Record> {
        let image = self.image;
        let may_stay = |node: &i32| !listed.contains(node) && Some(*node) != self.excluded;
        let current = image.tie_breaker(group).filter(may_stay);
        let tie_breaker = image.topic_by_id(group.topic_id).and_then(|topic| {
            self.choose(&Wanted {
                topic_id: topic.id,
                listed: listed.try_into().ok()?,
                existing: Some(topic.partition(group.partition)?),
                current,
            })
        });
        self.move_to(group, listed, tie_breaker)
    }

    fn move_to(&self, group: GroupId, listed: &[i32], tie_breaker: Option<i32>) -> Vec<Record> {
        let target: Vec<i32> = listed.iter().copied().chain(tie_breaker).collect();
        move_replicas(self.image, group, &target, tie_breaker)
    }

    fn choose(&mut self, wanted: &Wanted<'_>) -> Option<i32> {
        if !self.is_enabled {
            return None;
        }
        let racks = wanted
            .listed
            .map(|id| self.image.broker(id).and_then(|it| it.rack.as_deref()));
        let rank = |site: &Site<'_>| {
            let has_data = wanted.existing.is_some_and(|it| it.replicas.contains(&site.id));
            (
                !site.is_running,
                racks.iter().filter(|rack| **rack == site.rack).count(),
                wanted.current != Some(site.id),
                !has_data,
            )
        };
        let mut candidates = self.candidates(wanted);
        let best = candidates.iter().map(|site| rank(site)).min();
        candidates.retain(|site| Some(rank(site)) == best);
        // The same shift for all partitions of a topic keeps them even, and spreads topics that have the same replicas. Its
        // leaders' order uses the low bits.
        let shift = (start_of(wanted.topic_id) >> 16) % candidates.len().max(1);
        candidates.rotate_left(shift);
        let chosen = candidates.into_iter().min_by_key(|site| self.placed.get(&site.id));
        let chosen = match chosen {
            Some(site) if site.is_running => site.id,
            _ => wanted.current.or(chosen.map(|site| site.id))?,
        };
        *self.placed.entry(chosen).or_default() += 1;
        Some(chosen)
    }

    /// The brokers that can take it, starting after the second replica.
    fn candidates(&self, wanted: &Wanted<'_>) -> Vec<&Site<'i>> {
        // A reassignment waits for every new voter, so a broker that is down must be a voter already.
        let votes = |id: i32| {
            let is_voter = |it: &Partition| it.target().any(|node| node == id) && !it.adding_replicas.contains(&id);
            wanted.existing.is_none_or(is_voter)
        };
        let is_eligible = |site: &&Site<'_>| {
            let is_free = !wanted.listed.contains(&site.id) && Some(site.id) != self.excluded;
            is_free && !site.is_cordoned && (site.is_running || votes(site.id))
        };
        let second = self.sites.iter().position(|site| site.id == wanted.listed[1]);
        let (before, after) = self.sites.split_at(second.unwrap_or(0));
        after.iter().chain(before).filter(is_eligible).collect()
    }

    fn is_running(&self, node: i32) -> bool {
        self.sites.iter().any(|site| site.id == node && site.is_running)
    }
}

/// The controller's periodic work on tie-breakers, which Kafka's tools cannot see and so cannot move:
///
/// - Partitions of the `internal` topics that have two replicas get one.
/// - They leave a cordoned broker after its last listed replica has, so that it can be removed. While a rebalance runs, that moves
///   them, with its throttle.
/// - One whose broker fails before it has caught up is placed again, since it blocks its partition's reassignment.
pub fn maintain_tie_breakers(image: &Image, internal: &[&str]) -> Decision<()> {
    let mut placer = TieBreakerPlacer::new(image, true);
    if !placer.is_enabled {
        return Decision::without_records(());
    }
    let internal = internal.iter().filter_map(|name| image.topic(name));
    let missing = internal
        .flat_map(|topic| groups_of(topic))
        .filter(|(_, partition)| partition.target().count() == 2);
    let groups: Vec<GroupId> = missing.map(|(group, _)| group).chain(misplaced(&placer)).collect();
    let moves = groups.into_iter().filter_map(|group| {
        let records = placer.place(group, &image.placement(group)?.listed);
        (!records.is_empty()).then_some(records)
    });
    moves.take(MAX_MOVES).flatten().collect()
}

/// The partitions whose tie-breakers are to move.
fn misplaced(placer: &TieBreakerPlacer<'_>) -> Vec<GroupId> {
    let image = placer.image;
    let is_well = |site: &Site<'_>| site.is_running && !site.is_cordoned;
    if !image.has_any_tie_breakers() || placer.sites.iter().all(is_well) {
        return Vec::new();
    }
    let all = || image.topics().flat_map(|topic| groups_of(topic));
    let is_rebalancing = Job::running(image).is_some();
    let cordoned = placer.sites.iter().filter(|site| site.is_cordoned && !is_rebalancing);
    let mut emptied: BTreeSet<i32> = cordoned.map(|site| site.id).collect();
    if !emptied.is_empty() {
        for (group, partition) in all() {
            for node in image.listed_replicas(group, partition).iter() {
                emptied.remove(node);
            }
        }
    }
    let is_misplaced = |(group, partition): &(GroupId, &Partition)| {
        image.tie_breaker(*group).is_some_and(|node| {
            let origin = image.origin(*group, partition);
            let is_new = origin.is_some_and(|origin| origin.nodes().all(|it| it != node));
            emptied.contains(&node) || (is_new && !placer.is_running(node))
        })
    };
    all().filter(is_misplaced).map(|(group, _)| group).collect()
}

fn groups_of(topic: &Topic) -> impl Iterator<Item = (GroupId, &Partition)> {
    (0..).map(|index| GroupId::new(topic.id, index)).zip(&topic.partitions)
}

#[cfg(test)]
mod tests;
