//! Selects the replica of a partition that Kafka would elect as leader. Pure.
//!
//! Those in sync, and those that Kafka has noted as eligible, have all that was committed. After a crash one of them may have lost its
//! end, so the one that is furthest is taken.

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
    /// That of its last batch.
    pub(crate) epoch: i32,
    pub(crate) end: i64,
}

/// The replica that is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Choice {
    /// Its place among those that were offered.
    pub(crate) place: usize,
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

    pub(crate) fn change(&mut self, record: &PartitionChangeRecord, eligible: Option<Vec<i32>>) {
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

    /// The broker whose replica is taken if the replicas cannot be compared. Among those with all committed records the last
    /// leader comes first, because it also has those that were acknowledged with `acks=1`.
    pub(crate) fn source(&self, brokers: &BTreeSet<i32>) -> Option<i32> {
        let is_clean = |node: &i32| self.in_sync.contains(node) || self.eligible.contains(node);
        let rank = |node: &&i32| (!is_clean(node), **node != self.leader, !self.in_sync.contains(node));
        self.replicas
            .iter()
            .filter(|it| brokers.contains(*it))
            .min_by_key(rank)
            .copied()
    }

    /// The replicas that it has after a reassignment in progress, as far as they are on these brokers.
    pub(crate) fn target(&self, brokers: &BTreeSet<i32>) -> Vec<i32> {
        let stays = |node: &i32| brokers.contains(node) && !self.removing.contains(node);
        self.replicas.iter().copied().filter(stays).collect()
    }

    /// Among the replicas that are at hand. Of those that are equally far it is the leader, else the one that Kafka prefers.
    pub(crate) fn choose(&self, found: &[ReplicaEnd]) -> Option<Choice> {
        // All have crashed: Kafka waits for them all, and compares.
        let knows_none = self.in_sync.is_empty() && self.eligible.is_empty();
        let is_clean = |node| match knows_none {
            true => found.len() >= self.replicas.len(),
            false => self.in_sync.contains(&node) || self.eligible.contains(&node),
        };
        // One without batches has no epoch. It has deleted all below its end, so that was committed.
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
        let (place, best) = found.iter().enumerate().max_by_key(|(_, it)| rank(it))?;
        let is_clean = is_clean(best.node);
        Some(Choice { place, is_clean })
    }
}
