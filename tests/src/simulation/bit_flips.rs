//! Flips bits, while the power is off, in files other than the segments of user topics.
//!
//! A corrupt derived file must cause no data loss and no wrong response, so all checks continue unchanged. Corruption
//! in any other file must be harmless or detected: the node does not start, the partition is quarantined, or the groups
//! have no coordinator. Nothing may be deleted or truncated, so all data is back after the bit is restored.

use std::path::{Path, PathBuf};

use node::METADATA_TOPIC_ID;
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use storage::journal::GroupId;
use storage::log::{INDEX, LEADER_EPOCH_CHECKPOINT, LOG, PARTITION_METADATA, SNAPSHOT, TIME_INDEX, parse_name};

use super::faults::StopKind;
use super::report::Broken;
use super::world::{DATA, World};

/// The checkpoint that saves a group coordinator from replaying its whole log.
const GROUP_CHECKPOINT: &str = "group-checkpoint";
const JOURNAL_DIR: &str = "journal";
/// The size of a journal file's header. `JOURNAL_UNCOUNTED` is the part of each write's header that its length field
/// excludes.
const JOURNAL_HEADER: usize = 24;
const JOURNAL_UNCOUNTED: usize = 8;
/// Offset, in a journal write's header, of the file's previously synced length.
const JOURNAL_SYNCED_END: usize = 16;

/// The kind of file to corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// Offset index, time index, producer snapshot, leader epoch checkpoint or group checkpoint.
    Derived,
    /// `partition.metadata`, which has the directory's topic id.
    PartitionMetadata,
    Offsets,
    MetadataLog,
    Journal,
}

impl FileKind {
    fn name(self) -> &'static str {
        match self {
            FileKind::Derived => "flipped bits in derived files",
            FileKind::PartitionMetadata => "flipped bits in partition.metadata",
            FileKind::Offsets => "flipped bits in __consumer_offsets",
            FileKind::MetadataLog => "flipped bits in the metadata log",
            FileKind::Journal => "flipped bits in the journal",
        }
    }
}

/// An injected bit flip.
#[derive(Debug, Clone)]
pub(crate) struct Flip {
    pub(crate) kind: FileKind,
    /// The partition that owns the file.
    group: Option<GroupId>,
    path: PathBuf,
    position: usize,
    bit: u8,
    flipped: u8,
}

/// A file that may be corrupted within its first `limit` bytes.
struct Candidate {
    kind: FileKind,
    group: Option<GroupId>,
    path: PathBuf,
    limit: usize,
}

impl World {
    /// Cuts the power, flips a bit in a random internal file, and restarts the node.
    pub(crate) fn corrupt_internal_file(&mut self) -> Result<(), Broken> {
        let kinds = [
            FileKind::Derived,
            FileKind::Derived,
            FileKind::PartitionMetadata,
            FileKind::Offsets,
            FileKind::MetadataLog,
            FileKind::Journal,
        ];
        let kind = kinds[self.random.below(kinds.len() as u64) as usize];
        let is_flipped = self.partitions.values().any(|model| model.flipped.is_some());
        // Skip encrypted runs: choosing the position requires the file's plaintext.
        if is_flipped || self.keys.is_some() || self.planned_stop.is_some() || self.had_disk_fault() || self.faults.disk
        {
            return Ok(());
        }
        self.sync_everything()?;
        let candidates = self.candidates(kind);
        let Some(index) = self.random.index(candidates.len()) else {
            return Ok(());
        };
        self.heal_disk();
        self.crash(StopKind::PowerCut);
        if !self.flip_in(&candidates[index]) {
            return Ok(());
        }
        self.report.fault(kind.name());
        self.start()?;
        self.run_with_flip()?;
        if kind == FileKind::Derived {
            self.flip = None;
            return Ok(());
        }
        if self.running.is_some() {
            self.crash(StopKind::Kill);
        }
        self.undo_flip();
        self.start()?;
        self.fetch_all_offsets()?;
        self.poll_responses()
    }

    /// Syncs all written data and records that in the journal, so recovery must not truncate any of it.
    fn sync_everything(&mut self) -> Result<(), Broken> {
        self.finish_passes();
        self.flush();
        self.clock.advance(1_000);
        self.run_maintenance()?;
        self.flush();
        if let Some(running) = &self.running {
            // A failure shows up as an outdated synced mark.
            let _ = running.node.journal().sync();
        }
        self.poll_responses()
    }

    fn candidates(&self, kind: FileKind) -> Vec<Candidate> {
        let Some(node) = self.node() else { return Vec::new() };
        let topics = node.topics().load_full();
        let mut found = Vec::new();
        let metadata = node.metadata_partition();
        let all = topics.partitions().chain([&metadata]);
        for partition in all.filter(|partition| partition.out_of_service().is_none()) {
            let Some(mark) = node.journal().group(partition.id).and_then(|state| state.synced_mark) else {
                continue;
            };
            if mark.next_offset != partition.reader().end_offset() || mark.next_offset == 0 {
                continue;
            }
            let files = partition.reader().files();
            let is_metadata = partition.id.topic_id == METADATA_TOPIC_ID;
            let is_offsets = &*partition.topic == CONSUMER_OFFSETS_TOPIC;
            let mut add = |path: PathBuf, limit: usize| {
                let group = Some(partition.id);
                found.push(Candidate {
                    kind,
                    group,
                    path,
                    limit,
                });
            };
            match kind {
                FileKind::Derived => {
                    let names = self.disk.peek_names(&files.dir).unwrap_or_default();
                    let reader = partition.reader();
                    let is_whole = reader.start_offset() == 0 && reader.first_uncleaned() == 0;
                    for name in names.iter().filter(|name| is_derived(name, is_whole)) {
                        add(files.dir.join(name), usize::MAX);
                    }
                }
                FileKind::PartitionMetadata if !is_metadata => add(files.dir.join(PARTITION_METADATA), usize::MAX),
                FileKind::Offsets if is_offsets => add_segments(partition, mark, &mut add),
                FileKind::MetadataLog if is_metadata => add_segments(partition, mark, &mut add),
                _ => {}
            }
        }
        if kind == FileKind::Journal {
            let dir = Path::new(DATA).join(JOURNAL_DIR);
            let names = self.disk.peek_names(&dir).unwrap_or_default();
            found.extend(names.last().map(|name| Candidate {
                kind,
                group: None,
                path: dir.join(name),
                limit: usize::MAX,
            }));
        }
        found
    }

    /// Flips a bit in what is left of the file after the power cut. Returns whether it did.
    fn flip_in(&mut self, candidate: &Candidate) -> bool {
        let Candidate {
            kind,
            group,
            path,
            limit,
        } = candidate;
        let Ok(content) = self.disk.peek_device(path) else {
            return false;
        };
        let mut limit = content.len().min(*limit);
        if *kind == FileKind::Journal {
            limit = limit.min(journal_synced_len(&content));
        }
        let position = self.random.below(limit as u64) as usize;
        let bit = self.random.below(8) as u8;
        let Some(byte) = content.get(position).filter(|_| limit > 0) else {
            return false;
        };
        if self.disk.flip_bit(path, position as u64, bit).is_err() {
            return false;
        }
        self.disk.drop_cache();
        self.trace(format!("flips bit {bit} of byte {position} of {}", path.display()));
        self.flip = Some(Flip {
            kind: *kind,
            group: *group,
            path: path.clone(),
            position,
            bit,
            flipped: byte ^ (1 << bit),
        });
        if let Some(model) = group
            .filter(|_| *kind == FileKind::PartitionMetadata)
            .and_then(|id| self.partitions.get_mut(&id))
        {
            model.flipped = Some(0);
        }
        true
    }

    /// Restores the flipped bit, unless the file has been rewritten.
    pub(crate) fn undo_flip(&mut self) {
        let Some(flip) = self.flip.take() else { return };
        let content = self.disk.peek_device(&flip.path).unwrap_or_default();
        if content.get(flip.position) == Some(&flip.flipped) {
            let undone = self.disk.flip_bit(&flip.path, flip.position as u64, flip.bit);
            self.trace(format!("the flipped bit is restored: {undone:?}"));
        }
        self.disk.drop_cache();
        if let Some(model) = flip.group.and_then(|id| self.partitions.get_mut(&id)) {
            model.flipped = None;
        }
    }

    /// Whether the flipped bit justifies taking this partition offline.
    pub(crate) fn may_be_quarantined(&self, id: GroupId) -> bool {
        let quarantines = |flip: &&Flip| matches!(flip.kind, FileKind::PartitionMetadata | FileKind::Offsets);
        self.flip
            .as_ref()
            .filter(quarantines)
            .is_some_and(|flip| flip.group == Some(id))
    }

    /// Whether the flipped bit justifies a failed start.
    pub(crate) fn may_not_start(&self) -> bool {
        let refuses = |flip: &Flip| matches!(flip.kind, FileKind::MetadataLog | FileKind::Journal);
        self.flip.as_ref().is_some_and(refuses)
    }

    /// Runs a short client workload while the bit is flipped.
    fn run_with_flip(&mut self) -> Result<(), Broken> {
        self.fetch_all_offsets()?;
        for _ in 0..4 {
            if self.running.is_none() || self.is_stopped() {
                break;
            }
            self.check_lookups()?;
            self.produce()?;
            self.commit_offset()?;
            self.flush();
            self.poll_responses()?;
        }
        self.stop_if_planned();
        Ok(())
    }
}

/// Whether the file can be rebuilt from the log. As in Kafka, a producer snapshot is the only record of producers whose
/// batches have expired.
fn is_derived(name: &str, is_whole: bool) -> bool {
    match parse_name(name) {
        Some((_, INDEX | TIME_INDEX)) => true,
        Some((_, SNAPSHOT)) => is_whole,
        Some(_) => false,
        None => [LEADER_EPOCH_CHECKPOINT, GROUP_CHECKPOINT].contains(&name),
    }
}

/// Adds the synced part of each segment as a candidate.
fn add_segments(partition: &node::Partition, mark: storage::journal::SyncedMark, add: &mut impl FnMut(PathBuf, usize)) {
    let reader = partition.reader();
    for segment in reader.segments().iter() {
        let base = segment.base_offset();
        let limit = match base.cmp(&mark.segment_base) {
            std::cmp::Ordering::Less => segment.size(),
            std::cmp::Ordering::Equal => mark.position,
            std::cmp::Ordering::Greater => continue,
        };
        add(reader.files().path(base, LOG), limit as usize);
    }
}

/// The highest synced length recorded by any write in a journal file.
fn journal_synced_len(content: &[u8]) -> usize {
    let number = |at: usize, len: usize| -> Option<usize> {
        let bytes = content.get(at..at + len)?;
        Some(bytes.iter().fold(0, |number, &byte| number << 8 | usize::from(byte)))
    };
    let mut synced = 0;
    let mut at = JOURNAL_HEADER;
    while let (Some(length), Some(end)) = (number(at, 4), number(at + JOURNAL_SYNCED_END, 8)) {
        if length == 0 {
            break;
        }
        synced = synced.max(end);
        at += length + JOURNAL_UNCOUNTED;
    }
    synced
}
