//! A partition's directory: its segments, and where its log ends.
//!
//! After a crash the log ends, as Kafka would have it, before the first batch that is not whole and was not synced.

use std::fs;
use std::path::{Path, PathBuf};

use node::topic_id;
use storage::log::{LOG, PARTITION_METADATA, SNAPSHOT, parse_name};
use storage::producer_state::ProducerStates;
use uuid::Uuid;

use super::batches::Batches;
use super::log_dir::Checkpoints;
use super::{names, text};
use crate::error::{reading, unfit};
use crate::{Error, Result};

/// A log of Kafka's.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) dir: PathBuf,
    pub(crate) marks: Checkpoints,
    /// Its broker has stopped in order.
    pub(crate) is_clean: bool,
    /// Behind its last record.
    pub(crate) end: i64,
    /// That of its last batch; -1 without one.
    pub(crate) epoch: i32,
    /// Those with offsets below `end`.
    pub(crate) segments: Vec<Segment>,
    /// Of what lies behind `end`.
    pub(crate) torn_bytes: u64,
    snapshots: Vec<i64>,
}

/// A file of batches.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) base: i64,
    /// Where the next one begins.
    pub(crate) end: i64,
    /// The bytes that count, and whether the file has more.
    pub(crate) size: u64,
    pub(crate) is_torn: bool,
    /// Kafka does not write it again: a later one is there, and all of it is synced and committed.
    pub(crate) is_settled: bool,
}

impl Segment {
    pub(crate) fn batches(&self) -> Result<Batches<'_>> {
        Batches::open(&self.path, self.size, self.base..self.end)
    }

    /// An error unless it begins as a batch does.
    pub(crate) fn check_beginning(&self) -> Result<()> {
        self.batches()?.first_header().map(drop)
    }
}

/// The topic that a directory is of, if it says so.
pub(crate) fn topic_of(dir: &Path) -> Result<Option<Uuid>> {
    let text = text(&dir.join(PARTITION_METADATA))?.unwrap_or_default();
    let id = text.lines().find_map(|line| line.strip_prefix("topic_id: "));
    Ok(id.and_then(topic_id::decode))
}

impl Replica {
    /// `is_clean`: its broker has stopped in order.
    pub(crate) fn open(dir: &Path, marks: Checkpoints, is_clean: bool) -> Result<Self> {
        let (mut segments, mut snapshots) = (Vec::<Segment>::new(), Vec::new());
        for name in names(dir)? {
            if name.ends_with(".swap") {
                return Err(unfit(
                    dir,
                    "was being compacted when Kafka stopped: start Kafka and shut it down cleanly",
                ));
            }
            match parse_name(&name) {
                Some((base, LOG)) => {
                    if let Some(before) = segments.last_mut() {
                        (before.end, before.is_settled) = (base, base <= marks.synced.min(marks.committed));
                    }
                    let path = dir.join(&name);
                    segments.push(Segment {
                        size: fs::metadata(&path).map_err(reading(&path))?.len(),
                        path,
                        base,
                        end: i64::MAX,
                        is_torn: false,
                        is_settled: false,
                    });
                }
                Some((offset, SNAPSHOT)) => snapshots.push(offset),
                _ => {}
            }
        }
        let mut replica = Replica {
            dir: dir.to_owned(),
            marks,
            is_clean,
            end: segments.last().map_or(0, |last| last.base),
            epoch: -1,
            segments,
            torn_bytes: 0,
            snapshots,
        };
        replica.find_end(is_clean)?;
        replica.end = replica.end.max(marks.start);
        let (start, end) = (replica.start(), replica.end);
        replica.segments.retain(|it| it.base < end && it.end > start);
        Ok(replica)
    }

    /// Its first offset that is not deleted.
    pub(crate) fn start(&self) -> i64 {
        let first = self.segments.first().map_or(self.end, |first| first.base);
        first.max(self.marks.start)
    }

    /// Of its segments.
    pub(crate) fn bytes(&self) -> u64 {
        self.segments.iter().map(|it| it.size).sum()
    }

    /// The newest whole snapshot of its producers from which its batches go on, and its offset; else an empty one.
    pub(crate) fn producers(&self) -> Result<(Vec<u8>, i64)> {
        let first = self.segments.first().map_or(self.end, |first| first.base);
        for &offset in self.snapshots.iter().rev().filter(|it| (first..=self.end).contains(it)) {
            if let Some(snapshot) = self.producers_at(offset)? {
                return Ok((snapshot, offset));
            }
        }
        Ok((ProducerStates::new(0).encode_snapshot(), first))
    }

    /// The snapshot of its producers at this offset, if it has an intact one.
    pub(crate) fn producers_at(&self, offset: i64) -> Result<Option<Vec<u8>>> {
        if self.snapshots.binary_search(&offset).is_err() {
            return Ok(None);
        }
        let path = self.dir.join(format!("{offset:020}.{SNAPSHOT}"));
        let snapshot = fs::read(&path).map_err(reading(&path))?;
        Ok(Some(snapshot).filter(|it| ProducerStates::decode_snapshot(it, usize::MAX).is_ok()))
    }

    /// Reads from the last segment with a batch on; after a crash also all that may not be synced.
    fn find_end(&mut self, is_clean: bool) -> Result<()> {
        let last = self.segments.iter().rposition(|it| it.size > 0).unwrap_or(0);
        let unsynced = self.segments.partition_point(|it| it.end <= self.marks.synced);
        let first = if is_clean { last } else { last.min(unsynced) };
        for place in first..self.segments.len() {
            let segment = &self.segments[place];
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
                    Err(Error::Damaged { position, .. }) if !is_clean && self.end >= self.marks.synced => {
                        break Some(position);
                    }
                    Err(error) => return Err(error),
                }
            };
            if let Some(position) = torn_at {
                let before = self.bytes();
                self.segments.truncate(place + 1);
                let torn = &mut self.segments[place];
                (torn.size, torn.is_torn, torn.is_settled) = (position, true, false);
                self.torn_bytes = before - self.bytes();
                break;
            }
        }
        // A replica whose last segment is empty is as far as its last batch says.
        if let (-1, Some(segment)) = (self.epoch, self.segments.iter().rfind(|it| it.size > 0)) {
            let mut batches = segment.batches()?;
            while let Some(header) = batches.skip()? {
                self.epoch = header.leader_epoch;
            }
        }
        Ok(())
    }
}
