//! The steps of a plan that have not started, and the limits on starting them.

use std::collections::BTreeMap;

use storage::journal::GroupId;

use super::MIN_SNAPSHOT_TRANSFER_BYTES;
use super::brokers::Brokers;
use super::disks::Disks;
use super::moves::{Move, Progress, Replicas};
use super::planning::PlannedMove;
use super::{Amount, Facts, Job};
use crate::image::Image;
use crate::record::Record;

/// The maximum number of moves or leadership transfers started per pass.
pub(super) const MAX_MOVES_PER_PASS: usize = 50;

#[derive(Debug, Default)]
pub(super) struct Queue {
    steps: Vec<PlannedMove>,
    /// The moves that were dropped because their partition had changed since the plan.
    pub(super) dropped: u64,
    /// When each broker may take part in its next move. Small logs are sent as Raft entries, which brokers do not throttle, so
    /// their moves are spaced out instead.
    next_start_ms: BTreeMap<i32, u64>,
    /// The throttle, in bytes per second, from which `next_start_ms` was computed.
    rate: u64,
}

/// The inputs and outputs of one executor pass.
pub(super) struct ExecutorPass<'a> {
    pub(super) image: &'a Image,
    pub(super) facts: &'a Facts<'a>,
    pub(super) brokers: &'a Brokers,
    pub(super) records: Vec<Record>,
    /// Leadership transfers, as (partition, new leader).
    pub(super) transfers: Vec<(GroupId, i32)>,
    /// The moves that remain in the controller state.
    pub(super) moving: Vec<(GroupId, Move, Progress)>,
}

impl Queue {
    pub(super) fn replace(&mut self, steps: Vec<PlannedMove>) {
        (self.steps, self.dropped) = (steps, 0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) fn partitions(&self) -> u64 {
        self.steps.len() as u64
    }

    pub(super) fn amount_to_copy(&self) -> Amount {
        let moves = self.steps.iter();
        moves.fold(Amount::default(), |sum, it| sum.plus(it.change.amount_to_copy()))
    }

    pub(super) fn is_throttled(&self, now_ms: u64) -> bool {
        self.next_start_ms.values().any(|ms| now_ms < *ms)
    }

    /// Starts the steps that can start now. Returns whether there were any.
    pub(super) fn start_ready_moves(&mut self, pass: &mut ExecutorPass<'_>, job: &Job, disks: &mut Disks) -> bool {
        let (settings, now_ms) = (pass.facts.settings, pass.facts.now_ms);
        let rate = job.bytes_per_second.unwrap_or(settings.bytes_per_second).max(1);
        if std::mem::replace(&mut self.rate, rate) < rate {
            self.next_start_ms.clear();
        }
        let mut busy: BTreeMap<i32, usize> = BTreeMap::new();
        // A move that waits for a broker to return does not count towards any broker's limit.
        let is_active = |(_, change, progress): &&(GroupId, Move, Progress)| {
            *progress == Progress::Copying && !change.added_replicas().any(|id| pass.brokers.down.contains(&id))
        };
        for (group, change, _) in pass.moving.iter().filter(is_active) {
            for id in participating_brokers(pass.facts, *group, change) {
                *busy.entry(id).or_default() += 1;
            }
        }
        let mut started = 0;
        self.steps.retain(|planned| {
            let is_free = |id: i32| {
                busy.get(&id).is_none_or(|count| *count < settings.moves_per_broker)
                    && self.next_start_ms.get(&id).is_none_or(|ms| *ms <= now_ms)
            };
            if started >= MAX_MOVES_PER_PASS
                || !participating_brokers(pass.facts, planned.group, &planned.change).all(is_free)
            {
                return true;
            }
            if !is_partition_unchanged(pass.image, planned) {
                self.dropped += 1;
                return false;
            }
            let bytes = disks.size(planned.group);
            if !is_partition_healthy(pass, planned)
                || !planned.change.added_replicas().all(|id| disks.has_space(id, bytes))
            {
                return true;
            }
            planned.change.added_replicas().for_each(|id| disks.reserve(id, bytes));
            let unthrottled = if bytes < MIN_SNAPSHOT_TRANSFER_BYTES { bytes } else { 0 };
            for id in participating_brokers(pass.facts, planned.group, &planned.change) {
                *busy.entry(id).or_default() += 1;
                let next_ms = self.next_start_ms.entry(id).or_default();
                *next_ms = now_ms.max(*next_ms) + unthrottled * 1_000 / rate;
            }
            begin_move(pass, planned, bytes);
            started += 1;
            false
        });
        started > 0
    }
}

/// The brokers that receive a copy, then the leader once for each copy that it sends.
fn participating_brokers<'a>(facts: &'a Facts<'a>, group: GroupId, change: &'a Move) -> impl Iterator<Item = i32> + 'a {
    let senders = change.added_replicas().filter_map(move |_| (facts.leader_of)(group));
    change.added_replicas().chain(senders.map(|(leader, _)| leader))
}

fn is_partition_unchanged(image: &Image, planned: &PlannedMove) -> bool {
    image
        .partition(planned.group)
        .is_some_and(|it| it.partition_epoch == planned.epoch)
        && Replicas::of(image, planned.group).as_ref() == Some(&planned.change.from)
}

/// A partition is not moved while it has no leader, or while a replica that stays is catching up.
fn is_partition_healthy(pass: &ExecutorPass<'_>, planned: &PlannedMove) -> bool {
    let (Move { from, to, .. }, partition) = (&planned.change, pass.image.partition(planned.group));
    let is_excused = |id: &i32| {
        !to.nodes.contains(id)
            || pass.brokers.down.contains(id)
            || partition.is_some_and(|it| it.adding_replicas.contains(id))
    };
    let leadership = (pass.facts.leader_of)(planned.group);
    leadership.is_some_and(|(_, in_sync)| from.nodes.iter().all(|id| in_sync.contains(id) || is_excused(id)))
}

fn begin_move(pass: &mut ExecutorPass<'_>, PlannedMove { group, change, .. }: &PlannedMove, bytes: u64) {
    pass.records.extend(change.to.reassignment_records(pass.image, *group));
    // A move that gets a new target keeps its original replicas, which a cancellation restores.
    let earlier = pass.moving.iter().position(|(other, ..)| other == group);
    let earlier = earlier.map(|index| pass.moving.swap_remove(index).1.from);
    if change.added_replicas().next().is_none() && earlier.is_none() {
        return pass.transfers.push((*group, change.to.nodes[0]));
    }
    let entry = Move {
        from: earlier.unwrap_or_else(|| change.from.clone()),
        to: change.to.clone(),
        bytes,
    };
    pass.records.push(entry.record(*group));
    pass.moving.push((*group, entry, Progress::Copying));
}
