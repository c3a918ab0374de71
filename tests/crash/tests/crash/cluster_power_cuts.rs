//! Three brokers on separate disks lose power simultaneously: under load, with one broker down, or while it catches up.
//! Any two must have all acknowledged records, commits and topics, and the third must converge to them. A control test
//! with fsync disabled must lose records. With `write.caching`, only the newest records may be lost.
//!
//! `WEIR_CLUSTER_POWER_CUTS` sets the number of cuts (default 4), and `WEIR_CRASH_SEED` replays the random choices.
//! Requires root, /dev/fuse and strace.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use crash_tests::check::{Guarantee, ReadBack, Report, check_brokers};
use crash_tests::client::Acks;
use crash_tests::cluster::{Cluster, MAX_WAIT, Setting, short_intervals};
use crash_tests::ledger::Ledger;
use crash_tests::load::{Load, now_ms};
use crash_tests::payload;
use crash_tests::summary::{from_env, print_status};
use power_cut::{Circuit, CutPoint, MountedImage, PowerCutDisk};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;

use crate::ring::{RingCoverage, SMALL_RING, await_ring, choose_cut};

const NODES: [i32; 3] = [1, 2, 3];
const DISK_BYTES: u64 = 1 << 30;
/// Number of power cuts simulated from one recording of disk writes.
const CUTS_PER_RECORDING: u32 = 25;
/// Writer id of the records that show that the cluster accepts writes after a cut.
const PROBE_WRITER: payload::WriterId = u32::MAX;

#[test]
fn acknowledged_records_survive_cluster_power_cuts() {
    let (cuts, seed, mut stats) = (cuts(), seed(), Stats::default());
    for done in (0..cuts).step_by(CUTS_PER_RECORDING as usize) {
        let rig = Rig::new(seed.wrapping_add(done.into()), "", &[]);
        verify_recording(rig, CUTS_PER_RECORDING.min(cuts - done), &mut stats);
    }
    print_status(&format!(
        "power cuts of three brokers: {cuts} cuts, which lack {} writes; {} records and {} commits and topics were required and \
         found; {}",
        stats.lost_writes, stats.records, stats.commits_and_topics, stats.ring
    ));
    assert!(stats.records > 0 && stats.commits_and_topics > 0);
    stats.ring.assert_used_in_recovery();
}

#[derive(Default)]
struct Stats {
    records: u64,
    commits_and_topics: u64,
    lost_writes: usize,
    ring: RingCoverage,
}

fn verify_recording(mut rig: Rig, cuts: u32, stats: &mut Stats) {
    let (points, with_rings) = rig.record(true);
    for _ in 0..cuts {
        let cut = choose_cut(&mut rig.random, &points, &with_rings);
        rig.cut_power(cut);
        for id in NODES {
            stats.ring.count_crash(&rig.cluster.options(id).data_dir);
        }
        stats.lost_writes += rig.images.iter().map(|image| image.loss().lost).sum::<usize>();
        let [first, second, late] = rig.shuffled();
        rig.cluster.start_together(&[first, second]);
        let (report, of_two) = rig.check(cut);
        assert_eq!(report.problems(), [""; 0], "{cut:?} without node {late}");
        stats.records += report.kept_records;
        stats.commits_and_topics += report.kept_commits_and_topics;

        // The third broker must discard what only it had. Killing another broker makes it part of every majority.
        rig.cluster.restart(late);
        rig.cluster.await_healthy();
        rig.cluster.kill(first);
        let (report, with_third) = rig.check(cut);
        assert_eq!(report.problems(), [""; 0], "{cut:?} without node {first}");
        for (partition, found) in &of_two {
            assert!(with_third[partition] == *found, "{cut:?}: {partition} has changed");
        }
        rig.probe(&with_third);
        rig.cluster.kill_all();
    }
    for id in NODES {
        stats.ring.count_starts(&rig.cluster.options(id).log);
    }
    rig.cluster.stop();
}

#[test]
fn replicas_agree_after_power_cut_with_write_caching() {
    let mut rig = Rig::new(seed(), "", &[("write.caching", "true".to_owned())]);
    let (points, _) = rig.record(false);
    let (cuts, mut kept, mut lost) = (cuts().div_ceil(2), 0, 0);
    for _ in 0..cuts {
        let cut = choose_cut(&mut rig.random, &points, &[]);
        rig.cut_power(cut);
        rig.cluster.start_together(&NODES);
        rig.cluster.await_healthy();
        let (report, of_all) = rig.check(cut);
        assert_eq!(
            [report.violations, report.lost_topics, report.lost_commits].concat(),
            [""; 0],
            "{cut:?}"
        );
        kept += report.kept_records;
        lost += report.lost_records;
        let [any, ..] = rig.shuffled();
        rig.cluster.kill(any);
        assert!(
            rig.check(cut).1 == of_all,
            "{cut:?}: the records differ without node {any}"
        );
        rig.probe(&of_all);
        rig.cluster.kill_all();
    }
    print_status(&format!(
        "power cuts of three brokers with write.caching: {cuts} cuts, {kept} records kept, {lost} lost"
    ));
    rig.cluster.stop();
}

#[test]
fn cluster_power_cut_without_fsync_loses_records() {
    // Prevent background writeback during the test. Disable the write-ahead ring, whose writes are durable without
    // fsync.
    let mut rig = Rig::new(
        seed(),
        "commit=300,noauto_da_alloc",
        &[("weir.log.ring.bytes", "0".to_owned())],
    );
    let mut load = Load::for_cluster(rig.random.random(), rig.ledger.clone()).without_creator();
    rig.bootstrap(&load);
    rig.cluster.kill_all();
    rig.set_without_syncs(true);
    rig.cluster.start_together(&NODES);
    rig.under_load(&mut load, Rig::await_progress);
    let cut = rig.circuit.now();
    rig.cluster.kill_all();

    rig.set_without_syncs(false);
    rig.cut_power(cut);
    rig.cluster.start_together(&NODES);
    let (report, _) = rig.check(cut);
    print_status(&format!(
        "a power cut of three brokers without syncs: {} records lost",
        report.lost_records
    ));
    assert!(report.lost_records > 0, "the negative control detected no loss");
    rig.cluster.kill_all();
    rig.cluster.stop();
}

fn seed() -> u64 {
    from_env("WEIR_CRASH_SEED", rand::random())
}

fn cuts() -> u32 {
    from_env("WEIR_CLUSTER_POWER_CUTS", 4)
}

/// Field order matters: the brokers must be dropped before their disks.
struct Rig {
    cluster: Cluster,
    images: Vec<MountedImage>,
    ledger: Arc<Ledger>,
    circuit: Arc<Circuit>,
    random: StdRng,
}

impl Rig {
    fn new(seed: u64, mount_options: &str, more: &[Setting]) -> Self {
        let disk = |_| PowerCutDisk::with_options(DISK_BYTES, &std::env::temp_dir(), mount_options).unwrap();
        let circuit = Arc::new(Circuit::new(NODES.map(disk).into()));
        let mut cluster = Cluster::new(3, |id| {
            let (name, bytes) = SMALL_RING;
            let mut settings = [&short_intervals(id), &[(name, bytes.to_owned())][..], more].concat();
            settings.push(("offsets.topic.num.partitions", "3".to_owned()));
            // Keep three replicas even while a node is fenced.
            settings.push(("default.replication.factor", "3".to_owned()));
            settings
        });
        print_status(&format!(
            "power cuts of three brokers: WEIR_CRASH_SEED={seed}, logs in {}",
            cluster.dir().display()
        ));
        boot_from(&mut cluster, circuit.disks().iter().map(PowerCutDisk::mount_point));
        let clock = circuit.clone();
        Rig {
            cluster,
            images: Vec::new(),
            ledger: Arc::new(Ledger::with_clock(move || clock.now())),
            circuit,
            random: StdRng::seed_from_u64(seed),
        }
    }

    /// Runs the workload through kills and restarts. Returns the possible cut points, and the ranges in which all
    /// running brokers had a write-ahead ring.
    fn record(&mut self, awaits_rings: bool) -> (Vec<CutPoint>, Vec<Range<CutPoint>>) {
        let mut load = Load::for_cluster(self.random.random(), self.ledger.clone());
        self.bootstrap(&load);
        let founded = self.circuit.now();
        let mut with_rings = Vec::new();
        let mut go_on = |rig: &mut Rig| {
            rig.await_progress();
            with_rings.extend(awaits_rings.then(|| rig.run_with_rings()));
        };
        self.under_load(&mut load, |rig| {
            go_on(rig);
            for id in rig.shuffled().into_iter().take(2) {
                rig.cluster.kill(id);
                go_on(rig);
                rig.cluster.restart(id);
                go_on(rig);
            }
        });
        self.cluster.kill_all();

        let mut points = self.circuit.cut_points();
        points.retain(|point| *point > founded);
        (points, with_rings)
    }

    fn run_with_rings(&mut self) -> Range<CutPoint> {
        for id in self.cluster.running() {
            await_ring(&self.cluster.options(id).data_dir, MAX_WAIT);
        }
        let from = self.circuit.now();
        self.cluster.await_progress(&self.ledger);
        from..self.circuit.now()
    }

    /// Starts the cluster and creates the workload's topics and the offsets topic.
    fn bootstrap(&mut self, load: &Load) {
        self.cluster.start_together(&NODES);
        self.cluster.await_healthy();
        load.create_topics(self.cluster.any_addr()).unwrap();
        self.cluster
            .connect_all()
            .call(|it| it.find_coordinator("any"))
            .unwrap();
        self.cluster.await_healthy();
    }

    fn under_load(&mut self, load: &mut Load, scenario: impl FnOnce(&mut Self)) {
        let findings = load.run_in_cluster(self.cluster.addresses.clone(), || scenario(self));
        assert_eq!(findings, [""; 0]);
    }

    fn await_progress(&mut self) {
        // Also record cut points between acknowledgements, to cover elections.
        for _ in 0..self.random.random_range(50..150) {
            self.circuit.now();
            sleep(Duration::from_millis(3));
        }
        self.cluster.await_progress(&self.ledger);
    }

    /// Mounts the disks as they would be after a power cut at `cut`, for the next start.
    fn cut_power(&mut self, cut: CutPoint) {
        self.images = self.circuit.images(cut, self.random.random()).unwrap();
        boot_from(&mut self.cluster, self.images.iter().map(MountedImage::mount_point));
    }

    fn check(&self, cut: CutPoint) -> (Report, ReadBack) {
        let mut read_back = ReadBack::new();
        let report = check_brokers(
            &mut self.cluster.connect_all(),
            &self.ledger,
            &mut read_back,
            Guarantee::Replicated(cut),
        );
        (report.unwrap(), read_back)
    }

    /// Checks that every partition accepts a new record at its log end offset.
    fn probe(&self, read_back: &ReadBack) {
        let mut brokers = self.cluster.connect_all();
        // The id may have been allocated later in the recording too, but no log contains it at this cut.
        let identity = brokers.call(|it| it.init_producer_id()).unwrap();
        let batch = payload::batch(PROBE_WRITER, 0, 1, Some((identity, 0)), Codec::None, now_ms());
        for (partition, found) in read_back {
            let offset = brokers.call(|it| it.produce(&partition.topic, partition.index, batch.clone(), Acks::All));
            assert_eq!(offset.unwrap(), found.len() as i64, "{partition}");
        }
    }

    fn set_without_syncs(&mut self, without_syncs: bool) {
        for id in NODES {
            self.cluster.options(id).without_syncs = without_syncs;
        }
    }

    fn shuffled(&mut self) -> [i32; 3] {
        let mut ids = NODES;
        ids.shuffle(&mut self.random);
        ids
    }
}

fn boot_from<'a>(cluster: &mut Cluster, disks: impl Iterator<Item = &'a Path>) {
    for (id, disk) in NODES.into_iter().zip(disks) {
        let options = cluster.options(id);
        options.data_dir = disk.join("data");
        options.reboot().unwrap();
    }
}
