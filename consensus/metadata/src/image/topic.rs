//! A topic and its partitions, as the metadata knows them.

use std::sync::Arc;

use uuid::Uuid;

use crate::record::{PartitionChangeRecord, PartitionRecord, Record, Renewal, TopicRecord};

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Arc<str>,
    /// Its id.
    pub id: Uuid,
    /// Its partitions, each at its own index.
    pub partitions: Vec<Partition>,
}

/// A partition: who holds it, and who led it when the metadata last said so.
///
/// The leader of the moment is known by the partition's own Raft group, not here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Brokers that hold it, the preferred leader first.
    pub replicas: Box<[i32]>,
    /// Replicas in sync.
    pub isr: Box<[i32]>,
    /// Replicas about to be removed by a reassignment.
    pub removing_replicas: Box<[i32]>,
    /// Replicas about to be added by a reassignment.
    pub adding_replicas: Box<[i32]>,
    /// Leader, or −1.
    pub leader: i32,
    /// Epoch of the leader.
    pub leader_epoch: i32,
    /// Counts the changes of this partition.
    pub partition_epoch: i32,
    /// Where its replicas are not those of its beginning any more.
    pub moved: Option<Box<Moved>>,
}

/// How a partition's replicas have changed since its group was founded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moved {
    /// The nodes with which it was.
    pub founders: Vec<i32>,
    /// For each of its replicas the epoch in which the node was given it: see [`consensus::member_of`].
    pub epochs: Vec<u32>,
    /// How it was founded anew the last time, if ever.
    pub refounded: Option<UncleanRecovery>,
}

/// How a group whose majority was lost began anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UncleanRecovery {
    /// Its only member then, which kept the log that its node had.
    pub member: u64,
    /// Its first term, at the least.
    pub term: u64,
}

impl UncleanRecovery {
    /// Whether a member is of the group as it was before: its log may have the only copy of what was given up.
    pub fn leaves_out(self, member: u64) -> bool {
        consensus::epoch_of(member) < consensus::epoch_of(self.member)
    }
}

impl Topic {
    /// The partition of that index.
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// The records that make this topic: itself, then its partitions in order.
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
    /// A partition just created: every replica that is in sync, led by the first of them.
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

    /// The nodes that are to hold it: those that are about to go left out.
    pub fn target(&self) -> impl Iterator<Item = i32> {
        let stays = |node: &&i32| !self.removing_replicas.contains(node);
        self.replicas.iter().filter(stays).copied()
    }

    /// Whether its replicas are being changed.
    pub fn is_changing(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Whether several nodes have, or had, a part in it.
    pub fn is_shared(&self) -> bool {
        self.replicas.len() > 1 || self.moved.is_some()
    }

    /// The nodes with which its group was founded.
    pub fn founders(&self) -> &[i32] {
        match &self.moved {
            Some(moved) => &moved.founders,
            None => &self.replicas,
        }
    }

    /// The epoch in which a node was given its replica; `None` where it has none.
    pub fn replica_epoch(&self, node: i32) -> Option<u32> {
        let place = self.replicas.iter().position(|known| *known == node)?;
        Some(self.moved.as_ref().map_or(0, |moved| moved.epochs[place]))
    }

    /// A node's replica, as Raft knows it; `None` where it has none.
    pub fn member(&self, node: i32) -> Option<u64> {
        Some(consensus::member_of(node, self.replica_epoch(node)?))
    }

    /// How its group was founded anew the last time, if ever.
    pub fn refounded(&self) -> Option<UncleanRecovery> {
        self.moved.as_ref()?.refounded
    }

    /// All replicas are other members from now on, and all but the survivor's have to join.
    fn refound(&mut self, survivor: i32, term: u64) {
        let epoch = self.partition_epoch as u32;
        self.moved_mut().epochs.fill(epoch);
        self.moved_mut().refounded = self.member(survivor).map(|member| UncleanRecovery { member, term });
        self.adding_replicas = self.target().filter(|node| *node != survivor).collect();
    }

    /// A node has lost its disk, or what it had of this partition: it is given its replica anew.
    pub(super) fn replace(&mut self, node: i32) {
        if let Some(place) = self.replicas.iter().position(|known| *known == node) {
            self.partition_epoch = self.partition_epoch.saturating_add(1);
            let epoch = self.partition_epoch as u32;
            self.moved_mut().epochs[place] = epoch;
            // One that is about to go need not come first.
            if !self.adding_replicas.contains(&node) && !self.removing_replicas.contains(&node) {
                let adding = self.adding_replicas.iter().copied();
                self.adding_replicas = adding.chain([node]).collect();
            }
        }
    }

    fn moved_mut(&mut self) -> &mut Moved {
        let replicas = &self.replicas;
        self.moved.get_or_insert_with(|| {
            Box::new(Moved {
                founders: replicas.to_vec(),
                epochs: vec![0; replicas.len()],
                refounded: None,
            })
        })
    }

    /// The record that makes this partition.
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

    /// Applies a change. A record that names a leader begins a new leader epoch, also if it names the same one.
    pub fn change(&mut self, record: &PartitionChangeRecord) {
        let next_epoch = self.partition_epoch.saturating_add(1);
        if let Some(replicas) = record.replicas.as_ref().filter(|replicas| **replicas != *self.replicas) {
            let epoch = |node: &i32| self.replica_epoch(*node).unwrap_or(next_epoch as u32);
            let epochs = replicas.iter().map(epoch).collect();
            self.moved_mut().epochs = epochs;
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
            Some(Renewal::Replica { node }) => self.replace(node),
            Some(Renewal::Group { node, term }) => self.refound(node, term),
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

/// What a name is in the names of metrics, if that can be the same as another topic's.
pub(super) fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}
