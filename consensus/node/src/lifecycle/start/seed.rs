//! A new data directory, made of topics and batches that were elsewhere: that of a node which has run alone, and stopped in order.
//!
//! Each log is written as one that another replica sends ([`installed`]), and then the metadata gets its topic. So the node that
//! makes the directory has opened every partition once.
//!
//! Unless a log is told of them, nothing is remembered of producers: one that has outlived its broker goes on at whatever sequence
//! number it has. Terms are skipped, so that a client which has seen later leaders than the batches tell of takes this one for the newest.
//!
//! With a [`SeedLayout`] the directory has one node's share of a cluster, and only the founder keeps the metadata.
//!
//! Until [`Seed::finish`] has returned the directory looks whole and is not: a [`NewDir`](crate::NewDir) keeps others from it.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use consensus::{FOUNDER, RemoteState, TERMS_SKIPPED, member_of, sole_voter};
use remote::Pointer;
use storage::disk::Disk;
use storage::journal::{EpochStart, GroupId, GroupState, HardState, JournalError, Record as JournalRecord};
use storage::leader_epochs::LeaderEpochs;
use storage::log::{IncomingError, IncomingLog, LOG, LogFiles, install_dir};
use storage::producer_state::ProducerStates;
use storage::record_batch::{BatchHeader, PREFIX_LEN, prefix};
use uuid::Uuid;

use super::{OpenNode, StartError};
use crate::base::clock::SystemClock;
use crate::config::{PartitionSettings, TopicSettings, metadata_partition};
use crate::data_dir::{WITH_LEVEL_2, WITH_TRANSACTIONS, mark_joining};
use crate::metadata::Decision;
use crate::metadata::decide::seeding::{self, SeedLayout};
use crate::metadata::features::{SUPPORTED, WEIR, finalize, has_level_2};
use crate::metadata::image::{Overrides, Partition, ResourceType};
use crate::metadata::record::{Record, TopicRecord};
use crate::node::Node;
use crate::reconciler::metadata_log::MetadataError;
use crate::store::partition::finish_install;
use crate::transport::Manifest;

/// A segment takes no batch beyond this size.
const SEGMENT_BYTES: u64 = 128 << 20;
/// Bytes that are written at once.
const WRITTEN_AT_ONCE: usize = 1 << 20;
/// A batch of the metadata takes no further topic beyond so many records.
const RECORDS_AT_ONCE: usize = 1_000;
/// The Raft index of the last entry in the files.
const LAST_INDEX: u64 = 1;

/// Why a directory is not made.
#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    /// The node.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A log.
    #[error(transparent)]
    Log(#[from] IncomingError),
    /// The journal.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The metadata.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// The name of a log.
    #[error("cannot create {0}: {1}")]
    Name(PathBuf, std::io::Error),
    /// What was written does not serve.
    #[error("cannot open {0}: {1}")]
    Unopened(String, String),
}

/// A topic of such a directory.
#[derive(Debug, Clone)]
pub struct SeedTopic {
    /// Its name, which is a valid one.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// What is set on it.
    pub settings: Overrides,
    /// How many partitions it has. Those without a log are empty.
    pub partitions: i32,
}

/// A data directory on its way.
#[derive(Debug, Clone)]
pub struct Seed {
    node: Arc<Node>,
}

/// The log of one partition on its way.
pub struct SeedLog {
    seed: Seed,
    group: GroupId,
    /// Its name when it is whole. Until then it has a short one: a topic's may leave no room for a suffix.
    dir: PathBuf,
    files: LogFiles,
    /// None while the log has no offsets.
    incoming: Option<IncomingLog>,
    start: i64,
    end: i64,
    /// The base offset and size of the segment that is being written.
    segment: Option<(i64, u64)>,
    /// Its file was given whole, and is only checked.
    is_given: bool,
    /// A snapshot of the producers, its offset, and the time.
    producers: (Vec<u8>, i64, i64),
    epochs: Vec<EpochStart>,
    unwritten: Vec<u8>,
    remote: Option<RemoteState>,
}

impl Seed {
    /// Begins in an empty directory.
    pub fn begin(disk: Arc<dyn Disk>, data_dir: PathBuf, node_id: i32, cluster_id: &str) -> Result<Self, SeedError> {
        let open = OpenNode {
            disk,
            data_dir,
            clock: Arc::new(SystemClock::default()),
            node_id,
            new_cluster_id: cluster_id.to_owned(),
            settings: Arc::new(KeepsAll(Arc::new(metadata_partition()))),
            metadata_settings: metadata_partition(),
            reserve_bytes: 0,
            retention_interval_ms: i64::from(i32::MAX),
            max_cached_bytes: u64::MAX,
        };
        let seed = Seed { node: open.run()? };
        // The logs may have transactions, though no coordinator tells of them.
        let raised = seed
            .node
            .metadata
            .keep_out_before(WITH_TRANSACTIONS, &seed.node.context);
        raised.map_err(StartError::from)?;
        let features = SUPPORTED.iter().map(|feature| feature.at_max());
        seed.commit(features.collect())?;
        Ok(seed)
    }

    /// Raises the directory to the highest `weir.version`, which [`SeedLog::add_unread`] requires.
    pub fn upgrade(&self) -> Result<(), SeedError> {
        let raised = self.node.metadata.keep_out_before(WITH_LEVEL_2, &self.node.context);
        raised.map_err(StartError::from)?;
        self.commit(vec![WEIR.at_max()])
    }

    /// Begins the log of a partition, which can be read from `start` on. Several are written side by side.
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
            is_given: false,
            producers: (ProducerStates::new(0).encode_snapshot(), i64::MAX, 0),
            epochs: Vec::new(),
            unwritten: Vec::new(),
            remote: None,
        }
    }

    /// All logs are finished: gives the metadata their topics and what else it is to have. On return all is durable.
    pub fn finish(self, topics: &[SeedTopic], others: Vec<Record>) -> Result<(), SeedError> {
        self.write_metadata(topics, others, |_| self.node.meta.node_id)
    }

    /// The same for one node of a cluster. The logs are those of which the layout names this node as the source.
    pub fn finish_share(self, topics: &[SeedTopic], others: Vec<Record>, layout: &SeedLayout) -> Result<(), SeedError> {
        self.upgrade()?;
        if self.node.meta.node_id == layout.founder() {
            return self.write_metadata(topics, [others, layout.records()].concat(), |group| {
                layout.source(group)
            });
        }
        // The metadata serves only to open each partition once.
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
        mut others: Vec<Record>,
        source: impl Fn(GroupId) -> i32,
    ) -> Result<(), SeedError> {
        if has_level_2(&self.node.image()) {
            // It would lower the level.
            others.retain(|record| *record != finalize());
        }
        let dir = self.node.data_dir();
        let named = self.node.disk().sync_dir(dir);
        named.map_err(|error| SeedError::Name(dir.to_owned(), error))?;
        let mut batch = Vec::new();
        let of_topics = topics.iter().map(|topic| Self::records_of(topic, &source));
        for records in of_topics.chain(others.into_iter().map(|record| vec![record])) {
            batch.extend(records);
            if batch.len() >= RECORDS_AT_ONCE {
                self.commit(std::mem::take(&mut batch))?;
            }
        }
        self.commit(batch)?;
        self.node.stop();
        if let Some((partition, reason)) = self.node.troubled().into_iter().next() {
            return Err(SeedError::Unopened(partition, reason));
        }
        self.node.journal().sync()?;
        Ok(())
    }

    fn records_of(topic: &SeedTopic, source: &impl Fn(GroupId) -> i32) -> Vec<Record> {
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

    /// On return the records are applied.
    fn commit(&self, records: Vec<Record>) -> Result<(), SeedError> {
        let proposal = self.node.propose(|_| Decision { records, response: () })?;
        while self.node.go_on() {}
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
    /// The offset behind the last batch.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Before its first segment: producers are remembered as this snapshot has them at this offset, and by the batches from there on.
    pub fn remember(&mut self, snapshot: Vec<u8>, offset: i64, now_ms: i64) {
        assert!(self.incoming.is_none(), "producers are told of after a batch");
        self.producers = (snapshot, offset, now_ms);
    }

    /// The next segment begins at this offset. `give` may make its file at a path, whole, and says whether it has. Then all its batches
    /// are still to be appended, with epochs that never go back; they are only checked, and the caller sees to the file's sync.
    pub fn roll(&mut self, base: i64, give: impl FnOnce(&Path) -> bool) -> Result<(), SeedError> {
        if self.segment.is_some() {
            self.end_segment(base)?;
        }
        self.incoming()?;
        let files = LogFiles::new(self.files.disk.clone(), install_dir(&self.files.dir));
        if !give(&files.path(base, LOG)) {
            return self.begin_segment(base);
        }
        (self.segment, self.is_given) = (Some((base, 0)), true);
        Ok(self.incoming()?.begin_given(base)?)
    }

    /// Adds a segment without reading it: see [`IncomingLog::add_unread`]. `give` makes its file at a path. `epochs` are the leader
    /// epochs of the whole log.
    pub fn add_unread(
        &mut self,
        (offsets, size): (Range<i64>, u64),
        epochs: &LeaderEpochs,
        aborted_from: Option<i64>,
        give: impl FnOnce(&Path) -> std::io::Result<()>,
    ) -> Result<(), SeedError> {
        assert!(
            has_level_2(&self.seed.node.image()),
            "an earlier release would take it for corrupt"
        );
        self.incoming()?;
        let path = LogFiles::new(self.files.disk.clone(), install_dir(&self.files.dir)).path(offsets.start, LOG);
        give(&path).map_err(|error| SeedError::Name(path, error))?;
        let new = epochs.entries().iter().skip(self.epochs.len());
        for entry in new.take_while(|entry| entry.start_offset < offsets.end) {
            let (term, start) = (entry.epoch as u64, entry.start_offset);
            self.incoming()?.begin_epoch(entry.epoch, start);
            self.epochs.push(EpochStart { term, start });
        }
        self.end = offsets.end;
        Ok(self.incoming()?.add_unread(offsets, size, aborted_from)?)
    }

    /// The partition has this remote log, which clients can read from `log_start` on. It requires [`Seed::upgrade`].
    ///
    /// A log that ends at offset 0 keeps no pointer: its first leader adopts the manifest.
    pub fn set_remote_log(&mut self, pointer: &Pointer, log_start: i64) {
        assert!(
            has_level_2(&self.seed.node.image()),
            "an earlier release knows no pointer"
        );
        assert!(
            self.start <= pointer.end() && pointer.end() <= self.end,
            "the logs have a gap"
        );
        let pointer = pointer.encode().into();
        self.remote = Some(RemoteState { pointer, log_start });
    }

    /// No batch has the offsets from the last one up to this.
    pub fn skip_to(&mut self, end: i64) {
        self.end = self.end.max(end);
    }

    /// Adds a batch at the offset that `header` has, which is not below the end; the first one may begin below the start. A leader
    /// epoch that goes back is replaced by the one before.
    pub fn append(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), SeedError> {
        let base = header.base_offset;
        if self.incoming.is_none() {
            self.begin_segment(self.start.min(base))?;
        }
        let is_full = |&(first, size): &(i64, u64)| {
            first < base && (size >= SEGMENT_BYTES || header.last_offset() - first > i64::from(i32::MAX))
        };
        if !self.is_given && self.segment.as_ref().is_some_and(is_full) {
            self.end_segment(base)?;
            self.begin_segment(base)?;
        }
        let known = self.epochs.last().map(|epoch| epoch.term as i32);
        let epoch = header.leader_epoch.max(known.unwrap_or(0));
        assert!(
            !self.is_given || epoch == header.leader_epoch,
            "a given file has another epoch than its log"
        );
        if known != Some(epoch) {
            self.incoming()?.begin_epoch(epoch, base);
            let term = epoch as u64;
            self.epochs.push(EpochStart { term, start: base });
        }
        self.unwritten.extend(prefix(base, header.batch_length, epoch));
        self.unwritten.extend_from_slice(&batch[PREFIX_LEN..]);
        if let Some((_, size)) = &mut self.segment {
            *size += batch.len() as u64;
        }
        self.end = header.next_offset();
        match self.unwritten.len() >= WRITTEN_AT_ONCE {
            true => self.write(),
            false => Ok(()),
        }
    }

    /// The log is whole, and its partition has had leaders up to this epoch. On return its files are durable.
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
        let manifest = Manifest {
            needed: (LAST_INDEX, term),
            end: self.end,
            index: LAST_INDEX,
            term,
            members: with_remote.unwrap_or(members).into(),
            members_index: LAST_INDEX,
            epochs: self.epochs,
            start_offset: self.start,
            segments: Vec::new(),
            producers: Bytes::new(),
            producers_from: self.end,
        };
        // Nothing is there that it would replace, so all logs share one sync of their names and of the journal.
        let renamed = node.disk().rename(&install_dir(&self.files.dir), &self.dir);
        renamed.map_err(|error| SeedError::Name(self.dir, error))?;
        let records = finish_install::records(&GroupState::default(), &manifest, segments);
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
        self.write()?;
        (self.segment, self.is_given) = (None, false);
        Ok(self.incoming()?.end_unannounced(end)?)
    }

    fn write(&mut self) -> Result<(), SeedError> {
        let batches = std::mem::take(&mut self.unwritten);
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

/// While the directory is made nothing expires and nothing is cleaned, whatever is set.
struct KeepsAll(Arc<PartitionSettings>);

impl TopicSettings for KeepsAll {
    fn partition_settings(&self, _: &str, _: &Overrides, _: &Overrides) -> Arc<PartitionSettings> {
        self.0.clone()
    }
}
