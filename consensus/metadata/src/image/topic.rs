//! Topics and partitions in the metadata image.

use std::sync::Arc;

use storage::journal::GroupId;
use uuid::Uuid;

use crate::record::{PartitionChangeRecord, PartitionRecord, Record, Renewal, TopicRecord};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: Arc<str>,
    pub id: Uuid,
    /// Indexed by partition number.
    pub partitions: Vec<Partition>,
}

/// A partition's replicas, and its leader as last recorded in the metadata.
///
/// Only the partition's Raft group knows the current leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Broker ids, the preferred leader first.
    pub replicas: Box<[i32]>,
    pub isr: Box<[i32]>,
    /// Replicas about to be removed by a reassignment.
    pub removing_replicas: Box<[i32]>,
    /// Replicas about to be added by a reassignment.
    pub adding_replicas: Box<[i32]>,
    /// Leader, or −1.
    pub leader: i32,
    pub leader_epoch: i32,
    /// Incremented on every change of this partition.
    pub partition_epoch: i32,
    /// `None` if the partition still has its initial replicas.
    pub moved: Option<Box<Moved>>,
}

/// How a partition's replicas have changed since its Raft group was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moved {
    /// The initial replicas.
    pub founders: Vec<i32>,
    /// The epoch in which each replica was assigned, in the order of `replicas`: see [`consensus::member_of`].
    pub epochs: Vec<u32>,
    /// The latest unclean recovery, if any.
    pub last_recovery: Option<UncleanRecovery>,
}

/// The restart of a Raft group that has lost its majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UncleanRecovery {
    /// The new member id of the surviving replica, whose log was kept.
    pub member: u64,
    /// A lower bound on the recovered group's first term.
    pub term: u64,
}

impl UncleanRecovery {
    /// Whether `member` predates this recovery. Its log may hold the only copy of the discarded records.
    pub fn leaves_out(self, member: u64) -> bool {
        consensus::epoch_of(member) < consensus::epoch_of(self.member)
    }
}

impl Topic {
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// The partitions in index order, each with its Raft group.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (GroupId, &Partition)> {
        (0..).map(|index| GroupId::new(self.id, index)).zip(&self.partitions)
    }

    /// The records that recreate this topic and its partitions.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let topic = Record::Topic(TopicRecord {
            name: self.name.to_string(),
            topic_id: self.id,
        });
        let partitions = self.partitions.iter().zip(0i32..);
        std::iter::once(topic)
            .chain(partitions.map(|(partition, index)| Record::Partition(partition.record(self.id, index))))
    }
}

impl Partition {
    /// A new partition, led by the first replica in `isr`.
    pub fn created(replicas: &[i32], isr: &[i32]) -> Self {
        Self {
            replicas: replicas.into(),
            isr: isr.into(),
            removing_replicas: [].into(),
            adding_replicas: [].into(),
            leader: isr.first().copied().unwrap_or(-1),
            leader_epoch: 0,
            partition_epoch: 0,
            moved: None,
        }
    }

    /// The replicas, excluding those that are being removed.
    pub fn target(&self) -> impl Iterator<Item = i32> {
        let stays = |node: &&i32| !self.removing_replicas.contains(node);
        self.replicas.iter().filter(stays).copied()
    }

    /// Whether a reassignment is in progress.
    pub fn is_changing(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Whether the only change is that a node is getting its replica back, after corruption or on a new disk.
    pub fn is_only_rebuilding(&self) -> bool {
        self.removing_replicas.is_empty() && matches!(&self.adding_replicas[..], [node] if self.isr.contains(node))
    }

    /// Whether the partition has several replicas, or its replicas have ever changed.
    pub fn is_shared(&self) -> bool {
        self.replicas.len() > 1 || self.moved.is_some()
    }

    /// The initial replicas of the Raft group.
    pub fn founders(&self) -> &[i32] {
        match &self.moved {
            Some(moved) => &moved.founders,
            None => &self.replicas,
        }
    }

    /// The epoch in which `node` was assigned its replica, or `None` if it has none.
    pub fn replica_epoch(&self, node: i32) -> Option<u32> {
        let index = self.replicas.iter().position(|id| *id == node)?;
        Some(self.moved.as_ref().map_or(0, |moved| moved.epochs[index]))
    }

    /// The Raft member id of `node`'s replica, or `None` if it has none.
    pub fn member(&self, node: i32) -> Option<u64> {
        Some(consensus::member_of(node, self.replica_epoch(node)?))
    }

    /// The latest unclean recovery, if any.
    pub fn last_recovery(&self) -> Option<UncleanRecovery> {
        self.moved.as_ref()?.last_recovery
    }

    /// Gives all replicas new member ids. All but the survivor must rejoin.
    fn recover_uncleanly(&mut self, survivor: i32, term: u64) {
        let epoch = self.partition_epoch as u32;
        self.replica_history_mut().epochs.fill(epoch);
        self.replica_history_mut().last_recovery = self.member(survivor).map(|member| UncleanRecovery { member, term });
        self.adding_replicas = self.target().filter(|node| *node != survivor).collect();
    }

    /// Assigns a new, empty replica to a node that has lost its disk or its copy of this partition.
    pub(super) fn rebuild_replica(&mut self, node: i32) {
        if let Some(index) = self.replicas.iter().position(|id| *id == node) {
            self.partition_epoch = self.partition_epoch.saturating_add(1);
            let epoch = self.partition_epoch as u32;
            self.replica_history_mut().epochs[index] = epoch;
            // A replica that is being removed need not be added back first.
            if !self.adding_replicas.contains(&node) && !self.removing_replicas.contains(&node) {
                let adding = self.adding_replicas.iter().copied();
                self.adding_replicas = adding.chain([node]).collect();
            }
        }
    }

    fn replica_history_mut(&mut self) -> &mut Moved {
        let replicas = &self.replicas;
        self.moved.get_or_insert_with(|| {
            Box::new(Moved {
                founders: replicas.to_vec(),
                epochs: vec![0; replicas.len()],
                last_recovery: None,
            })
        })
    }

    /// The record that recreates this partition.
    pub fn record(&self, topic_id: Uuid, partition_id: i32) -> PartitionRecord {
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas.to_vec(),
            isr: self.isr.to_vec(),
            removing_replicas: self.removing_replicas.to_vec(),
            adding_replicas: self.adding_replicas.to_vec(),
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            moved: self.moved.clone(),
        }
    }

    /// Applies a change. A record that sets the leader increments the leader epoch, even if the leader is the same.
    pub fn change(&mut self, record: &PartitionChangeRecord) {
        let next_epoch = self.partition_epoch.saturating_add(1);
        if let Some(replicas) = record.replicas.as_ref().filter(|replicas| **replicas != *self.replicas) {
            let epoch = |node: &i32| self.replica_epoch(*node).unwrap_or(next_epoch as u32);
            let epochs = replicas.iter().map(epoch).collect();
            self.replica_history_mut().epochs = epochs;
        }
        let replace = |field: &mut Box<[i32]>, value: &Option<Vec<i32>>| {
            if let Some(value) = value {
                *field = value.as_slice().into();
            }
        };
        replace(&mut self.replicas, &record.replicas);
        replace(&mut self.isr, &record.isr);
        replace(&mut self.removing_replicas, &record.removing_replicas);
        replace(&mut self.adding_replicas, &record.adding_replicas);
        if let Some(leader) = record.leader {
            self.leader = leader;
            self.leader_epoch = self.leader_epoch.saturating_add(1);
        }
        self.partition_epoch = next_epoch;
        match record.renewal {
            Some(Renewal::Replica { node }) => self.rebuild_replica(node),
            Some(Renewal::Group { node, term }) => self.recover_uncleanly(node, term),
            None => {}
        }
    }
}

impl From<&PartitionRecord> for Partition {
    fn from(record: &PartitionRecord) -> Self {
        Self {
            replicas: record.replicas.as_slice().into(),
            isr: record.isr.as_slice().into(),
            removing_replicas: record.removing_replicas.as_slice().into(),
            adding_replicas: record.adding_replicas.as_slice().into(),
            leader: record.leader,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            moved: record.moved.clone(),
        }
    }
}

/// The topic name as it appears in metrics, or `None` if it cannot collide with another name.
pub(super) fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}
