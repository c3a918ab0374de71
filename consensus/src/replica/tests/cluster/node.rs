//! A simulated node: a persistent disk, and a process with a journal and a replica.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use storage::disk::simulated::{CrashOptions, Keep};
use storage::disk::{Disk, SimulatedDisk};
use storage::journal::{GroupId, Journal};
use storage::log::{HeaderWalk, LogConfig, LogError, LogFiles, Recovery, Step, StopKind, TailMemory};
use storage::record_batch::{BatchHeader, ProducedBatch};
use uuid::Uuid;

use super::history::History;
use super::ring::RetainedRing;
use crate::{
    Append, AppendError, BatchEnd, CommitStatus, Durability, OpenReplica, Outbound, PeerMessage, Replica, ReplicaFlush,
    RingFlush, Role, member_of,
};

const DATA: &str = "data";
/// With a ring, the segments are synced once per this many flush passes.
const DRAIN_EVERY: u64 = 40;
pub(super) const PARTITION: &str = "data/topic-0";

fn group() -> GroupId {
    GroupId {
        topic_id: Uuid::from_u128(7),
        partition: 0,
    }
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: u64,
    /// The replica epoch, incremented each time the replica is wiped.
    epoch: u32,
    /// Simulates a stalled disk: no sync completes.
    pub(super) hangs: bool,
    pub(super) disk: SimulatedDisk,
    pub(super) ring: Option<RetainedRing>,
    process: Option<Process>,
    /// Incremented at each process start.
    pub(super) incarnation: u64,
    /// The offset up to which the disk has confirmed syncs. Truncation lowers it.
    pub(super) synced_end: i64,
    /// The disk operation count at which the machine halts.
    halts_at: Option<u64>,
}

struct Process {
    journal: Arc<Journal>,
    replica: Replica,
    pending_flush: Option<PendingFlush>,
    /// Written to the ring, and not reported yet.
    in_ring: Option<RingFlush>,
    /// Counts the calls of [`Node::begin_flush`].
    passes: u64,
    /// The high watermark at the last check.
    checked_offset: i64,
}

struct PendingFlush {
    flush: ReplicaFlush,
    is_synced: bool,
    /// The log end offset that the flush covers. Truncation lowers it.
    end: Option<i64>,
}

impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} of {:?}", self.replica.role(), self.replica.group())
    }
}

impl Node {
    pub(super) fn new(id: u64, seed: u64) -> Self {
        let disk = SimulatedDisk::new(seed.wrapping_mul(31).wrapping_add(id));
        disk.create_dir_all(Path::new(DATA)).expect("a new disk has room");
        disk.sync_dir(Path::new("")).expect("a new disk has no faults");
        disk.record_trace();
        Node {
            id,
            epoch: 0,
            hangs: false,
            disk,
            ring: None,
            process: None,
            incarnation: 0,
            synced_end: 0,
            halts_at: None,
        }
    }

    /// The replica's Raft member id.
    pub(super) fn member(&self) -> u64 {
        member_of(self.id as i32, self.epoch)
    }

    /// Deletes all state of a removed replica. The node rejoins with a new replica epoch.
    pub(super) fn wipe(&mut self, seed: u64) {
        *self = Node {
            epoch: self.epoch + 1,
            incarnation: self.incarnation,
            ring: self.ring.take(),
            ..Node::new(self.id, seed + self.incarnation)
        };
    }

    /// Starts a process that recovers from the disk. Returns `false` after an I/O error.
    pub(super) fn open(&mut self, voters: &[u64], durability: Durability, now_ms: i64) -> bool {
        self.incarnation += 1;
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let Ok((journal, found)) = Journal::open(disk.clone(), Path::new(DATA)) else {
            return false;
        };
        let journal = Arc::new(journal);
        let boot_id = disk.boot_id(Path::new("/")).expect("the simulated disk has one");
        let stop = match (found.clean_shutdown, found.last_boot_id) {
            (true, _) => StopKind::Clean,
            (false, Some(last)) if last == boot_id => StopKind::Killed,
            _ => StopKind::Rebooted,
        };
        let state = found.groups.get(&group()).cloned().unwrap_or_default();
        let files = LogFiles::new(disk, PathBuf::from(PARTITION));
        let config = Arc::new(LogConfig {
            segment_bytes: 1500,
            index_interval_bytes: 200,
            ..LogConfig::default()
        });
        let recovered = match (Recovery {
            files,
            config,
            group: &state,
            stop,
            now_ms,
            is_filesystem_synced: false,
        })
        .run_with(&self.ring.as_ref().map(|ring| ring.batches(group())).unwrap_or_default())
        {
            Ok(recovered) => recovered,
            Err(_) => return false,
        };
        assert_eq!(
            recovered.damage, None,
            "node {} after {stop:?}: no byte was damaged",
            self.id
        );
        let end = recovered.log.end().offset;
        assert!(
            end >= self.synced_end,
            "node {} lost what was synced: {end} of {}",
            self.id,
            self.synced_end
        );
        // Clear a clean-shutdown marker first. Evidence of a power loss, however, must remain until recovery completes.
        if stop == StopKind::Clean && journal.started(&boot_id).is_err() {
            return false;
        }
        let opened = Replica::open(OpenReplica {
            group: group(),
            member: self.member(),
            voters,
            journal: journal.clone(),
            state: &state,
            recovered,
            stop,
            durability,
            max_uncommitted_bytes: 20_000,
            files_from_bytes: u64::MAX,
        });
        let Ok(mut replica) = opened else { return false };
        if self.ring.is_some() {
            let memory = Arc::<TailMemory>::default();
            memory.set_limit(1 << 20);
            replica.set_tail_memory(memory);
        }
        if stop != StopKind::Clean && journal.started(&boot_id).is_err() {
            return false;
        }
        self.synced_end = end;
        let checked_offset = replica.reader().first_uncleaned();
        self.process = Some(Process {
            journal,
            replica,
            pending_flush: None,
            in_ring: None,
            passes: 0,
            // Compacted batches no longer match the history.
            checked_offset,
        });
        true
    }

    pub(super) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Whether the replica has failed or the machine has halted.
    pub(super) fn has_failed(&self) -> bool {
        self.is_halted()
            || self
                .process
                .as_ref()
                .is_some_and(|process| process.replica.role() == Role::Down)
    }

    pub(super) fn failure(&self) -> String {
        let failure = self.process.as_ref().and_then(|process| process.replica.failure());
        failure.map_or_else(String::new, ToString::to_string)
    }

    pub(super) fn is_halted(&self) -> bool {
        self.halts_at.is_some_and(|at| self.disk.operations() >= at)
    }

    /// Halts the machine in the middle of a disk operation, `operations` from now.
    pub(super) fn halt_within(&mut self, operations: u64) {
        let at = self.disk.operations() + operations;
        self.disk.halt_at(at);
        self.halts_at = Some(at);
    }

    pub(super) fn clear_faults(&mut self) {
        self.disk.clear_faults();
        if !self.is_halted() {
            self.disk.halt_at(u64::MAX);
            self.halts_at = None;
        }
    }

    pub(super) fn kill(&mut self, cut_last_write: bool) {
        self.process = None;
        self.halts_at = None;
        self.disk.kill(cut_last_write);
    }

    pub(super) fn cut_power(&mut self) {
        self.process = None;
        self.halts_at = None;
        self.disk.crash(CrashOptions {
            data: Keep::Random,
            names: Keep::Random,
        });
    }

    /// Shuts down cleanly. Returns `false` after an I/O error.
    pub(super) fn stop(&mut self) -> bool {
        self.finish_flush();
        let is_unsynced = |replica: &mut Replica| replica.needs_flush() || replica.is_durable_in_ring();
        while self.replica().is_some_and(is_unsynced) && !self.has_failed() {
            self.begin_flush(true);
            self.finish_flush();
        }
        self.write_mark(0);
        let stopped = !self.has_failed()
            && self
                .process
                .as_ref()
                .is_some_and(|process| process.journal.stopped().is_ok());
        let is_clean = stopped && !self.is_halted();
        if is_clean {
            self.kill(false);
        }
        is_clean
    }

    pub(super) fn replica(&mut self) -> Option<&mut Replica> {
        self.process.as_mut().map(|process| &mut process.replica)
    }

    pub(super) fn role(&self) -> Role {
        match &self.process {
            Some(process) if !self.is_halted() => process.replica.role(),
            _ => Role::Down,
        }
    }

    pub(super) fn high_watermark(&self) -> i64 {
        self.process
            .as_ref()
            .map_or(0, |process| process.replica.reader().high_watermark().offset)
    }

    /// A batch's commit status, or `None` if the node is down.
    pub(super) fn commit_status(&self, end: BatchEnd) -> Option<CommitStatus> {
        let process = self.process.as_ref()?;
        Some(end.commit_status(process.replica.reader()))
    }

    pub(super) fn end(&self) -> i64 {
        self.process
            .as_ref()
            .map_or(0, |process| process.replica.reader().end_offset())
    }

    /// With a ring, the proposal is left to the next flush.
    pub(super) fn append(&mut self, header: &BatchHeader, bytes: &Bytes, now_ms: i64) -> Result<Append, AppendError> {
        let has_ring = self.ring.is_some();
        let replica = self.replica().ok_or(AppendError::NotLeader)?;
        match has_ring {
            true => replica.append_produced(&ProducedBatch::new(*header, bytes.clone()), now_ms),
            false => replica.append(header, bytes, now_ms),
        }
    }

    /// Starts a flush unless one is pending, and optionally syncs it now. [`Node::finish_flush`] reports it.
    pub(super) fn begin_flush(&mut self, sync_now: bool) {
        let Some(process) = &mut self.process else { return };
        process.passes += 1;
        if let Some(ring) = self.ring.as_ref().filter(|_| !self.hangs) {
            if process.in_ring.is_none() {
                process.in_ring = ring.write(&mut process.replica);
                if process.in_ring.is_some() {
                    self.synced_end = process.replica.reader().end_offset();
                }
            }
            let is_covered = process.in_ring.is_some() || process.replica.is_durable_in_ring();
            if is_covered && process.passes % DRAIN_EVERY != 0 {
                return;
            }
        }
        if process.pending_flush.is_some() || self.hangs {
            return;
        }
        let Some(flush) = process.replica.take_flush(false) else {
            return;
        };
        let end = flush.log.as_ref().map(|log| log.end.offset);
        process.pending_flush = Some(PendingFlush {
            flush,
            is_synced: false,
            end,
        });
        if sync_now {
            self.sync_flush();
        }
    }

    fn sync_flush(&mut self) {
        let Some(process) = &mut self.process else { return };
        let Some(PendingFlush { flush, is_synced, end }) = &mut process.pending_flush else {
            return;
        };
        if *is_synced {
            return;
        }
        let result = process.journal.sync().map_err(|error| LogError::Io {
            operation: "sync",
            path: "journal".into(),
            source: std::io::Error::other(error.to_string()),
        });
        let result = result.and_then(|_| flush.log.as_ref().map_or(Ok(()), |log| log.sync()));
        match result {
            Ok(()) => {
                *is_synced = true;
                if let Some(log) = &flush.log {
                    self.synced_end = self.synced_end.max(end.unwrap_or(0));
                    log.finish();
                }
            }
            Err(error) => {
                let _ = process.replica.flushed(flush, Err(&error));
                process.pending_flush = None;
            }
        }
    }

    /// Completes the pending flush and reports it to the replica.
    pub(super) fn finish_flush(&mut self) {
        if let Some(process) = &mut self.process
            && let Some(flush) = process.in_ring.take()
        {
            let _ = process.replica.ring_flushed(&flush);
        }
        self.sync_flush();
        if let Some(process) = &mut self.process
            && let Some(flight) = process.pending_flush.take()
        {
            let _ = process.replica.flushed(&flight.flush, Ok(()));
        }
    }

    /// Writes the synced mark to the journal.
    pub(super) fn write_mark(&mut self, now_ms: u64) {
        let Some(process) = &mut self.process else { return };
        let records: Vec<_> = process
            .replica
            .take_mark()
            .into_iter()
            .map(|record| (group(), record))
            .collect();
        let _ = process.journal.append_lazily(&records, now_ms);
    }

    /// Compacts the closed segments below `stable_end`. Returns whether there was anything to compact.
    pub(super) fn clean(&mut self, stable_end: i64) -> bool {
        let Some(process) = &mut self.process else { return false };
        let (replica, journal) = (&mut process.replica, &process.journal);
        super::super::compaction::clean(replica, journal, &self.disk, stable_end, usize::MAX).is_some()
    }

    pub(super) fn take_outbound(&mut self) -> Vec<PeerMessage> {
        if self.has_failed() {
            return Vec::new();
        }
        let Some(replica) = self.replica() else {
            return Vec::new();
        };
        while let Some(lacking) = replica.take_catch_up() {
            let _ = replica.caught_up(lacking.read());
        }
        let outbound = replica.take_outbound();
        outbound.into_iter().filter_map(Outbound::read).collect()
    }

    /// Checks newly committed batches against `history`. Returns the high watermark if it advanced.
    pub(super) fn check_committed(&mut self, history: &mut History) -> Option<i64> {
        let has_failed = self.has_failed();
        let process = self.process.as_mut()?;
        let reader = process.replica.reader();
        let (mark, end) = (reader.high_watermark(), reader.end_offset());
        // Even a failed replica may have truncated its log first.
        self.synced_end = self.synced_end.min(end);
        if has_failed {
            return None;
        }
        if let Some(in_flight) = process.pending_flush.as_mut().and_then(|flight| flight.end.as_mut()) {
            *in_flight = end.min(*in_flight);
        }
        assert!(
            mark.offset <= end,
            "node {}: the high watermark {} exceeds the log end {end}",
            self.id,
            mark.offset
        );
        assert!(
            mark.offset >= process.checked_offset,
            "node {}: the high watermark went back to {}",
            self.id,
            mark.offset
        );
        if mark.offset == process.checked_offset {
            return None;
        }
        let segments = reader.segments();
        let first = segments
            .partition_point(|segment| segment.base_offset() <= process.checked_offset)
            .max(1)
            - 1;
        for segment in segments[first..]
            .iter()
            .filter(|segment| segment.base_offset() < mark.offset)
        {
            let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
            loop {
                let header = match walk.step() {
                    Ok(Step::Batch { header, .. }) => header,
                    Ok(_) => break,
                    // The machine has just halted.
                    Err(_) => return None,
                };
                if (process.checked_offset..mark.offset).contains(&header.base_offset) {
                    history.observe_batch(self.id, &header);
                }
            }
        }
        process.checked_offset = mark.offset;
        Some(mark.offset)
    }

    /// The concatenated batches from offset `from` on.
    pub(super) fn content(&self, from: i64) -> Vec<u8> {
        let reader = self.process.as_ref().expect("the node is running").replica.reader();
        let mut content = Vec::new();
        for segment in reader.segments().iter() {
            let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
            while let Step::Batch { position, header } = walk.step().expect("the disk reads") {
                if header.base_offset < from {
                    continue;
                }
                let start = content.len();
                content.resize(start + header.size(), 0);
                let batch = &mut content[start..];
                storage::disk::read_exact_at(&**segment.file(), batch, position).expect("the disk reads");
            }
        }
        content
    }

    /// The offset below which the log is compacted.
    pub(super) fn first_uncleaned(&self) -> i64 {
        let process = self.process.as_ref();
        process.map_or(0, |process| process.replica.reader().first_uncleaned())
    }

    /// Where each leader epoch ends.
    pub(super) fn epochs(&self) -> Vec<(i32, i64)> {
        let reader = self.process.as_ref().expect("the node is running").replica.reader();
        (0..=reader.latest_epoch().unwrap_or(0) + 1)
            .map(|epoch| reader.end_offset_for_epoch(epoch))
            .collect()
    }
}
