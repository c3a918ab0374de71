//! Selects the replica of a partition that Kafka would elect as leader. Pure.
//!
//! In-sync and eligible leader replicas (ELR) have all committed records. A crash may have truncated any of them, so
//! the most up-to-date one is chosen.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use node::metadata::record::{PartitionChangeRecord, PartitionRecord};

/// A partition's state in the metadata.
#[derive(Debug, Clone, Default)]
pub(crate) struct PartitionState {
    pub(crate) replicas: Vec<i32>,
    pub(crate) in_sync: Vec<i32>,
    pub(crate) eligible: Vec<i32>,
    pub(crate) removing: Vec<i32>,
    /// The leader, or the last one if there is none now; −1 if that is not known.
    pub(crate) leader: i32,
    pub(crate) leader_epoch: i32,
}

/// Where a node's replica ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaEnd {
    pub(crate) node: i32,
    /// The leader epoch of the last batch.
    pub(crate) epoch: i32,
    pub(crate) end: i64,
}

/// The selected replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChosenReplica {
    /// The index into the candidates.
    pub(crate) index: usize,
    /// Kafka would elect it without `unclean.leader.election.enable`.
    pub(crate) is_clean: bool,
}

impl PartitionState {
    pub(crate) fn new(record: &PartitionRecord, eligible: Option<Vec<i32>>) -> Self {
        PartitionState {
            replicas: record.replicas.clone(),
            in_sync: record.isr.clone(),
            eligible: eligible.unwrap_or_default(),
            removing: record.removing_replicas.clone(),
            leader: record.leader,
            leader_epoch: record.leader_epoch,
        }
    }

    pub(crate) fn apply_change(&mut self, record: &PartitionChangeRecord, eligible: Option<Vec<i32>>) {
        let lists = [
            (&mut self.replicas, record.replicas.clone()),
            (&mut self.in_sync, record.isr.clone()),
            (&mut self.eligible, eligible),
            (&mut self.removing, record.removing_replicas.clone()),
        ];
        for (list, new) in lists {
            *list = new.unwrap_or(std::mem::take(list));
        }
        if let Some(leader) = record.leader {
            self.leader = if leader < 0 { self.leader } else { leader };
            self.leader_epoch = self.leader_epoch.saturating_add(1);
        }
    }

    /// Selects the broker to adopt from if the replicas cannot be compared. Among replicas with all committed records
    /// it prefers the last leader, which also has the records acknowledged with `acks=1`.
    pub(crate) fn source_broker(&self, brokers: &BTreeSet<i32>) -> Option<i32> {
        let is_clean = |node: &i32| self.in_sync.contains(node) || self.eligible.contains(node);
        let rank = |node: &&i32| (!is_clean(node), **node != self.leader, !self.in_sync.contains(node));
        self.replicas
            .iter()
            .filter(|it| brokers.contains(*it))
            .min_by_key(rank)
            .copied()
    }

    /// The replicas after any ongoing reassignment, restricted to `brokers`.
    pub(crate) fn target_replicas(&self, brokers: &BTreeSet<i32>) -> Vec<i32> {
        let stays = |node: &i32| brokers.contains(node) && !self.removing.contains(node);
        self.replicas.iter().copied().filter(stays).collect()
    }

    /// Selects the best of the available replicas. Ties go to the leader, then to the preferred replica order.
    pub(crate) fn choose_replica(&self, found: &[ReplicaEnd]) -> Option<ChosenReplica> {
        // With an empty ISR and ELR, Kafka waits for all replicas and compares their logs.
        let none_eligible = self.in_sync.is_empty() && self.eligible.is_empty();
        let is_clean = |node| match none_eligible {
            true => found.len() >= self.replicas.len(),
            false => self.in_sync.contains(&node) || self.eligible.contains(&node),
        };
        // An empty replica has no epoch. It has deleted everything below its end offset, so those records were
        // committed.
        let deleted = found
            .iter()
            .filter(|it| it.epoch < 0)
            .map(|it| it.end)
            .max()
            .unwrap_or(0);
        let rank = |it: &ReplicaEnd| {
            let preference = self.replicas.iter().position(|node| *node == it.node);
            (
                is_clean(it.node),
                it.end >= deleted,
                it.epoch,
                it.end,
                it.node == self.leader,
                Reverse(preference),
            )
        };
        let (index, best) = found.iter().enumerate().max_by_key(|(_, it)| rank(it))?;
        let is_clean = is_clean(best.node);
        Some(ChosenReplica { index, is_clean })
    }
}
