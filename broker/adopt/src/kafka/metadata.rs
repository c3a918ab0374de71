//! Reads the KRaft metadata: the newest snapshot and the log after it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use node::metadata::image::{Image, ImageBuilder};
use node::metadata::record::{Record, RecordError, eligible_leaders};
use node::metadata::topic_name::validate_topic_name;
use storage::record_batch::Records;
use uuid::Uuid;

use super::batches::BatchReader;
use super::list_dir;
use super::log_dir::Checkpoints;
use super::replica::Replica;
use crate::Result;
use crate::error::{read_error, unusable};
use crate::leader_replica::PartitionState;

/// The record types for node registration, fencing and registration changes, which are ignored.
const NODE_RECORD_TYPES: [u8; 7] = [0, 1, 7, 8, 17, 27, 29];
/// ZkMigrationStateRecord. Its state is 0 without a migration, 3 after one, and any other value during one.
const ZK_MIGRATION_STATE_RECORD: u8 = 21;
const BEGIN_TRANSACTION: u8 = 23;
const END_TRANSACTION: u8 = 24;
const ABORT_TRANSACTION: u8 = 25;
/// ClearElrRecord, written when `min.insync.replicas` changes. It is safe to ignore: a replica that the record would
/// remove from the eligible leader replicas is only chosen if no other candidate is ahead of it.
const CLEAR_ELR_RECORD: u8 = 28;
const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

/// One node's copy of the metadata.
pub(crate) struct MetadataLog {
    log: Replica,
    /// The newest snapshot's path, end offset and epoch.
    snapshot: Option<(PathBuf, i64, i32)>,
}

/// The replayed cluster metadata.
pub(crate) struct Cluster {
    /// Has the topics, but not their partitions.
    pub(crate) image: Image,
    pub(crate) partitions: BTreeMap<(Uuid, i32), PartitionState>,
    /// The epoch and the end offset of the copy that was read.
    pub(crate) log_end: (i32, i64),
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
        // Ignore a snapshot at offset 0: it only has bootstrap records, which are also in the log.
        let snapshot = list_dir(dir)?.iter().filter_map(of_name).rfind(|(_, end, _)| *end > 0);
        let synced = snapshot.as_ref().map_or(0, |(_, end, _)| *end);
        let checkpoints = Checkpoints {
            synced,
            ..Checkpoints::default()
        };
        let log = Replica::open(dir, checkpoints, false)?;
        Ok(MetadataLog { log, snapshot })
    }

    /// The last epoch and the end offset, by which KRaft elections compare logs.
    pub(crate) fn log_end(&self) -> (i32, i64) {
        let of_snapshot = self.snapshot.as_ref().map_or((-1, 0), |(_, end, epoch)| (*epoch, *end));
        of_snapshot.max((self.log.epoch, self.log.end))
    }

    /// If the log has an unreadable tail, returns its directory and the offset at which the tail starts.
    pub(crate) fn torn_tail(&self) -> Option<(&Path, i64)> {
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
            let size = fs::metadata(path).map_err(read_error(path))?.len();
            replay.replay_file(path, BatchReader::open(path, size, 0..i64::MAX)?, 0)?;
            next = *end;
        }
        for segment in &self.log.segments {
            if segment.base > next {
                let lack = format!(
                    "is missing offsets {next} to {}: use another node's directory",
                    segment.base
                );
                return Err(unusable(&self.log.dir, lack));
            }
            if segment.end > next {
                next = replay.replay_file(&segment.path, segment.batches()?, next)?.max(next);
            }
        }
        if next == 0 {
            return Err(unusable(&self.log.dir, "is empty: Kafka has never run on it"));
        }
        // Until the migration is finalized, the cluster can roll back to ZooKeeper, which may then have newer metadata.
        if replay.is_migrating {
            return Err(unusable(
                &self.log.dir,
                "shows that the migration from ZooKeeper is not finalized: restart all brokers in KRaft mode, then the controllers \
                 without zookeeper.metadata.migration.enable. If that was done, also pass a controller's directory",
            ));
        }
        Ok(Cluster {
            log_end: self.log_end(),
            image: replay.image.finish(0, 0),
            partitions: replay.partitions,
        })
    }
}

impl Replay {
    /// Applies a file's records starting at `from`, and returns the end offset.
    fn replay_file(&mut self, path: &Path, mut batches: BatchReader<'_>, from: i64) -> Result<i64> {
        let mut end = from;
        while let Some((header, batch)) = batches.next()? {
            end = header.next_offset();
            if header.attributes.is_control() {
                continue;
            }
            let records = Records::new(&Bytes::copy_from_slice(batch), MAX_DECOMPRESSED_BYTES);
            let records: Result<Vec<_>, _> = records.and_then(Iterator::collect);
            let records = records.map_err(|error| batches.corruption_error(error))?;
            for record in records.into_iter().filter(|record| record.offset >= from) {
                self.replay_record(record.value.unwrap_or_default()).map_err(|error| {
                    let offset = record.offset;
                    unusable(
                        path,
                        format!("cannot be decoded at offset {offset}, and may be from a newer Kafka version: {error}"),
                    )
                })?;
            }
        }
        Ok(end)
    }

    fn replay_record(&mut self, bytes: Bytes) -> Result<(), String> {
        match (bytes.get(1).copied(), &mut self.pending) {
            (Some(kind), _) if NODE_RECORD_TYPES.contains(&kind) || kind == CLEAR_ELR_RECORD => {}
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
        if let [_, ZK_MIGRATION_STATE_RECORD, _, state, ..] = bytes {
            self.is_migrating = !matches!(state, 0 | 3);
            return Ok(());
        }
        let to_string = |error: RecordError| error.to_string();
        let record = Record::decode(bytes).map_err(to_string)?;
        match &record {
            Record::Partition(new) => {
                let partition = PartitionState::new(new, eligible_leaders(bytes).map_err(to_string)?);
                self.partitions.insert((new.topic_id, new.partition_id), partition);
                return Ok(());
            }
            Record::PartitionChange(change) => {
                let partition = self.partitions.get_mut(&(change.topic_id, change.partition_id));
                let partition = partition.ok_or("the record changes a partition that does not exist")?;
                partition.apply_change(change, eligible_leaders(bytes).map_err(to_string)?);
                return Ok(());
            }
            // The topic name becomes part of a directory name.
            Record::Topic(topic) => validate_topic_name(&topic.name).map_err(|error| error.to_string())?,
            Record::RemoveTopic(gone) => {
                let of_topic = (gone.topic_id, i32::MIN)..=(gone.topic_id, i32::MAX);
                self.partitions.extract_if(of_topic, |_, _| true).for_each(drop);
            }
            _ => {}
        }
        self.image.apply(&record).map_err(|error| error.to_string())
    }
}
