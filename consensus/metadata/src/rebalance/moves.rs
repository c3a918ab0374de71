//! The moves in progress: JSON entries of the controller state, with the keys `<topic id>/<partition>` in the section
//! `rebalance/moves`.
//!
//! An entry is written in the batch that starts its reassignment. It distinguishes the move from an operator's, stores
//! the original replicas for cancellation, and makes brokers throttle the transfer, so no throttle setting needs
//! cleanup.

use serde::{Deserialize, Serialize};
use storage::journal::GroupId;

use super::{Amount, Job};
use crate::decide::move_replicas;
use crate::image::{Image, parse_partition_key, partition_key};
use crate::record::Record;

const SECTION: &str = "rebalance/moves";

/// All replicas of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Replicas {
    /// The preferred leader first, the tie-breaker last.
    pub(super) nodes: Vec<i32>,
    pub(super) tie_breaker: Option<i32>,
}

impl Replicas {
    /// The partition's replicas; during a reassignment, the target replicas.
    pub(super) fn of(image: &Image, group: GroupId) -> Option<Self> {
        let placement = image.placement(group)?;
        Some(Replicas {
            nodes: placement.nodes().collect(),
            tie_breaker: placement.tie_breaker,
        })
    }

    pub(super) fn reassignment_records(&self, image: &Image, group: GroupId) -> Vec<Record> {
        move_replicas(image, group, &self.nodes, self.tie_breaker)
    }
}

/// A change of one partition's replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Move {
    pub(super) from: Replicas,
    pub(super) to: Replicas,
    /// The size of one replica.
    pub(super) bytes: u64,
}

/// The status of a move in the controller state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Copying,
    Done,
    /// The partition was given another target, or deleted.
    Superseded,
}

impl Move {
    pub(super) fn of(image: &Image, group: GroupId) -> Option<Move> {
        serde_json::from_str(image.state(SECTION, &partition_key(group))?).ok()
    }

    pub(super) fn added_replicas(&self) -> impl Iterator<Item = i32> {
        self.to.nodes.iter().copied().filter(|it| !self.from.nodes.contains(it))
    }

    pub(super) fn amount_to_copy(&self) -> Amount {
        let replicas = self.added_replicas().count() as u64;
        Amount {
            replicas,
            bytes: self.bytes.saturating_mul(replicas),
        }
    }

    pub(super) fn progress(&self, image: &Image, group: GroupId) -> Progress {
        match image.partition(group) {
            Some(_) if Replicas::of(image, group).as_ref() != Some(&self.to) => Progress::Superseded,
            Some(partition) if partition.is_changing() => Progress::Copying,
            Some(_) => Progress::Done,
            None => Progress::Superseded,
        }
    }

    pub(super) fn record(&self, group: GroupId) -> Record {
        let value = serde_json::to_string(self).expect("numbers always serialize");
        Record::state(SECTION, &partition_key(group), Some(&value))
    }
}

pub(super) fn removal_record(group: GroupId) -> Record {
    Record::state(SECTION, &partition_key(group), None)
}

pub(super) fn has_moves(image: &Image) -> bool {
    image.state_entries(SECTION).next().is_some()
}

pub(super) fn load_all(image: &Image) -> Vec<(GroupId, Move, Progress)> {
    let parse = |(key, value): (&str, &str)| {
        let group = parse_partition_key(key)?;
        let entry: Move = serde_json::from_str(value).ok()?;
        let progress = entry.progress(image, group);
        Some((group, entry, progress))
    };
    image.state_entries(SECTION).filter_map(parse).collect()
}

/// Reverts the moves in progress that match `filter`. A move continues instead if the revert would need a broker that
/// is down, and so could never complete.
pub(super) fn revert(image: &Image, filter: impl Fn(&Move) -> bool) -> Vec<Record> {
    let is_up = |id: &i32| image.broker(*id).is_some_and(|broker| !broker.fenced);
    let can_revert = |entry: &Move, progress| {
        let mut removed = entry.from.nodes.iter().filter(|id| !entry.to.nodes.contains(id));
        progress == Progress::Copying && removed.all(is_up)
    };
    let mut records = Vec::new();
    for (group, entry, progress) in &load_all(image) {
        if filter(entry) && can_revert(entry, *progress) {
            records.extend(entry.from.reassignment_records(image, *group));
            records.push(removal_record(*group));
        }
    }
    records
}

/// Whether a partition is being reassigned by a rebalance.
pub fn is_moving(image: &Image, group: GroupId) -> bool {
    Move::of(image, group).is_some_and(|entry| entry.progress(image, group) == Progress::Copying)
}

/// If a rebalance is moving this partition, returns each broker's total send and receive limit for all moves, in bytes
/// per second. `default` supplies `weir.rebalance.bytes.per.second`.
pub fn throttle(image: &Image, group: GroupId, default: impl FnOnce() -> u64) -> Option<u64> {
    is_moving(image, group).then(|| {
        Job::of(image)
            .and_then(|job| job.bytes_per_second)
            .unwrap_or_else(default)
    })
}
