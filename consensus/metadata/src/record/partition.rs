//! `PartitionRecord` (api key 3) and `PartitionChangeRecord` (api key 5): version 0 is written, 0 to 2 are read.
//!
//! Not applied, and so skipped when read: log directory ids (a broker has one directory), eligible leader replicas and
//! the recovery state (leaders are elected by Raft, never uncleanly).

use bytes::Bytes;
use uuid::Uuid;

use super::wire::{Reader, Writer};
use super::{Body, RecordError};
use crate::image::{Moved, UncleanRecovery};

/// A partition was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRecord {
    /// Index within the topic, from 0.
    pub partition_id: i32,
    /// The topic.
    pub topic_id: Uuid,
    /// Brokers that hold it, the preferred leader first.
    pub replicas: Vec<i32>,
    /// Replicas in sync.
    pub isr: Vec<i32>,
    /// Replicas about to be removed by a reassignment.
    pub removing_replicas: Vec<i32>,
    /// Replicas about to be added by a reassignment.
    pub adding_replicas: Vec<i32>,
    /// Leader, or −1.
    pub leader: i32,
    /// Epoch of the leader.
    pub leader_epoch: i32,
    /// Counts the changes of this partition.
    pub partition_epoch: i32,
    /// Where its replicas are not those of its beginning any more: in a tagged field of our own.
    pub moved: Option<Box<Moved>>,
}

/// Our own tags, far from Kafka's.
const MOVED: u32 = 10_000;
const RENEWED: u32 = 10_001;
const REFOUNDED: u32 = 10_002;

impl Body for PartitionRecord {
    const API_KEY: u32 = 3;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 2;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.i32(self.partition_id);
        out.uuid(self.topic_id);
        out.i32_array(&self.replicas);
        out.i32_array(&self.isr);
        out.i32_array(&self.removing_replicas);
        out.i32_array(&self.adding_replicas);
        out.i32(self.leader);
        out.i32(self.leader_epoch);
        out.i32(self.partition_epoch);
        match &self.moved {
            None => out.no_tagged_fields(),
            Some(moved) => {
                let epochs: Vec<i32> = moved.epochs.iter().map(|epoch| *epoch as i32).collect();
                let value = encoded(|out| {
                    out.i32_array(&moved.founders);
                    out.i32_array(&epochs);
                });
                let mut fields = vec![(MOVED, value)];
                if let Some(UncleanRecovery { member, term }) = moved.refounded {
                    let value = encoded(|out| {
                        out.i64(member as i64);
                        out.i64(term as i64);
                    });
                    fields.push((REFOUNDED, value));
                }
                out.tagged_fields(&fields);
            }
        }
        Ok(())
    }

    fn read(input: &mut Reader<'_>, version: u32) -> Result<Self, RecordError> {
        let mut record = Self {
            partition_id: input.i32()?,
            topic_id: input.uuid()?,
            replicas: input.i32_array()?,
            isr: input.i32_array()?,
            removing_replicas: input.i32_array()?,
            adding_replicas: input.i32_array()?,
            leader: input.i32()?,
            leader_epoch: input.i32()?,
            partition_epoch: input.i32()?,
            moved: None,
        };
        if version >= 1 {
            let uuid_len = 16;
            input.skip_array_of(uuid_len)?;
        }
        let replicas = record.replicas.len();
        input.tagged_fields(|tag, value| {
            if tag == MOVED {
                let founders = value.i32_array()?;
                let epochs: Vec<u32> = value.i32_array()?.into_iter().map(|epoch| epoch as u32).collect();
                // One for each replica, or it says nothing.
                record.moved = (epochs.len() == replicas).then(|| {
                    Box::new(Moved {
                        founders,
                        epochs,
                        refounded: None,
                    })
                });
            } else if let (REFOUNDED, Some(moved)) = (tag, &mut record.moved) {
                let (member, term) = (value.i64()? as u64, value.i64()? as u64);
                moved.refounded = Some(UncleanRecovery { member, term });
            }
            Ok(())
        })?;
        Ok(record)
    }
}

/// A partition changed. Each field is none where it stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PartitionChangeRecord {
    /// Index within the topic.
    pub partition_id: i32,
    /// The topic.
    pub topic_id: Uuid,
    /// New replicas in sync.
    pub isr: Option<Vec<i32>>,
    /// New leader (−1 for none); the leader epoch rises by one.
    pub leader: Option<i32>,
    /// New replicas, the preferred leader first.
    pub replicas: Option<Vec<i32>>,
    /// New replicas about to be removed.
    pub removing_replicas: Option<Vec<i32>>,
    /// New replicas about to be added.
    pub adding_replicas: Option<Vec<i32>>,
    /// What begins anew: in tagged fields of our own.
    pub renewal: Option<Renewal>,
}

impl PartitionChangeRecord {
    /// A record that changes nothing.
    pub(crate) fn unchanged(partition_id: i32, topic_id: Uuid) -> Self {
        Self {
            partition_id,
            topic_id,
            ..Self::default()
        }
    }
}

/// What of a partition begins anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// A damaged replica: it is made anew from the others.
    Replica {
        /// Its node.
        node: i32,
    },
    /// The group, whose majority is lost.
    Group {
        /// The node whose log it begins with.
        node: i32,
        /// Its first term, at the least.
        term: u64,
    },
}

/// The stored leader that means "as before".
const NO_LEADER_CHANGE: i32 = -2;

impl Body for PartitionChangeRecord {
    const API_KEY: u32 = 5;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 2;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.i32(self.partition_id);
        out.uuid(self.topic_id);
        let mut fields: Vec<(u32, Bytes)> = Vec::new();
        let list = |tag: u32, values: &Option<Vec<i32>>, fields: &mut Vec<(u32, Bytes)>| {
            if let Some(values) = values {
                fields.push((tag, encoded(|out| out.i32_array(values))));
            }
        };
        list(0, &self.isr, &mut fields);
        if let Some(leader) = self.leader {
            fields.push((1, encoded(|out| out.i32(leader))));
        }
        list(2, &self.replicas, &mut fields);
        list(3, &self.removing_replicas, &mut fields);
        list(4, &self.adding_replicas, &mut fields);
        fields.extend(self.renewal.map(|renewal| match renewal {
            Renewal::Replica { node } => (RENEWED, encoded(|out| out.i32(node))),
            Renewal::Group { node, term } => {
                let value = encoded(|out| {
                    out.i32(node);
                    out.i64(term as i64);
                });
                (REFOUNDED, value)
            }
        }));
        out.tagged_fields(&fields);
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let mut record = Self::unchanged(input.i32()?, input.uuid()?);
        input.tagged_fields(|tag, field| {
            match tag {
                0 => record.isr = field.nullable_i32_array()?,
                1 => record.leader = Some(field.i32()?).filter(|leader| *leader != NO_LEADER_CHANGE),
                2 => record.replicas = field.nullable_i32_array()?,
                3 => record.removing_replicas = field.nullable_i32_array()?,
                4 => record.adding_replicas = field.nullable_i32_array()?,
                RENEWED => record.renewal = Some(Renewal::Replica { node: field.i32()? }),
                REFOUNDED => {
                    let (node, term) = (field.i32()?, field.i64()? as u64);
                    record.renewal = Some(Renewal::Group { node, term });
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(record)
    }
}

/// Of the bytes of either record: the replicas that Kafka may elect though they are not in sync (KIP-966), if it says so.
pub fn eligible_leaders(record: &[u8]) -> Result<Option<Vec<i32>>, RecordError> {
    let mut input = Reader::new(record);
    let (_frame, api_key, version) = (
        input.unsigned_varint()?,
        input.unsigned_varint()?,
        input.unsigned_varint()?,
    );
    let _partition = (input.i32()?, input.uuid()?);
    let is_new = api_key == PartitionRecord::API_KEY;
    if is_new {
        let _replicas = (
            input.i32_array()?,
            input.i32_array()?,
            input.i32_array()?,
            input.i32_array()?,
        );
        let _leader_and_epochs = (input.i32()?, input.i32()?, input.i32()?);
        if version >= 1 {
            input.skip_array_of(size_of::<Uuid>())?;
        }
    }
    let (wanted, mut found) = (if is_new { 1 } else { 6 }, None);
    input.tagged_fields(|tag, field| {
        if tag == wanted {
            found = field.nullable_i32_array()?;
        }
        Ok(())
    })?;
    Ok(found)
}

fn encoded(write: impl FnOnce(&mut Writer)) -> Bytes {
    let mut out = Writer::default();
    write(&mut out);
    out.finish()
}
