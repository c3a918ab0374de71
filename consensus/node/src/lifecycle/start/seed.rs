//! Builds a new data directory from existing topics and batches. The result looks like that of a cleanly stopped
//! standalone node.
//!
//! Each log is written as in a snapshot install, and then its topic is added to the metadata. So the node that builds
//! the directory opens every partition once.
//!
//! Without a producer snapshot no producer state is kept, so a surviving producer continues at its current sequence
//! number. Terms are skipped, so that a client that has seen later leader epochs than those in the batches still
//! accepts the new leader.
//!
//! With a [`SeedLayout`] the directory holds one node's share of a cluster; only the bootstrap node keeps the metadata.
//!
//! Until [`Seed::finish`] returns, the directory only looks complete. A [`NewDir`](crate::NewDir) prevents its use.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use consensus::{FOUNDER, RemoteState, TERMS_SKIPPED, member_of, sole_voter};
use storage::disk::Disk;
use storage::journal::{EpochStart, GroupId, GroupState, HardState, JournalError, Record as JournalRecord};
use storage::leader_epochs::LeaderEpochs;
use storage::log::{IncomingError, IncomingLog, LOG, LogFiles, install_dir};
use storage::producer_state::ProducerStates;
use storage::record_batch::{BatchHeader, PREFIX_LEN, prefix};
use tiered_storage::Pointer;
use uuid::Uuid;
use weir_settings::{PartitionSettings, TopicSettings, metadata_partition};

use super::{OpenNode, StartError};
use crate::base::clock::SystemClock;
use crate::data_dir::mark_joining;
use crate::metadata::Decision;
use crate::metadata::decide::seeding::{self, SeedLayout};
use crate::metadata::features::SUPPORTED;
use crate::metadata::image::{Overrides, Partition, ResourceType};
use crate::metadata::record::{Record, TopicRecord};
use crate::node::Node;
use crate::reconciler::metadata_log::MetadataError;
use crate::store::partition::finish_install;
use crate::transport::Manifest;

/// The size at which a segment is rolled.
const SEGMENT_BYTES: u64 = 128 << 20;
const WRITE_BUFFER_BYTES: usize = 1 << 20;
/// A metadata batch is committed when it reaches this many records. A topic is never split across batches.
const METADATA_BATCH_RECORDS: usize = 1_000;

#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Log(#[from] IncomingError),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// A file or directory of a log could not be created, renamed or synced.
    #[error("cannot create {0}: {1}")]
    Name(PathBuf, std::io::Error),
    /// A partition that was written cannot be opened.
    #[error("cannot open {0}: {1}")]
    Unopened(String, String),
}

/// A topic to create in the seeded directory.
#[derive(Debug, Clone)]
pub struct SeedTopic {
    /// Must be a valid topic name.
    pub name: String,
    pub id: Uuid,
    /// The topic's config overrides.
    pub settings: Overrides,
    /// The partition count. Partitions without a log are created empty.
    pub partitions: i32,
}

/// A data directory under construction.
#[derive(Debug, Clone)]
pub struct Seed {
    node: Arc<Node>,
}

/// A partition log under construction.
pub struct SeedLog {
    seed: Seed,
    group: GroupId,
    /// The final path. The temporary name uses the topic id, because a topic name may be too long for a suffix.
    dir: PathBuf,
    files: LogFiles,
    /// None while the log has no offsets.
    incoming: Option<IncomingLog>,
    start: i64,
    end: i64,
    /// The base offset and size of the segment that is being written.
    segment: Option<(i64, u64)>,
    /// The caller supplied the current segment's file, so its batches are only validated.
    is_supplied: bool,
    /// The producer snapshot, its offset, and the current time.
    producers: (Vec<u8>, i64, i64),
    epochs: Vec<EpochStart>,
    buffer: Vec<u8>,
    remote: Option<RemoteState>,
}

impl Seed {
    /// Starts seeding an empty directory.
    pub fn begin(disk: Arc<dyn Disk>, data_dir: PathBuf, node_id: i32, cluster_id: &str) -> Result<Self, SeedError> {
        let open = OpenNode {
            disk,
            data_dir,
            clock: Arc::new(SystemClock::default()),
            node_id,
            new_cluster_id: cluster_id.to_owned(),
            settings: Arc::new(NoCleanup(Arc::new(metadata_partition()))),
            metadata_settings: metadata_partition(),
            reserve_bytes: 0,
            retention_interval_ms: i64::from(i32::MAX),
            max_cached_bytes: u64::MAX,
        };
        let seed = Seed { node: open.run()? };
        let features = SUPPORTED.iter().map(|feature| feature.at_max());
        seed.commit(features.collect())?;
        Ok(seed)
    }

    /// Starts a partition's log with the log start offset `start`. Several logs can be written concurrently.
    pub fn log(&self, topic: &str, group: GroupId, start: i64) -> SeedLog {
        let named = |name: &str| self.node.data_dir().join(format!("{name}-{}", group.partition));
        SeedLog {
            seed: self.clone(),
            group,
            dir: named(topic),
            files: LogFiles::new(self.node.disk().clone(), named(&group.topic_id.to_string())),
            incoming: None,
            start,
            end: start,
            segment: None,
            is_supplied: false,
            producers: (ProducerStates::new(0).encode_snapshot(), i64::MAX, 0),
            epochs: Vec::new(),
            buffer: Vec::new(),
            remote: None,
        }
    }

    /// Durably writes the topics and the records in `others` to the metadata. All logs must be finished.
    pub fn finish(self, topics: &[SeedTopic], others: Vec<Record>) -> Result<(), SeedError> {
        self.write_metadata(topics, others, |_| self.node.meta.node_id)
    }

    /// Like [`Self::finish`], for one node of a cluster. It holds the logs for which `layout` names it as the source.
    pub fn finish_share(self, topics: &[SeedTopic], others: Vec<Record>, layout: &SeedLayout) -> Result<(), SeedError> {
        if self.node.meta.node_id == layout.founder() {
            return self.write_metadata(topics, [others, layout.records()].concat(), |group| {
                layout.source(group)
            });
        }
        // Only the bootstrap node keeps the metadata. The others write it to open each partition once, and then remove
        // it.
        self.write_metadata(topics, Vec::new(), |group| layout.source(group))?;
        let (node, metadata) = (&self.node, self.node.hosted.metadata());
        metadata.close();
        node.journal().append(&[(metadata.id, JournalRecord::GroupRemoved)])?;
        node.journal().stopped()?;
        let (disk, dir) = (node.disk(), &metadata.reader().files().dir);
        let removed = disk.remove_dir_all(dir).and_then(|()| disk.sync_dir(node.data_dir()));
        removed.map_err(|error| SeedError::Name(node.data_dir().to_owned(), error))?;
        let id = seeding::directory_id(layout.fingerprint(), Uuid::new_v4().as_u64_pair().1);
        Ok(mark_joining(&**disk, node.data_dir(), id).map_err(StartError::from)?)
    }

    /// `source` returns the node that has a partition's log.
    fn write_metadata(
        &self,
        topics: &[SeedTopic],
        others: Vec<Record>,
        source: impl Fn(GroupId) -> i32,
    ) -> Result<(), SeedError> {
        let dir = self.node.data_dir();
        let named = self.node.disk().sync_dir(dir);
        named.map_err(|error| SeedError::Name(dir.to_owned(), error))?;
        let mut batch = Vec::new();
        let of_topics = topics.iter().map(|topic| Self::topic_records(topic, &source));
        for records in of_topics.chain(others.into_iter().map(|record| vec![record])) {
            batch.extend(records);
            if batch.len() >= METADATA_BATCH_RECORDS {
                self.commit(std::mem::take(&mut batch))?;
            }
        }
        self.commit(batch)?;
        self.node.stop();
        if let Some((partition, reason)) = self.node.faults().into_iter().next() {
            return Err(SeedError::Unopened(partition, reason));
        }
        self.node.journal().sync()?;
        Ok(())
    }

    fn topic_records(topic: &SeedTopic, source: &impl Fn(GroupId) -> i32) -> Vec<Record> {
        let head = Record::Topic(TopicRecord {
            name: topic.name.clone(),
            topic_id: topic.id,
        });
        let settings = topic
            .settings
            .iter()
            .map(|(name, value)| Record::config(ResourceType::Topic, &topic.name, name, Some(value)));
        let partitions = (0..topic.partitions).map(|index| {
            let node = [source(GroupId::new(topic.id, index))];
            Record::Partition(Partition::created(&node, &node).record(topic.id, index))
        });
        [head].into_iter().chain(settings).chain(partitions).collect()
    }

    /// Proposes the records and waits until they are applied.
    fn commit(&self, records: Vec<Record>) -> Result<(), SeedError> {
        let proposal = self.node.propose(|_| Decision { records, response: () })?;
        while self.node.run_once() {}
        match proposal
            .end
            .is_none_or(|end| *self.node.applied().borrow() >= end.offset)
        {
            true => Ok(()),
            false => Err(MetadataError::OutOfService.into()),
        }
    }
}

impl SeedLog {
    /// The log end offset.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Sets the producer snapshot at `offset`; later batches are applied on top of it. Call before the first segment.
    pub fn remember(&mut self, snapshot: Vec<u8>, offset: i64, now_ms: i64) {
        assert!(
            self.incoming.is_none(),
            "the producer snapshot must be set before the first batch"
        );
        self.producers = (snapshot, offset, now_ms);
    }

    /// Starts a segment at `base`. `supply` may create the complete file at the given path, and returns whether it did.
    /// If so, the caller must sync the file and still append its batches for validation, with non-decreasing epochs.
    pub fn roll(&mut self, base: i64, supply: impl FnOnce(&Path) -> bool) -> Result<(), SeedError> {
        if self.segment.is_some() {
            self.end_segment(base)?;
        }
        self.incoming()?;
        let files = LogFiles::new(self.files.disk.clone(), install_dir(&self.files.dir));
        if !supply(&files.path(base, LOG)) {
            return self.begin_segment(base);
        }
        (self.segment, self.is_supplied) = (Some((base, 0)), true);
        Ok(self.incoming()?.begin_existing(base)?)
    }

    /// Adds a segment without reading it: see [`IncomingLog::add_unread`]. `supply` creates the file at the given path.
    /// `epochs` are the leader epochs of the whole log.
    pub fn add_unread(
        &mut self,
        (offsets, size): (Range<i64>, u64),
        epochs: &LeaderEpochs,
        aborted_from: Option<i64>,
        supply: impl FnOnce(&Path) -> std::io::Result<()>,
    ) -> Result<(), SeedError> {
        self.incoming()?;
        let path = LogFiles::new(self.files.disk.clone(), install_dir(&self.files.dir)).path(offsets.start, LOG);
        supply(&path).map_err(|error| SeedError::Name(path, error))?;
        let new = epochs.entries().iter().skip(self.epochs.len());
        for entry in new.take_while(|entry| entry.start_offset < offsets.end) {
            let (term, start) = (entry.epoch as u64, entry.start_offset);
            self.incoming()?.begin_epoch(entry.epoch, start);
            self.epochs.push(EpochStart { term, start });
        }
        self.end = offsets.end;
        Ok(self.incoming()?.add_unread(offsets, size, aborted_from)?)
    }

    /// Attaches a remote log, readable from `log_start`.
    ///
    /// A log that ends at offset 0 keeps no pointer: its first leader adopts the manifest.
    pub fn set_remote_log(&mut self, pointer: &Pointer, log_start: i64) {
        assert!(
            self.start <= pointer.end() && pointer.end() <= self.end,
            "the logs have a gap"
        );
        let pointer = pointer.encode().into();
        self.remote = Some(RemoteState { pointer, log_start });
    }

    /// Advances the log end offset, leaving an offset gap.
    pub fn skip_to(&mut self, end: i64) {
        self.end = self.end.max(end);
    }

    /// Appends a batch at its own base offset, which must not be below the log end; only the first batch may begin
    /// below the log start. A decreasing leader epoch is replaced by the previous one.
    pub fn append(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), SeedError> {
        let base = header.base_offset;
        if self.incoming.is_none() {
            self.begin_segment(self.start.min(base))?;
        }
        let is_full = |&(first, size): &(i64, u64)| {
            first < base && (size >= SEGMENT_BYTES || header.last_offset() - first > i64::from(i32::MAX))
        };
        if !self.is_supplied && self.segment.as_ref().is_some_and(is_full) {
            self.end_segment(base)?;
            self.begin_segment(base)?;
        }
        let known = self.epochs.last().map(|epoch| epoch.term as i32);
        let epoch = header.leader_epoch.max(known.unwrap_or(0));
        assert!(
            !self.is_supplied || epoch == header.leader_epoch,
            "the leader epoch decreases in a supplied segment"
        );
        if known != Some(epoch) {
            self.incoming()?.begin_epoch(epoch, base);
            let term = epoch as u64;
            self.epochs.push(EpochStart { term, start: base });
        }
        self.buffer.extend(prefix(base, header.batch_length, epoch));
        self.buffer.extend_from_slice(&batch[PREFIX_LEN..]);
        if let Some((_, size)) = &mut self.segment {
            *size += batch.len() as u64;
        }
        self.end = header.next_offset();
        match self.buffer.len() >= WRITE_BUFFER_BYTES {
            true => self.write_buffered_batches(),
            false => Ok(()),
        }
    }

    /// Completes the log and syncs its files. `leader_epoch` is the partition's highest known epoch.
    pub fn finish(mut self, leader_epoch: i32) -> Result<(), SeedError> {
        let last = self.epochs.last().map_or(0, |epoch| epoch.term);
        let term = last.max(leader_epoch.max(0) as u64) + TERMS_SKIPPED;
        let node = self.seed.node.clone();
        let group = self.group;
        if self.end == 0 {
            let state = JournalRecord::HardState(HardState { term, vote: 0 });
            node.journal().append(&[(group, state)])?;
            return Ok(());
        }
        if self.segment.is_some() {
            self.end_segment(self.end)?;
        }
        let segments = self.take_incoming()?.finish(self.end)?;
        let members = sole_voter(member_of(node.meta.node_id, FOUNDER));
        let with_remote = self.remote.map(|remote| remote.with_membership(&members));
        let manifest = Manifest::of_new_log(self.start..self.end, term, with_remote.unwrap_or(members), self.epochs);
        // No existing log is replaced, so all logs can share one directory sync and one journal sync.
        let renamed = node.disk().rename(&install_dir(&self.files.dir), &self.dir);
        renamed.map_err(|error| SeedError::Name(self.dir, error))?;
        let records = finish_install::journal_records(&GroupState::default(), &manifest, segments);
        let records = records.chain([JournalRecord::Installed { is_in_place: true }]);
        node.journal()
            .append(&records.map(|record| (group, record)).collect::<Vec<_>>())?;
        Ok(())
    }

    fn begin_segment(&mut self, base: i64) -> Result<(), SeedError> {
        self.segment = Some((base, 0));
        Ok(self.incoming()?.begin_unannounced(base)?)
    }

    fn end_segment(&mut self, end: i64) -> Result<(), SeedError> {
        self.write_buffered_batches()?;
        (self.segment, self.is_supplied) = (None, false);
        Ok(self.incoming()?.end_unannounced(end)?)
    }

    fn write_buffered_batches(&mut self) -> Result<(), SeedError> {
        let batches = std::mem::take(&mut self.buffer);
        Ok(self.incoming()?.write(&batches)?)
    }

    fn incoming(&mut self) -> Result<&mut IncomingLog, IncomingError> {
        let incoming = self.take_incoming()?;
        Ok(self.incoming.insert(incoming))
    }

    fn take_incoming(&mut self) -> Result<IncomingLog, IncomingError> {
        let (snapshot, offset, now_ms) = &self.producers;
        let begin = || IncomingLog::begin(&self.files, &[], &[], (snapshot, *offset), *now_ms);
        self.incoming.take().map_or_else(begin, Ok)
    }
}

/// Disables retention and compaction during seeding, regardless of topic configs.
struct NoCleanup(Arc<PartitionSettings>);

impl TopicSettings for NoCleanup {
    fn partition_settings(&self, _: &str, _: &Overrides, _: &Overrides) -> Arc<PartitionSettings> {
        self.0.clone()
    }
}
