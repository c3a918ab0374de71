//! `PartitionRecord` (api key 3) and `PartitionChangeRecord` (api key 5): version 0 is written, 0 to 2 are read.
//!
//! Skipped when read, because Weir does not use them: log directory ids, eligible leader replicas and the leader
//! recovery state (Raft elects the leaders).

use storage::kafka_encoding::{Reader, Writer};
use uuid::Uuid;

use super::wire::{encoded, write_tagged_fields};
use super::{Body, RecordError};
use crate::image::{Moved, UncleanRecovery};

/// A partition was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRecord {
    /// Index within the topic, from 0.
    pub partition_id: i32,
    pub topic_id: Uuid,
    /// Broker ids, the preferred leader first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// Replicas about to be removed by a reassignment.
    pub removing_replicas: Vec<i32>,
    /// Replicas about to be added by a reassignment.
    pub adding_replicas: Vec<i32>,
    /// Leader, or −1.
    pub leader: i32,
    pub leader_epoch: i32,
    /// Incremented on every change of this partition.
    pub partition_epoch: i32,
    /// `None` if the partition still has its initial replicas. Stored in Weir-specific tagged fields.
    pub moved: Option<Box<Moved>>,
}

/// Weir-specific tags, chosen far from Kafka's.
const TAG_REPLICA_HISTORY: u32 = 10_000;
const TAG_REBUILD: u32 = 10_001;
const TAG_RECOVERY: u32 = 10_002;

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
        let mut fields = Vec::new();
        if let Some(moved) = &self.moved {
            let epochs: Vec<i32> = moved.epochs.iter().map(|epoch| *epoch as i32).collect();
            let value = encoded(|out| {
                out.i32_array(&moved.founders);
                out.i32_array(&epochs);
            });
            fields.push((TAG_REPLICA_HISTORY, value));
            if let Some(UncleanRecovery { member, term }) = moved.last_recovery {
                let value = encoded(|out| {
                    out.i64(member as i64);
                    out.i64(term as i64);
                });
                fields.push((TAG_RECOVERY, value));
            }
        }
        write_tagged_fields(out, &fields);
        Ok(())
    }

    fn read(input: &mut Reader<'_>, version: u32) -> Result<Self, RecordError> {
        let mut record = read_untagged_fields(input, version)?;
        let replicas = record.replicas.len();
        input.tagged_fields(|tag, value| {
            if tag == TAG_REPLICA_HISTORY {
                let founders = value.i32_array()?;
                let epochs: Vec<u32> = value.i32_array()?.into_iter().map(|epoch| epoch as u32).collect();
                // Ignore the field unless it has one epoch per replica.
                record.moved = (epochs.len() == replicas).then(|| {
                    Box::new(Moved {
                        founders,
                        epochs,
                        last_recovery: None,
                    })
                });
            } else if let (TAG_RECOVERY, Some(moved)) = (tag, &mut record.moved) {
                let (member, term) = (value.i64()? as u64, value.i64()? as u64);
                moved.last_recovery = Some(UncleanRecovery { member, term });
            }
            Ok(())
        })?;
        Ok(record)
    }
}

fn read_untagged_fields(input: &mut Reader<'_>, version: u32) -> Result<PartitionRecord, RecordError> {
    let record = PartitionRecord {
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
        let _directories = input.array(Reader::uuid)?;
    }
    Ok(record)
}

/// A partition changed. Fields that are `None` are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PartitionChangeRecord {
    /// Index within the topic.
    pub partition_id: i32,
    pub topic_id: Uuid,
    /// The new ISR.
    pub isr: Option<Vec<i32>>,
    /// New leader (−1 for none); the leader epoch rises by one.
    pub leader: Option<i32>,
    /// New replicas, the preferred leader first.
    pub replicas: Option<Vec<i32>>,
    /// The new list of replicas being removed.
    pub removing_replicas: Option<Vec<i32>>,
    /// The new list of replicas being added.
    pub adding_replicas: Option<Vec<i32>>,
    /// A replica rebuild or unclean recovery. Stored in Weir-specific tagged fields.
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

/// A recovery action for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// Rebuilds a corrupt replica from the others.
    Replica { node: i32 },
    /// Unclean recovery of a group that has lost its majority.
    Group {
        /// The surviving node, whose log is kept.
        node: i32,
        /// A lower bound on the recovered group's first term.
        term: u64,
    },
}

/// The encoded leader id that means "unchanged".
const NO_LEADER_CHANGE: i32 = -2;

impl Body for PartitionChangeRecord {
    const API_KEY: u32 = 5;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 2;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.i32(self.partition_id);
        out.uuid(self.topic_id);
        let list = |tag, ids: &Option<Vec<i32>>| ids.as_ref().map(|ids| (tag, encoded(|out| out.i32_array(ids))));
        let mut fields = Vec::from_iter(list(0, &self.isr));
        fields.extend(self.leader.map(|leader| (1, encoded(|out| out.i32(leader)))));
        fields.extend(list(2, &self.replicas));
        fields.extend(list(3, &self.removing_replicas));
        fields.extend(list(4, &self.adding_replicas));
        fields.extend(self.renewal.map(|renewal| match renewal {
            Renewal::Replica { node } => (TAG_REBUILD, encoded(|out| out.i32(node))),
            Renewal::Group { node, term } => {
                let value = encoded(|out| {
                    out.i32(node);
                    out.i64(term as i64);
                });
                (TAG_RECOVERY, value)
            }
        }));
        write_tagged_fields(out, &fields);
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
                TAG_REBUILD => record.renewal = Some(Renewal::Replica { node: field.i32()? }),
                TAG_RECOVERY => {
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

/// Extracts Kafka's eligible leader replicas (KIP-966), if present, from an encoded partition or partition change
/// record.
pub fn eligible_leaders(record: &[u8]) -> Result<Option<Vec<i32>>, RecordError> {
    let mut input = Reader::new(record, true);
    let _frame = input.unsigned_varint()?;
    let (api_key, version) = (input.unsigned_varint()?, input.unsigned_varint()?);
    let is_new = api_key == PartitionRecord::API_KEY;
    if is_new {
        read_untagged_fields(&mut input, version)?;
    } else {
        let _partition = (input.i32()?, input.uuid()?);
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
