//! Fault injection: disk errors, process kills and power cuts.

use std::path::Path;

use node::Node;
use storage::disk::simulated::{CrashOptions, Fault, Keep};
use storage::journal::GroupId;
use storage::log::{HeaderWalk, Step};

use super::report::{Broken, STOPPED_WITH_TAIL};
use super::world::{DATA, World};

/// Disk faults that make an operation return an error.
pub(crate) const ERRORS: [Fault; 7] = [
    Fault::ReadError,
    Fault::NoDescriptor,
    Fault::WriteError,
    Fault::NoSpace,
    Fault::SyncDataError,
    Fault::SyncDirError,
    Fault::SyncFilesystemError,
];
/// Faults after which written data may be lost.
const SYNC_ERRORS: [Fault; 3] = [Fault::SyncDataError, Fault::SyncDirError, Fault::SyncFilesystemError];

/// Faults that leave directory entries non-durable, even after a later sync. Journaling filesystems then reject writes
/// until a reboot.
pub(crate) const DIR_SYNC_ERRORS: [Fault; 2] = [Fault::SyncDirError, Fault::SyncFilesystemError];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopKind {
    Kill,
    PowerCut,
}

/// A stop scheduled for the middle of a future disk operation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlannedStop {
    pub(crate) at: u64,
    pub(crate) kind: StopKind,
}

/// The faults since the last fault-free start.
#[derive(Debug, Default)]
pub(crate) struct FaultHistory {
    /// The power was cut.
    pub(crate) power_cut: bool,
    /// The count of [`ERRORS`] when the current process started.
    errors_before: u64,
    /// The count of [`SYNC_ERRORS`] at the last fault-free start.
    sync_errors_before: u64,
    /// The count of [`DIR_SYNC_ERRORS`] at the last power cut.
    dir_errors_before: u64,
    /// Whether a disk fault has occurred since the last fault-free start.
    pub(crate) disk: bool,
    is_low_on_space: bool,
    /// Whether the disk was low on space at any time since the process started.
    was_low_on_space: bool,
}

/// Whether some batches are in no file of their log yet.
pub(crate) fn has_tails(node: &Node) -> bool {
    node.topics().load().partitions().any(|it| it.reader().has_tail())
}

impl World {
    pub(crate) fn count_faults(&self, faults: &[Fault]) -> u64 {
        let counts = self.disk.fault_counts();
        faults.iter().filter_map(|fault| counts.get(fault)).sum()
    }

    /// Whether a disk fault has occurred since the process started.
    pub(crate) fn had_disk_fault(&self) -> bool {
        self.faults.was_low_on_space || self.count_faults(&ERRORS) > self.faults.errors_before
    }

    /// Whether a sync has failed or the power was cut since the last fault-free start.
    pub(crate) fn may_lose_cache(&self) -> bool {
        self.faults.power_cut || self.count_faults(&SYNC_ERRORS) > self.faults.sync_errors_before
    }

    /// Whether a sync has ever failed. The data that it covered may be lost, which looks like corruption.
    pub(crate) fn had_sync_failure(&self) -> bool {
        self.count_faults(&SYNC_ERRORS) > 0
    }

    /// Resets the per-process fault tracking.
    pub(crate) fn on_process_start(&mut self) {
        self.faults.errors_before = self.count_faults(&ERRORS);
        self.faults.was_low_on_space = self.faults.is_low_on_space;
    }

    /// Resets the fault history after a fault-free start that passed all checks.
    pub(crate) fn on_clean_start(&mut self) {
        self.faults.power_cut = false;
        self.faults.disk = false;
        self.faults.sync_errors_before = self.count_faults(&SYNC_ERRORS);
    }

    /// Whether the planned stop has been reached.
    pub(crate) fn is_stopped(&self) -> bool {
        self.planned_stop
            .is_some_and(|planned| self.disk.operations() >= planned.at)
    }

    /// Schedules a kill or power cut during one of the next `within` disk operations.
    pub(crate) fn plan_stop(&mut self, within: u64) {
        if self.planned_stop.is_some() {
            return;
        }
        let kind = if self.random.percent(60) {
            StopKind::PowerCut
        } else {
            StopKind::Kill
        };
        let at = self.disk.operations() + 1 + self.random.below(within);
        self.trace(format!("schedules a {kind:?} at operation {at}"));
        self.disk.halt_at(at);
        self.planned_stop = Some(PlannedStop { at, kind });
    }

    /// Kills the node or cuts its power immediately.
    pub(crate) fn crash(&mut self, mut kind: StopKind) {
        let dir_errors = self.count_faults(&DIR_SYNC_ERRORS);
        if dir_errors > self.faults.dir_errors_before {
            self.faults.dir_errors_before = dir_errors;
            kind = StopKind::PowerCut;
        }
        self.trace(format!("{kind:?}"));
        self.faults.disk |= self.had_disk_fault();
        let mid_operation = self.is_stopped();
        let ring = self.node().and_then(|node| node.log_dirs()[0].ring_usage());
        if kind == StopKind::PowerCut && ring.is_some_and(|(used, _)| used > storage::ring::BLOCK as u64) {
            self.report.outcome("power cuts with batches in the ring");
        }
        if self.node().is_some_and(|node| has_tails(&node)) {
            self.report.outcome(STOPPED_WITH_TAIL);
        }
        self.report.outcome(match (kind, mid_operation) {
            (StopKind::Kill, false) => "killed between steps",
            (StopKind::Kill, true) => "killed in the middle of an operation",
            (StopKind::PowerCut, false) => "power cut between steps",
            (StopKind::PowerCut, true) => "power cut in the middle of an operation",
        });
        match kind {
            StopKind::Kill => self.disk.kill(false),
            StopKind::PowerCut => {
                let keep = |random: &mut super::random::Random| {
                    [Keep::Random, Keep::Random, Keep::Nothing, Keep::Everything][random.below(4) as usize]
                };
                let options = CrashOptions {
                    data: keep(&mut self.random),
                    names: keep(&mut self.random),
                };
                self.disk.crash(options);
                self.faults.power_cut = true;
            }
        }
        self.planned_stop = None;
        self.running = None;
        self.disconnect_clients();
    }

    /// Crashes the node if the planned stop has been reached.
    pub(crate) fn stop_if_planned(&mut self) {
        if let Some(planned) = self.planned_stop.filter(|_| self.is_stopped()) {
            self.crash(planned.kind);
        }
    }

    /// Makes a few upcoming disk operations fail.
    pub(crate) fn inject_disk_fault(&mut self) {
        let faults = [
            Fault::ReadError,
            Fault::NoDescriptor,
            Fault::ShortRead,
            Fault::WriteError,
            Fault::ShortWrite,
            Fault::NoSpace,
            Fault::SyncDataError,
            Fault::SyncDirError,
            Fault::SyncFilesystemError,
        ];
        let fault = faults[self.random.below(faults.len() as u64) as usize];
        let times = self.random.between(1, 3) as u32;
        let partitions = self.user_partitions();
        let under = match self.random.index(partitions.len()) {
            Some(index) if self.random.percent(60) => partitions[index].reader().files().dir.clone(),
            _ => Path::new(DATA).to_path_buf(),
        };
        self.trace(format!(
            "the disk will fail: {fault:?} {times} times under {}",
            under.display()
        ));
        self.disk.fail_next(fault, &under, times);
    }

    /// Makes the disk nearly full, or removes its capacity limit.
    pub(crate) fn change_capacity(&mut self) {
        let free = match self.random.percent(50) {
            true => None,
            false => Some(self.random.between(0, 6_000)),
        };
        self.trace(format!("free disk space: {free:?}"));
        self.disk.set_capacity(None);
        self.faults.is_low_on_space = free.is_some();
        if let Some(free) = free {
            self.faults.was_low_on_space = true;
            self.report.fault("disk: small capacity");
            let used = self.used_bytes();
            self.disk.set_capacity(Some(used + free));
        }
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        use storage::disk::Disk;
        let all = u64::MAX / 2;
        self.disk.set_capacity(Some(all));
        let free = self.disk.free_bytes(Path::new(DATA)).unwrap_or(all);
        all - free
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        use storage::disk::Disk;
        self.disk.free_bytes(Path::new(DATA)).unwrap_or(u64::MAX)
    }

    /// Clears all disk faults and the capacity limit.
    pub(crate) fn heal_disk(&mut self) {
        self.disk.clear_faults();
        self.disk.set_capacity(None);
        self.faults.is_low_on_space = false;
    }

    /// Flips a bit in a segment of a partition without `write.caching`, below the synced position that is durable in
    /// the journal.
    pub(crate) fn flip_bit(&mut self) -> Result<(), Broken> {
        let Some(node) = self.node() else { return Ok(()) };
        let is_flipped = self.partitions.values().any(|model| model.flipped.is_some());
        if is_flipped || node.journal().needs_sync() || node.journal().lazy_since().is_some() {
            return Ok(());
        }
        let partitions = self.user_partitions();
        let Some(index) = self.random.index(partitions.len()) else {
            return Ok(());
        };
        let partition = &partitions[index];
        if partition.topic.starts_with('w') || partition.out_of_service().is_some() {
            return Ok(());
        }
        let state = node.journal().group(partition.id).unwrap_or_default();
        let Some(mark) = state.synced_mark else { return Ok(()) };
        let segments = partition.reader().segments();
        let below: Vec<_> = segments
            .iter()
            .filter(|segment| segment.base_offset() <= mark.segment_base)
            .collect();
        let Some(segment) = self.random.pick(&below) else {
            return Ok(());
        };
        let end = if segment.base_offset() == mark.segment_base {
            mark.position
        } else {
            segment.size()
        };
        if end == 0 {
            return Ok(());
        }
        let position = self.random.below(end);
        let mut walk = HeaderWalk::new(segment.file().clone(), 0, end);
        let mut hit = segment.base_offset();
        while let Ok(Step::Batch { position: at, header }) = walk.step() {
            if at > position {
                break;
            }
            hit = header.base_offset;
        }
        let path = partition
            .reader()
            .files()
            .path(segment.base_offset(), storage::log::LOG);
        let bit = self.random.below(8) as u8;
        let header = self.keys.as_ref().map_or(0, |_| storage::disk::encrypted::HEADER_LEN);
        if self.disk.flip_bit(&path, header + position, bit).is_err() {
            return Ok(());
        }
        self.trace(format!(
            "flips bit {bit} of byte {position} of {}, in the batch at {hit}",
            path.display()
        ));
        self.model(partition).flipped = Some(hit);
        let id: GroupId = partition.id;
        self.producers.iter_mut().for_each(|producer| producer.leave(id));
        Ok(())
    }
}
