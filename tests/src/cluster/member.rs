//! One node of the cluster: its disk, its clock, and the process, while it runs.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node::dirs::FurtherDirs;
use node::{CleanRound, CleanerSettings, FlushPass, Node, OpenNode, Place, read_meta, write_meta};
use storage::disk::simulated::{CrashOptions, Fault, Keep};
use storage::disk::{Disk, SimulatedDisk};
use uuid::Uuid;
use weir_coordinator::coordinator::{CoordinatorSettings, Coordinators};
use weir_coordinator::group::GroupConfig;

use super::Options;
use super::tiering::Process;
use crate::simulation::{
    ERRORS, NAME_ERRORS, Random, SimulatedClock, SimulatedSettings, metadata_settings, ring_settings,
};

pub(super) const DATA: &str = "/data";
/// A second log directory on the same disk.
const SECOND: &str = "/second";
/// Passes of the flusher that are under way at once: as many as it has threads.
const PASSES_AT_ONCE: usize = 2;
/// A drain of the ring takes this much longer than a pass.
const DRAIN_MS: u64 = 10;
/// How much a clock may be fast or slow, in thousandths.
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
    disk.create_dir_all(Path::new(DATA)).expect("a new disk has room");
    disk.sync_dir(Path::new("/")).expect("a new disk is sound");
    disk.record_trace();
    disk
}

/// A machine with its disk.
pub(super) struct Member {
    pub(super) id: i32,
    pub(super) disk: SimulatedDisk,
    pub(super) clock: Arc<SimulatedClock>,
    /// Thousandths of a millisecond that its clocks count for each that passes.
    pace: u64,
    /// Of them, those that do not make a millisecond yet.
    rest: u64,
    pub(super) node: Option<Arc<Node>>,
    pub(super) coordinators: Option<Arc<Coordinators>>,
    pub(super) tiering: Option<Process>,
    is_tiered: bool,
    /// Passes of the flusher that wait for the disk: when each began, and whether the disk has done its part.
    passes: VecDeque<(FlushPass, u64, bool)>,
    has_ring: bool,
    has_second_dir: bool,
    /// The same of the ring's drain, which has a thread of its own.
    drain: Option<(FlushPass, u64, bool)>,
    /// Counts its processes.
    pub(super) life: u64,
    /// Nothing happens on it until then.
    pub(super) paused_until: u64,
    /// What a sync takes; for ever where the disk hangs.
    pub(super) sync_ms: u64,
    /// Something is wrong with its disk.
    pub(super) is_ill: bool,
    /// Its disk has changed what was synced.
    pub(super) is_damaged: bool,
    /// Its disk had little room some time.
    was_full: bool,
    /// Names were in doubt so often when its power was last cut.
    name_errors: u64,
    /// Disks that it has lost.
    pub(super) lost_disks: u64,
    /// How often it has lost what was not synced.
    pub(super) lost_caches: u64,
    /// What the cleaner is at.
    cleaning: Option<CleanRound>,
    pub(super) is_cleaner_paused: bool,
}

impl Member {
    pub(super) fn new(id: i32, options: &Options, random: &mut Random) -> Self {
        Member {
            id,
            disk: new_disk(random),
            clock: Arc::new(SimulatedClock::new()),
            pace: random.between(1_000 - DRIFT, 1_000 + DRIFT),
            rest: 0,
            node: None,
            coordinators: None,
            passes: VecDeque::new(),
            tiering: None,
            is_tiered: options.tiered.is_some(),
            has_ring: options.has_rings,
            has_second_dir: options.has_second_dir,
            drain: None,
            life: 0,
            paused_until: 0,
            sync_ms: 0,
            is_ill: false,
            was_full: false,
            is_damaged: false,
            name_errors: 0,
            lost_disks: 0,
            lost_caches: 0,
            cleaning: None,
            is_cleaner_paused: false,
        }
    }

    /// Its disk is gone with all that was on it, and has an empty one in its place.
    pub(super) fn lose_disk(&mut self, random: &mut Random) {
        self.end_process();
        self.disk = new_disk(random);
        (self.sync_ms, self.is_ill, self.was_full, self.name_errors) = (0, false, false, 0);
        self.is_damaged = false;
        self.lost_disks += 1;
    }

    /// The id of the data directory on the disk that it has now.
    pub(super) fn directory(&self) -> Uuid {
        Uuid::from_u128((u128::from(self.lost_disks) << 32) + 0xd0 + self.id as u128)
    }

    /// Checkpoints with a pointer need more.
    pub(super) fn reserve_bytes(&self) -> u64 {
        if self.is_tiered { 100_000 } else { 2_048 }
    }

    pub(super) fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Lets time pass, as its own clocks count it.
    pub(super) fn advance(&mut self, ms: u64) {
        self.rest += ms * self.pace;
        self.clock.advance(self.rest / 1_000);
        self.rest %= 1_000;
    }

    /// Notes its place in the cluster, before its first start. `false` where the disk refused.
    pub(super) fn settle(&self, cluster_id: &str, place: Place) -> bool {
        let meta = node::Meta {
            cluster_id: cluster_id.to_owned(),
            node_id: self.id,
            place: Some(place),
        };
        write_meta(&self.disk, Path::new(DATA), &meta).is_ok()
    }

    /// Whether it was ever admitted.
    pub(super) fn is_settled(&self) -> bool {
        read_meta(&self.disk, Path::new(DATA)).is_ok_and(|meta| meta.is_some())
    }

    /// Starts a process on what the disk has; the error where it does not start.
    pub(super) fn start(&mut self, cluster_id: &str) -> Result<(), String> {
        self.life += 1;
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
        let mut further = FurtherDirs::default();
        if self.has_second_dir {
            further.dirs.push((PathBuf::from(SECOND), open.disk.clone()));
        }
        let node = open.run_with(further).map_err(|error| error.to_string())?;
        if self.has_ring {
            node.use_rings(ring_settings((self.life << 32) + self.life * 7 + self.id as u64));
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
        let life = (u128::from(self.life) << 72) | ((self.id as u128) << 64);
        let count = AtomicU64::new(0);
        let uuid = move || Uuid::from_u128(life | u128::from(count.fetch_add(1, Ordering::Relaxed)));
        Coordinators::new(node, settings, Arc::new(uuid))
    }

    /// What the flusher's threads do, and those that follow partitions. A sync ends when the disk is done with it. Whether
    /// there may have been anything to do.
    pub(super) fn work(&mut self, now: u64, random: &mut Random) -> bool {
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
            node.go_on_in_further_dirs();
        }
        if sync_ms == 0 {
            return node.go_on() || had_passes || self.has_second_dir;
        }
        if self.passes.len() < PASSES_AT_ONCE
            && let Some(mut pass) = flusher.begin()
        {
            // What is written meanwhile may be synced with it, and does not count yet.
            let is_synced = random.percent(50);
            if is_synced {
                flusher.sync(&mut pass);
            }
            self.passes.push_back((pass, now, is_synced));
        }
        node.errands().run_waiting();
        true
    }

    /// What is done now and then.
    pub(super) fn housekeep(&mut self, random: &mut Random) {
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
                node.maintain_further_dirs();
            }
            node.scrubber().run(random.between(1, 2_000), 0);
        }
        // A tombstone goes only in the second round over it, which has to race with uploads.
        if (is_due || (self.is_tiered && random.percent(50))) && !self.is_cleaner_paused {
            let round = self.cleaning.take().or_else(|| node.cleaner().begin(&CLEANER));
            self.cleaning = round.and_then(|round| node.cleaner().step(round, random.between(500, 20_000)).0);
        }
    }

    fn struck(&self, faults: &[Fault]) -> u64 {
        let counts = self.disk.fault_counts();
        faults.iter().filter_map(|fault| counts.get(fault)).sum()
    }

    /// How often its disk has refused something.
    pub(super) fn refusals(&self) -> u64 {
        self.struck(&ERRORS)
    }

    /// Whether it ever had reason to refuse anything.
    pub(super) fn has_refused(&self) -> bool {
        self.was_full || self.refusals() > 0
    }

    /// So many bytes are free on the disk, and no more.
    pub(super) fn fill_disk(&mut self, free: u64) {
        self.was_full = true;
        let all = u64::MAX / 2;
        self.disk.set_capacity(Some(all));
        let used = all - self.disk.free_bytes(Path::new(DATA)).unwrap_or(all);
        self.disk.set_capacity(Some(used + free));
    }

    /// The disk works again, and has room.
    pub(super) fn heal_disk(&mut self) {
        self.disk.clear_faults();
        self.disk.set_capacity(None);
        (self.sync_ms, self.is_ill) = (0, false);
    }

    fn end_process(&mut self) {
        self.passes.clear();
        self.drain = None;
        self.cleaning = None;
        self.tiering = None;
        (self.coordinators, self.node) = (None, None);
    }

    /// The process stops in order.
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

    /// A filesystem whose names are in doubt takes no writes before the machine starts anew.
    pub(super) fn kill(&mut self, cut_last_write: bool) {
        if self.struck(&NAME_ERRORS) > self.name_errors {
            return self.cut_power();
        }
        self.end_process();
        self.disk.kill(cut_last_write);
    }

    pub(super) fn cut_power(&mut self) {
        self.lost_caches += 1;
        self.name_errors = self.struck(&NAME_ERRORS);
        self.end_process();
        self.disk.crash(CrashOptions {
            data: Keep::Random,
            names: Keep::Random,
        });
    }
}
