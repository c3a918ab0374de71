//! The state of a single-node run: the node, its disk and clock, the clients and their models.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::{CleanRound, FlushPass, Node, Partition};
use storage::disk::SimulatedDisk;
use storage::journal::GroupId;
use weir_coordinator::coordinator::Coordinators;

use super::Options;
use super::bit_flips::Flip;
use super::clients::compacted::is_compacted;
use super::clients::groups::GroupClients;
use super::clients::members::Members;
use super::clients::metadata::MetadataClient;
use super::clients::producer::{Producer, WaitingProduce};
use super::clients::staged::StagedProduce;
use super::clock::SimulatedClock;
use super::encryption::Keys;
use super::faults::{FaultHistory, PlannedStop};
use super::model::{Compacted, PartitionModel, SentBatch};
use super::random::Random;
use super::report::{Broken, Report, STOPPED_WHILE_STAGED};
use super::trace::Trace;

pub(crate) const DATA: &str = "/data";

/// A node that is up.
pub(crate) struct Running {
    pub(crate) node: Arc<Node>,
    pub(crate) coordinators: Arc<Coordinators>,
    /// In-flight flush passes, and whether each is synced.
    pub(crate) passes: VecDeque<(FlushPass, bool)>,
    /// The compaction round in progress.
    pub(crate) cleaning: Option<CleanRound>,
}

pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) random: Random,
    pub(crate) disk: SimulatedDisk,
    /// `Some` if the data directory is encrypted.
    pub(crate) keys: Option<Keys>,
    pub(crate) has_ring: bool,
    pub(crate) clock: Arc<SimulatedClock>,
    pub(crate) running: Option<Running>,
    pub(crate) planned_stop: Option<PlannedStop>,
    pub(crate) faults: FaultHistory,
    /// An injected bit flip outside the segments of user topics.
    pub(crate) flip: Option<Flip>,
    pub(crate) partitions: BTreeMap<GroupId, PartitionModel>,
    pub(crate) compacted: BTreeMap<GroupId, Compacted>,
    pub(crate) sent: BTreeMap<u64, SentBatch>,
    pub(crate) producers: Vec<Producer>,
    pub(crate) staged: Vec<StagedProduce>,
    pub(crate) waiting: Vec<WaitingProduce>,
    pub(crate) metadata: MetadataClient,
    pub(crate) groups: GroupClients,
    pub(crate) members: Members,
    pub(crate) report: Report,
    pub(crate) trace: Trace,
    /// Counter for generating UUIDs.
    pub(crate) next_id: u128,
    pub(crate) next_token: u64,
    /// The run's `weir.reserve.bytes`; often 0.
    pub(crate) reserve_bytes: u64,
}

impl World {
    pub(crate) fn new(seed: u64, options: Options) -> Self {
        let disk = SimulatedDisk::new(seed ^ 0x5eed);
        disk.record_trace();
        let mut random = Random::new(seed);
        // In some runs the filesystem cannot be synced as a whole, so each file is synced separately.
        disk.set_synced_whole(random.percent(75));
        let reserve_bytes = match random.percent(30) {
            true => random.between(20_000, 40_000),
            false => 0,
        };
        World {
            seed,
            random,
            disk,
            keys: options.is_encrypted.then(|| Keys::new(seed)),
            has_ring: options.has_ring,
            clock: Arc::new(SimulatedClock::new()),
            running: None,
            planned_stop: None,
            faults: FaultHistory::default(),
            flip: None,
            partitions: BTreeMap::new(),
            compacted: BTreeMap::new(),
            sent: BTreeMap::new(),
            producers: Vec::new(),
            staged: Vec::new(),
            waiting: Vec::new(),
            metadata: MetadataClient::default(),
            groups: GroupClients::default(),
            members: Members::default(),
            report: Report {
                seeds: 1,
                ..Report::default()
            },
            trace: Trace::new(options.is_verbose),
            next_id: 1_000,
            next_token: 1,
            reserve_bytes,
        }
    }

    pub(crate) fn into_report(mut self) -> Report {
        for (fault, count) in self.disk.fault_counts() {
            *self.report.faults.entry(format!("disk: {fault:?}")).or_default() += count;
        }
        self.trace.number(self.disk.trace_hash().unwrap_or(0));
        self.report.trace = self.trace.hash();
        self.report
    }

    pub(crate) fn trace(&mut self, line: impl AsRef<str>) {
        self.trace.line(line.as_ref());
    }

    pub(crate) fn data_dir() -> PathBuf {
        Path::new(DATA).to_path_buf()
    }

    pub(crate) fn node(&self) -> Option<Arc<Node>> {
        self.running.as_ref().map(|running| running.node.clone())
    }

    /// The open partitions of uncompacted user topics.
    pub(crate) fn user_partitions(&self) -> Vec<Arc<Partition>> {
        let Some(running) = &self.running else {
            return Vec::new();
        };
        let topics = running.node.topics().load_full();
        topics
            .partitions()
            .filter(|partition| !partition.topic.starts_with("__") && !is_compacted(&partition.topic))
            .cloned()
            .collect()
    }

    /// The model of a partition, created on first use.
    pub(crate) fn model(&mut self, partition: &Partition) -> &mut PartitionModel {
        let model = self
            .partitions
            .entry(partition.id)
            .or_insert_with(|| PartitionModel::new(&partition.topic));
        let log = &partition.settings().log;
        let retention = (log.retention_ms, log.retention_bytes);
        if !model.retentions.contains(&retention) {
            model.retentions.push(retention);
        }
        model
    }

    /// Handles the responses that have arrived. A crashed node delivers none.
    pub(crate) fn poll_responses(&mut self) -> Result<(), Broken> {
        if self.is_stopped() {
            return Ok(());
        }
        self.poll_staged()?;
        self.poll_produces()?;
        self.poll_metadata()?;
        self.poll_offset_requests()?;
        self.poll_members()
    }

    /// Drops all pending requests when the node stops.
    pub(crate) fn disconnect_clients(&mut self) {
        self.staged
            .drain(..)
            .for_each(|_| self.report.outcome(STOPPED_WHILE_STAGED));
        self.waiting.clear();
        self.producers.iter_mut().for_each(Producer::disconnect);
        self.metadata.disconnect();
        self.groups.disconnect();
        self.members.disconnect();
    }
}
