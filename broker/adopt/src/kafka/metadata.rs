//! What the cluster has: the newest snapshot of its metadata, and the log behind that.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use node::metadata::image::{Image, ImageBuilder};
use node::metadata::record::{Record, RecordError, eligible_leaders};
use node::metadata::topic_name::validate_topic_name;
use storage::record_batch::Records;
use uuid::Uuid;

use super::batches::Batches;
use super::log_dir::Checkpoints;
use super::names;
use super::replica::Replica;
use crate::Result;
use crate::error::{reading, unfit};
use crate::leader_replica::PartitionState;

/// Types of records. Those of nodes are their registration, fencing and change.
const OF_NODES: [u8; 7] = [0, 1, 7, 8, 17, 27, 29];
/// Its one field is the state: 0 without a migration from ZooKeeper, 3 after one, and otherwise during one.
const MIGRATION_STATE: u8 = 21;
const BEGIN_TRANSACTION: u8 = 23;
const END_TRANSACTION: u8 = 24;
const ABORT_TRANSACTION: u8 = 25;
/// It comes when `min.insync.replicas` changes. A replica that it would forget is only ever chosen where it is as far as any other.
const CLEAR_ELIGIBLE: u8 = 28;
const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

/// One node's copy of the metadata.
pub(crate) struct MetadataLog {
    log: Replica,
    /// Its file, where it ends, and its epoch.
    snapshot: Option<(PathBuf, i64, i32)>,
}

/// What the metadata says.
pub(crate) struct Cluster {
    /// Its topics have no partitions.
    pub(crate) image: Image,
    pub(crate) partitions: BTreeMap<(Uuid, i32), PartitionState>,
    /// The epoch and the end offset of the copy that was read.
    pub(crate) reach: (i32, i64),
}

struct Replay {
    image: ImageBuilder,
    partitions: BTreeMap<(Uuid, i32), PartitionState>,
    /// The records of a transaction that has not ended.
    pending: Option<Vec<Bytes>>,
    /// A migration from ZooKeeper has begun, and is not finalized.
    is_migrating: bool,
}

impl MetadataLog {
    pub(crate) fn open(dir: &Path) -> Result<Self> {
        let of_name = |name: &String| {
            let (end, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
            Some((dir.join(name), end.parse().ok()?, epoch.parse().ok()?))
        };
        // One at offset 0 has what the cluster was formatted with, which the log has as well.
        let snapshot = names(dir)?.iter().filter_map(of_name).rfind(|(_, end, _)| *end > 0);
        let synced = snapshot.as_ref().map_or(0, |(_, end, _)| *end);
        let marks = Checkpoints {
            synced,
            ..Checkpoints::default()
        };
        let log = Replica::open(dir, marks, false)?;
        Ok(MetadataLog { log, snapshot })
    }

    /// How far it is: Kafka's controllers elect one that no other is ahead of.
    pub(crate) fn reach(&self) -> (i32, i64) {
        let of_snapshot = self.snapshot.as_ref().map_or((-1, 0), |(_, end, epoch)| (*epoch, *end));
        of_snapshot.max((self.log.epoch, self.log.end))
    }

    /// Its directory and the offset from which on it cannot be read, if there is more behind that.
    pub(crate) fn broken_off(&self) -> Option<(&Path, i64)> {
        (self.log.torn_bytes > 0).then_some((self.log.dir.as_path(), self.log.end))
    }

    pub(crate) fn read(&self) -> Result<Cluster> {
        let mut replay = Replay {
            image: ImageBuilder::after(&Image::empty("")),
            partitions: BTreeMap::new(),
            pending: None,
            is_migrating: false,
        };
        let mut next = 0;
        if let Some((path, end, _)) = &self.snapshot {
            let size = fs::metadata(path).map_err(reading(path))?.len();
            replay.file(path, Batches::open(path, size, 0..i64::MAX)?, 0)?;
            next = *end;
        }
        for segment in &self.log.segments {
            if segment.base > next {
                let lack = format!(
                    "is missing offsets {next} to {}: use another node's directory",
                    segment.base
                );
                return Err(unfit(&self.log.dir, lack));
            }
            if segment.end > next {
                next = replay.file(&segment.path, segment.batches()?, next)?.max(next);
            }
        }
        if next == 0 {
            return Err(unfit(&self.log.dir, "is empty: Kafka has never run on it"));
        }
        // Until then ZooKeeper may have newer metadata: the cluster can be rolled back to it.
        if replay.is_migrating {
            return Err(unfit(
                &self.log.dir,
                "shows that the migration from ZooKeeper is not finalized: restart all brokers in KRaft mode, then the controllers \
                 without zookeeper.metadata.migration.enable. If that was done, also pass a controller's directory",
            ));
        }
        Ok(Cluster {
            reach: self.reach(),
            image: replay.image.finish(0, 0),
            partitions: replay.partitions,
        })
    }
}

impl Replay {
    /// Applies the records from an offset on, and says where they end.
    fn file(&mut self, path: &Path, mut batches: Batches<'_>, from: i64) -> Result<i64> {
        let mut end = from;
        while let Some((header, batch)) = batches.next()? {
            end = header.next_offset();
            if header.attributes.is_control() {
                continue;
            }
            let records = Records::new(&Bytes::copy_from_slice(batch), MAX_DECOMPRESSED_BYTES);
            let records: Result<Vec<_>, _> = records.and_then(Iterator::collect);
            let records = records.map_err(|problem| batches.damaged(problem))?;
            for record in records.into_iter().filter(|record| record.offset >= from) {
                self.take(record.value.unwrap_or_default()).map_err(|problem| {
                    let offset = record.offset;
                    unfit(
                        path,
                        format!(
                            "cannot be decoded at offset {offset}, and may be from a newer Kafka version: {problem}"
                        ),
                    )
                })?;
            }
        }
        Ok(end)
    }

    fn take(&mut self, bytes: Bytes) -> Result<(), String> {
        match (bytes.get(1).copied(), &mut self.pending) {
            (Some(kind), _) if OF_NODES.contains(&kind) || kind == CLEAR_ELIGIBLE => {}
            (Some(BEGIN_TRANSACTION), _) => self.pending = Some(Vec::new()),
            (Some(ABORT_TRANSACTION), _) => self.pending = None,
            (Some(END_TRANSACTION), _) => {
                for record in self.pending.take().unwrap_or_default() {
                    self.apply(&record)?;
                }
            }
            (_, Some(pending)) => pending.push(bytes),
            (_, None) => self.apply(&bytes)?,
        }
        Ok(())
    }

    fn apply(&mut self, bytes: &[u8]) -> Result<(), String> {
        if let [_, MIGRATION_STATE, _, state, ..] = bytes {
            self.is_migrating = !matches!(state, 0 | 3);
            return Ok(());
        }
        let said = |problem: RecordError| problem.to_string();
        let record = Record::decode(bytes).map_err(said)?;
        match &record {
            Record::Partition(new) => {
                let standing = PartitionState::new(new, eligible_leaders(bytes).map_err(said)?);
                self.partitions.insert((new.topic_id, new.partition_id), standing);
                return Ok(());
            }
            Record::PartitionChange(change) => {
                let standing = self.partitions.get_mut(&(change.topic_id, change.partition_id));
                let standing = standing.ok_or("the record changes a partition that does not exist")?;
                standing.change(change, eligible_leaders(bytes).map_err(said)?);
                return Ok(());
            }
            // It becomes the name of a directory.
            Record::Topic(topic) => validate_topic_name(&topic.name).map_err(|problem| problem.to_string())?,
            Record::RemoveTopic(gone) => {
                let of_topic = (gone.topic_id, i32::MIN)..=(gone.topic_id, i32::MAX);
                self.partitions.extract_if(of_topic, |_, _| true).for_each(drop);
            }
            _ => {}
        }
        self.image.apply(&record).map_err(|problem| problem.to_string())
    }
}
