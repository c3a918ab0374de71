//! One simulated machine: its disk, its clock and, while running, its broker process.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::dirs::SecondaryDirs;
use node::{CleanRound, CleanerSettings, ClusterIdentity, FlushPass, Node, OpenNode, read_meta, write_meta};
use storage::disk::simulated::{CrashOptions, Fault, Keep};
use storage::disk::{Disk, SimulatedDisk};
use uuid::Uuid;
use weir_coordinator::coordinator::{CoordinatorSettings, Coordinators};
use weir_coordinator::group::GroupConfig;

use super::Options;
use super::tiering::Process;
use crate::simulation::{
    DIR_SYNC_ERRORS, ERRORS, Random, SimulatedClock, SimulatedSettings, metadata_settings, ring_settings,
};

pub(super) const DATA: &str = "/data";
/// A second log directory on the same disk.
const SECOND: &str = "/second";
/// One concurrent flush pass per flusher thread.
const MAX_FLUSH_PASSES: usize = 2;
/// Draining the write-ahead ring takes this much longer than a flush pass.
const DRAIN_MS: u64 = 10;
/// Maximum clock drift, in parts per thousand.
const DRIFT: u64 = 50;
const CLEANER: CleanerSettings = CleanerSettings {
    map_bytes: 24 * 32,
    load_factor: 0.9,
    io_bytes: 2_000,
    max_decompressed: 1 << 20,
    secret: (1, 2),
};

fn new_disk(random: &mut Random) -> SimulatedDisk {
    let disk = SimulatedDisk::new(random.next());
    disk.create_dir_all(Path::new(DATA)).expect("a new disk has free space");
    disk.sync_dir(Path::new("/")).expect("a new disk is healthy");
    disk.record_trace();
    disk
}

/// A machine with its disk.
pub(super) struct Member {
    pub(super) id: i32,
    pub(super) disk: SimulatedDisk,
    pub(super) clock: Arc<SimulatedClock>,
    /// Microseconds on this node's clock per simulated millisecond.
    clock_rate: u64,
    /// Elapsed microseconds not yet added to the clock.
    remainder_us: u64,
    pub(super) node: Option<Arc<Node>>,
    pub(super) coordinators: Option<Arc<Coordinators>>,
    pub(super) tiering: Option<Process>,
    is_tiered: bool,
    /// In-flight flush passes, each with its start time and whether its sync is done.
    passes: VecDeque<(FlushPass, u64, bool)>,
    has_ring: bool,
    has_second_dir: bool,
    /// Whether a leader transfers its leadership before it removes itself.
    transfers_before_removal: bool,
    /// Like `passes`, for the write-ahead ring's drain, which has its own thread.
    drain: Option<(FlushPass, u64, bool)>,
    /// Incremented on each process start.
    pub(super) incarnation: u64,
    pub(super) paused_until: u64,
    /// Duration of a sync; `u64::MAX` if the disk hangs.
    pub(super) sync_ms: u64,
    pub(super) has_disk_fault: bool,
    /// Whether synced data on the disk was corrupted.
    pub(super) is_corrupt: bool,
    /// Whether the disk was ever full or nearly full.
    was_full: bool,
    /// The number of failed directory and filesystem syncs, as of the last power cut.
    dir_sync_errors: u64,
    pub(super) lost_disks: u64,
    /// How many times the node has lost its unsynced data.
    pub(super) power_cuts: u64,
    /// The compaction round in progress.
    cleaning: Option<CleanRound>,
    pub(super) is_cleaner_paused: bool,
}

impl Member {
    pub(super) fn new(id: i32, options: &Options, random: &mut Random) -> Self {
        Member {
            id,
            disk: new_disk(random),
            clock: Arc::new(SimulatedClock::new()),
            clock_rate: random.between(1_000 - DRIFT, 1_000 + DRIFT),
            remainder_us: 0,
            node: None,
            coordinators: None,
            passes: VecDeque::new(),
            tiering: None,
            is_tiered: options.tiered.is_some(),
            has_ring: options.has_rings,
            has_second_dir: options.has_second_dir,
            transfers_before_removal: options.tiered.is_some()
                || options.has_tie_breakers
                || options.rebalances
                || options.has_quorum
                || options.has_snapshots
                || options.restarts,
            drain: None,
            incarnation: 0,
            paused_until: 0,
            sync_ms: 0,
            has_disk_fault: false,
            was_full: false,
            is_corrupt: false,
            dir_sync_errors: 0,
            lost_disks: 0,
            power_cuts: 0,
            cleaning: None,
            is_cleaner_paused: false,
        }
    }

    /// Stops the process and replaces the disk with an empty one.
    pub(super) fn lose_disk(&mut self, random: &mut Random) {
        self.end_process();
        self.disk = new_disk(random);
        (self.sync_ms, self.has_disk_fault, self.was_full, self.dir_sync_errors) = (0, false, false, 0);
        self.is_corrupt = false;
        self.lost_disks += 1;
    }

    /// The id of the data directory on the current disk.
    pub(super) fn directory(&self) -> Uuid {
        Uuid::from_u128((u128::from(self.lost_disks) << 32) + 0xd0 + self.id as u128)
    }

    /// Tiered runs need a larger disk reserve, because their checkpoints include a remote log pointer.
    pub(super) fn reserve_bytes(&self) -> u64 {
        if self.is_tiered { 100_000 } else { 2_048 }
    }

    pub(super) fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Advances the node's clock, applying its drift.
    pub(super) fn advance(&mut self, ms: u64) {
        self.remainder_us += ms * self.clock_rate;
        self.clock.advance(self.remainder_us / 1_000);
        self.remainder_us %= 1_000;
    }

    /// Writes the node's cluster identity before its first start. Returns `false` on a disk error.
    pub(super) fn format_disk(&self, cluster_id: &str, place: ClusterIdentity) -> bool {
        let meta = node::Meta {
            cluster_id: cluster_id.to_owned(),
            node_id: self.id,
            place: Some(place),
        };
        write_meta(&self.disk, Path::new(DATA), &meta).is_ok()
    }

    /// Whether the disk has a cluster identity, which means that the node was admitted.
    pub(super) fn is_formatted(&self) -> bool {
        read_meta(&self.disk, Path::new(DATA)).is_ok_and(|meta| meta.is_some())
    }

    /// Starts a broker process from the disk's current contents.
    pub(super) fn start(&mut self, cluster_id: &str) -> Result<(), String> {
        self.incarnation += 1;
        let open = OpenNode {
            disk: Arc::new(self.disk.clone()),
            data_dir: PathBuf::from(DATA),
            clock: self.clock.clone(),
            node_id: self.id,
            new_cluster_id: cluster_id.to_owned(),
            settings: Arc::new(SimulatedSettings),
            metadata_settings: metadata_settings(),
            reserve_bytes: self.reserve_bytes(),
            retention_interval_ms: if self.is_tiered { 200 } else { 2_000 },
            max_cached_bytes: 10_000,
        };
        let mut further = SecondaryDirs::default();
        if self.has_second_dir {
            further.dirs.push((PathBuf::from(SECOND), open.disk.clone()));
        }
        let node = open.run_with(further).map_err(|error| error.to_string())?;
        if !self.transfers_before_removal {
            node.skip_transfers_before_removal();
        }
        if self.has_ring {
            node.use_rings(ring_settings(
                (self.incarnation << 32) + self.incarnation * 7 + self.id as u64,
            ));
        }
        if !self.is_tiered {
            let coordinators = Arc::new(self.coordinators_of(&node));
            node.set_observer(coordinators.clone());
            self.coordinators = Some(coordinators);
        }
        self.node = Some(node);
        Ok(())
    }

    fn coordinators_of(&self, node: &Arc<Node>) -> Coordinators {
        let groups = GroupConfig {
            offsets_retention_ms: i64::MAX / 4,
            ..super::groups::config()
        };
        let settings = CoordinatorSettings {
            groups,
            max_groups: 1_000,
            max_share_state_bytes: 1 << 20,
            transactions: super::transactions::config(),
            limits: Arc::default(),
        };
        let life = (u128::from(self.incarnation) << 72) | ((self.id as u128) << 64);
        let count = AtomicU64::new(0);
        let uuid = move || Uuid::from_u128(life | u128::from(count.fetch_add(1, Ordering::Relaxed)));
        Coordinators::new(node, settings, Arc::new(uuid))
    }

    /// Does the work of the flusher and partition subscriber threads. A sync completes after `sync_ms`. Returns whether
    /// any work may have been done.
    pub(super) fn run_background_work(&mut self, now: u64, random: &mut Random) -> bool {
        let Some(node) = self.node.clone() else { return false };
        let had_passes = !self.passes.is_empty();
        let (flusher, sync_ms) = (node.flusher(), self.sync_ms);
        let is_over = |begun: u64| begun.saturating_add(sync_ms) <= now;
        while let Some((mut pass, _, is_synced)) = self.passes.pop_front_if(|(_, begun, _)| is_over(*begun)) {
            if !is_synced {
                flusher.sync(&mut pass);
            }
            flusher.end(pass);
        }
        if let Some((mut drain, _, is_synced)) = self.drain.take_if(|(_, begun, _)| is_over(*begun + DRAIN_MS)) {
            if !is_synced {
                flusher.sync(&mut drain);
            }
            flusher.end(drain);
        }
        if let Some(mut drain) = flusher.begin_drain() {
            let is_synced = random.percent(50);
            if is_synced {
                flusher.sync(&mut drain);
            }
            self.drain = Some((drain, now, is_synced));
        }
        if sync_ms != u64::MAX {
            node.run_secondary_dirs_once();
        }
        if sync_ms == 0 {
            return node.run_once() || had_passes || self.has_second_dir;
        }
        if self.passes.len() < MAX_FLUSH_PASSES
            && let Some(mut pass) = flusher.begin()
        {
            // Later writes may or may not be synced by this pass, but do not count as durable yet.
            let is_synced = random.percent(50);
            if is_synced {
                flusher.sync(&mut pass);
            }
            self.passes.push_back((pass, now, is_synced));
        }
        node.task_pool().run_waiting();
        true
    }

    pub(super) fn run_maintenance(&mut self, random: &mut Random) {
        let Some(node) = &self.node else { return };
        node.tick();
        node.housekeep();
        let is_due = random.percent(10);
        if is_due {
            if let Some(coordinators) = &self.coordinators {
                coordinators.tick();
                coordinators.housekeep();
            }
            node.retry_refused();
            if self.has_second_dir {
                node.maintain_secondary_dirs();
            }
            node.scrubber().run(random.between(1, 2_000), 0);
        }
        // A tombstone is removed only by its second compaction round, which must race with uploads.
        if (is_due || (self.is_tiered && random.percent(50))) && !self.is_cleaner_paused {
            let round = self.cleaning.take().or_else(|| node.cleaner().begin(&CLEANER));
            self.cleaning = round.and_then(|round| node.cleaner().step(round, random.between(500, 20_000)).0);
        }
    }

    fn count_faults(&self, faults: &[Fault]) -> u64 {
        let counts = self.disk.fault_counts();
        faults.iter().filter_map(|fault| counts.get(fault)).sum()
    }

    pub(super) fn disk_errors(&self) -> u64 {
        self.count_faults(&ERRORS)
    }

    /// Whether the disk was ever full or returned an error.
    pub(super) fn had_disk_errors(&self) -> bool {
        self.was_full || self.disk_errors() > 0
    }

    /// Shrinks the disk so that exactly `free` bytes remain.
    pub(super) fn fill_disk(&mut self, free: u64) {
        self.was_full = true;
        let all = u64::MAX / 2;
        self.disk.set_capacity(Some(all));
        let used = all - self.disk.free_bytes(Path::new(DATA)).unwrap_or(all);
        self.disk.set_capacity(Some(used + free));
    }

    /// Clears all disk faults and the capacity limit.
    pub(super) fn heal_disk(&mut self) {
        self.disk.clear_faults();
        self.disk.set_capacity(None);
        (self.sync_ms, self.has_disk_fault) = (0, false);
    }

    fn end_process(&mut self) {
        self.passes.clear();
        self.drain = None;
        self.cleaning = None;
        self.tiering = None;
        (self.coordinators, self.node) = (None, None);
    }

    /// Shuts the process down gracefully.
    pub(super) fn stop(&mut self) {
        if let Some(node) = &self.node {
            for (mut pass, _, is_synced) in self.passes.drain(..).chain(self.drain.take()) {
                if !is_synced {
                    node.flusher().sync(&mut pass);
                }
                node.flusher().end(pass);
            }
            if let Some(round) = self.cleaning.take() {
                node.cleaner().abandon(round);
            }
            self.coordinators.iter().for_each(|it| it.stop());
            node.stop();
        }
        self.kill(false);
    }

    /// After a failed directory sync, a filesystem rejects writes until a reboot, so the kill becomes a power cut.
    pub(super) fn kill(&mut self, cut_last_write: bool) {
        if self.count_faults(&DIR_SYNC_ERRORS) > self.dir_sync_errors {
            return self.cut_power();
        }
        self.end_process();
        self.disk.kill(cut_last_write);
    }

    pub(super) fn cut_power(&mut self) {
        self.power_cuts += 1;
        self.dir_sync_errors = self.count_faults(&DIR_SYNC_ERRORS);
        self.end_process();
        self.disk.crash(CrashOptions {
            data: Keep::Random,
            names: Keep::Random,
        });
    }
}
