//! A partition's directory: its segments, and where its log ends.
//!
//! As in Kafka's crash recovery, the log is truncated at the first invalid batch after the recovery point.

use std::fs;
use std::path::{Path, PathBuf};

use node::topic_id;
use storage::log::{LOG, PARTITION_METADATA, SNAPSHOT, parse_name};
use storage::producer_state::ProducerStates;
use uuid::Uuid;

use super::batches::BatchReader;
use super::log_dir::Checkpoints;
use super::{list_dir, read_text};
use crate::error::{read_error, unusable};
use crate::{Error, Result};

/// One replica's log in a Kafka log directory.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) dir: PathBuf,
    pub(crate) checkpoints: Checkpoints,
    /// Whether the broker shut down cleanly.
    pub(crate) is_clean: bool,
    /// The log end offset.
    pub(crate) end: i64,
    /// The leader epoch of the last batch; -1 if the log is empty.
    pub(crate) epoch: i32,
    /// The segments with offsets below `end`.
    pub(crate) segments: Vec<Segment>,
    /// The size of the invalid tail after `end`.
    pub(crate) torn_bytes: u64,
    snapshots: Vec<i64>,
}

/// A `.log` segment file.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) base: i64,
    /// The next segment's base offset; `i64::MAX` for the last segment.
    pub(crate) end: i64,
    /// The size of the valid batches. If `is_torn`, the file is longer.
    pub(crate) size: u64,
    pub(crate) is_torn: bool,
    /// Kafka will not write the file again: it has been rolled, synced and fully committed.
    pub(crate) is_immutable: bool,
}

impl Segment {
    pub(crate) fn batches(&self) -> Result<BatchReader<'_>> {
        BatchReader::open(&self.path, self.size, self.base..self.end)
    }
}

/// Reads the topic id from `partition.metadata`, if present.
pub(crate) fn read_topic_id(dir: &Path) -> Result<Option<Uuid>> {
    let text = read_text(&dir.join(PARTITION_METADATA))?.unwrap_or_default();
    let id = text.lines().find_map(|line| line.strip_prefix("topic_id: "));
    Ok(id.and_then(topic_id::decode))
}

impl Replica {
    /// `is_clean` says whether the broker shut down cleanly.
    pub(crate) fn open(dir: &Path, checkpoints: Checkpoints, is_clean: bool) -> Result<Self> {
        let (mut segments, mut snapshots) = (Vec::<Segment>::new(), Vec::new());
        for name in list_dir(dir)? {
            if name.ends_with(".swap") {
                return Err(unusable(
                    dir,
                    "was being compacted when Kafka stopped: start Kafka and shut it down cleanly",
                ));
            }
            match parse_name(&name) {
                Some((base, LOG)) => {
                    if let Some(before) = segments.last_mut() {
                        (before.end, before.is_immutable) =
                            (base, base <= checkpoints.synced.min(checkpoints.committed));
                    }
                    let path = dir.join(&name);
                    segments.push(Segment {
                        size: fs::metadata(&path).map_err(read_error(&path))?.len(),
                        path,
                        base,
                        end: i64::MAX,
                        is_torn: false,
                        is_immutable: false,
                    });
                }
                Some((offset, SNAPSHOT)) => snapshots.push(offset),
                _ => {}
            }
        }
        let mut replica = Replica {
            dir: dir.to_owned(),
            checkpoints,
            is_clean,
            end: segments.last().map_or(0, |last| last.base),
            epoch: -1,
            segments,
            torn_bytes: 0,
            snapshots,
        };
        replica.find_log_end(is_clean)?;
        replica.end = replica.end.max(checkpoints.start);
        let (start, end) = (replica.log_start_offset(), replica.end);
        replica.segments.retain(|it| it.base < end && it.end > start);
        Ok(replica)
    }

    /// The log start offset.
    pub(crate) fn log_start_offset(&self) -> i64 {
        let first = self.segments.first().map_or(self.end, |first| first.base);
        first.max(self.checkpoints.start)
    }

    /// The total size of the segments.
    pub(crate) fn bytes(&self) -> u64 {
        self.segments.iter().map(|it| it.size).sum()
    }

    /// Returns the newest intact producer snapshot within the log and its offset, or else an empty snapshot at the
    /// first segment.
    pub(crate) fn latest_producer_snapshot(&self) -> Result<(Vec<u8>, i64)> {
        let first = self.segments.first().map_or(self.end, |first| first.base);
        for &offset in self.snapshots.iter().rev().filter(|it| (first..=self.end).contains(it)) {
            if let Some(snapshot) = self.producer_snapshot_at(offset)? {
                return Ok((snapshot, offset));
            }
        }
        Ok((ProducerStates::new(0).encode_snapshot(), first))
    }

    /// Returns the producer snapshot at this offset, if it exists and is intact.
    pub(crate) fn producer_snapshot_at(&self, offset: i64) -> Result<Option<Vec<u8>>> {
        if self.snapshots.binary_search(&offset).is_err() {
            return Ok(None);
        }
        let path = self.dir.join(format!("{offset:020}.{SNAPSHOT}"));
        let snapshot = fs::read(&path).map_err(read_error(&path))?;
        Ok(Some(snapshot).filter(|it| ProducerStates::decode_snapshot(it, usize::MAX).is_ok()))
    }

    /// Finds the log end by scanning the last non-empty segment. After a crash, also verifies all segments after the
    /// recovery point.
    fn find_log_end(&mut self, is_clean: bool) -> Result<()> {
        let last = self.segments.iter().rposition(|it| it.size > 0).unwrap_or(0);
        let unsynced = self.segments.partition_point(|it| it.end <= self.checkpoints.synced);
        let first = if is_clean { last } else { last.min(unsynced) };
        for index in first..self.segments.len() {
            let segment = &self.segments[index];
            let mut batches = segment.batches()?;
            self.end = segment.base;
            let torn_at = loop {
                let read = match is_clean {
                    true => batches.skip(),
                    false => batches.next().map(|batch| batch.map(|(header, _)| header)),
                };
                match read {
                    Ok(Some(header)) => (self.end, self.epoch) = (header.next_offset(), header.leader_epoch),
                    Ok(None) => break None,
                    Err(Error::Damaged { position, .. }) if !is_clean && self.end >= self.checkpoints.synced => {
                        break Some(position);
                    }
                    Err(error) => return Err(error),
                }
            };
            if let Some(position) = torn_at {
                let before = self.bytes();
                self.segments.truncate(index + 1);
                let torn = &mut self.segments[index];
                (torn.size, torn.is_torn, torn.is_immutable) = (position, true, false);
                self.torn_bytes = before - self.bytes();
                break;
            }
        }
        // If the scan found no batch, take the epoch from the last non-empty segment.
        if let (-1, Some(segment)) = (self.epoch, self.segments.iter().rfind(|it| it.size > 0)) {
            let mut batches = segment.batches()?;
            while let Some(header) = batches.skip()? {
                self.epoch = header.leader_epoch;
            }
        }
        Ok(())
    }
}
