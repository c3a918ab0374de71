//! Three brokers, each on a disk of its own, lose their power at one instant: under load, while one is away, or while it catches up.
//! Any two of them have all records, commits and topics that were acknowledged, and the third follows them. With syncs that do
//! nothing they have not: so the test sees. With `write.caching` the last records may go, and nothing else.
//!
//! `WEIR_CLUSTER_POWER_CUTS` says how many cuts (4), `WEIR_CRASH_SEED` repeats what can be repeated. Needs root, /dev/fuse and
//! strace.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use crash_tests::check::{Keeps, ReadBack, Report, check_brokers};
use crash_tests::client::Acks;
use crash_tests::cluster::{Cluster, PATIENCE, Setting, hurried};
use crash_tests::ledger::Ledger;
use crash_tests::load::{Load, now_ms};
use crash_tests::payload;
use crash_tests::summary::{from_env, say};
use power_cut::{Circuit, CutPoint, MountedImage, PowerCutDisk};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;

use crate::ring::{RingUse, SMALL_RING, await_ring, choose_cut};

const NODES: [i32; 3] = [1, 2, 3];
const DISK_BYTES: u64 = 1 << 30;
/// So many cuts are made in one recording.
const CUTS_OF_A_RECORDING: u32 = 25;
/// The writer of what is written to show that the cluster serves after the cut.
const PROBE: payload::WriterId = u32::MAX;

#[test]
fn a_power_cut_of_all_brokers_leaves_what_was_acknowledged() {
    let (cuts, seed, mut tally) = (cuts(), seed(), Tally::default());
    for done in (0..cuts).step_by(CUTS_OF_A_RECORDING as usize) {
        let rig = Rig::new(seed.wrapping_add(done.into()), "", &[]);
        judge_recording(rig, CUTS_OF_A_RECORDING.min(cuts - done), &mut tally);
    }
    say(&format!(
        "power cuts of three brokers: {cuts} cuts, which lack {} writes; {} records and {} commits and topics had to be there, and \
         are; {}",
        tally.lost_writes, tally.records, tally.others, tally.ring
    ));
    assert!(tally.records > 0 && tally.others > 0);
    tally.ring.assert_needed();
}

#[derive(Default)]
struct Tally {
    records: u64,
    others: u64,
    lost_writes: usize,
    ring: RingUse,
}

fn judge_recording(mut rig: Rig, cuts: u32, tally: &mut Tally) {
    let (points, with_rings) = rig.record(true);
    for _ in 0..cuts {
        let cut = choose_cut(&mut rig.random, &points, &with_rings);
        rig.cut(cut);
        for id in NODES {
            tally.ring.count_crash(&rig.cluster.options(id).data_dir);
        }
        tally.lost_writes += rig.images.iter().map(|image| image.loss().lost).sum::<usize>();
        let [first, second, late] = rig.shuffled();
        rig.cluster.start_together(&[first, second]);
        let (report, of_two) = rig.check(cut);
        assert_eq!(report.problems(), [""; 0], "{cut:?} without node {late}");
        tally.records += report.kept_records;
        tally.others += report.kept_others;

        // What the third alone had is overruled, and it is of every majority from here on.
        rig.cluster.restart(late);
        rig.cluster.await_whole();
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
        tally.ring.count_starts(&rig.cluster.options(id).log);
    }
    rig.cluster.stop();
}

#[test]
fn with_write_caching_all_brokers_agree_on_what_a_power_cut_has_left() {
    let mut rig = Rig::new(seed(), "", &[("write.caching", "true".to_owned())]);
    let (points, _) = rig.record(false);
    let (cuts, mut kept, mut lost) = (cuts().div_ceil(2), 0, 0);
    for _ in 0..cuts {
        let cut = choose_cut(&mut rig.random, &points, &[]);
        rig.cut(cut);
        rig.cluster.start_together(&NODES);
        rig.cluster.await_whole();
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
    say(&format!(
        "power cuts of three brokers with write.caching: {cuts} cuts, {kept} records kept, {lost} lost"
    ));
    rig.cluster.stop();
}

#[test]
fn without_syncs_a_power_cut_of_all_brokers_costs_records() {
    // Nothing reaches the disks by itself while the test lasts.
    // The ring's writes are durable without any of the calls that do nothing here.
    let mut rig = Rig::new(
        seed(),
        "commit=300,noauto_da_alloc",
        &[("weir.log.ring.bytes", "0".to_owned())],
    );
    let mut load = Load::for_cluster(rig.random.random(), rig.ledger.clone()).without_creator();
    rig.found(&load);
    rig.cluster.kill_all();
    rig.set_without_syncs(true);
    rig.cluster.start_together(&NODES);
    rig.under(&mut load, Rig::await_progress);
    let cut = rig.circuit.now();
    rig.cluster.kill_all();

    rig.set_without_syncs(false);
    rig.cut(cut);
    rig.cluster.start_together(&NODES);
    let (report, _) = rig.check(cut);
    say(&format!(
        "a power cut of three brokers without syncs: {} records lost",
        report.lost_records
    ));
    assert!(report.lost_records > 0, "a test that cannot see a loss shows nothing");
    rig.cluster.kill_all();
    rig.cluster.stop();
}

fn seed() -> u64 {
    from_env("WEIR_CRASH_SEED", rand::random())
}

fn cuts() -> u32 {
    from_env("WEIR_CLUSTER_POWER_CUTS", 4)
}

/// Dropped in this order: the brokers before their disks.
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
            let mut settings = [&hurried(id), &[(name, bytes.to_owned())][..], more].concat();
            settings.push(("offsets.topic.num.partitions", "3".to_owned()));
            // Also while a node is fenced.
            settings.push(("default.replication.factor", "3".to_owned()));
            settings
        });
        say(&format!(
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

    /// Runs the load through kills and restarts; where the power can be cut, and the times in which all running brokers had rings.
    fn record(&mut self, awaits_rings: bool) -> (Vec<CutPoint>, Vec<Range<CutPoint>>) {
        let mut load = Load::for_cluster(self.random.random(), self.ledger.clone());
        self.found(&load);
        let founded = self.circuit.now();
        let mut with_rings = Vec::new();
        let mut go_on = |rig: &mut Rig| {
            rig.await_progress();
            with_rings.extend(awaits_rings.then(|| rig.run_with_rings()));
        };
        self.under(&mut load, |rig| {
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
            await_ring(&self.cluster.options(id).data_dir, PATIENCE);
        }
        let from = self.circuit.now();
        self.cluster.await_progress(&self.ledger);
        from..self.circuit.now()
    }

    /// Starts the cluster, with the topics of the load and that of the groups.
    fn found(&mut self, load: &Load) {
        self.cluster.start_together(&NODES);
        self.cluster.await_whole();
        load.create_topics(self.cluster.any()).unwrap();
        self.cluster.connect_all().ask(|it| it.find_coordinator("any")).unwrap();
        self.cluster.await_whole();
    }

    fn under(&mut self, load: &mut Load, meanwhile: impl FnOnce(&mut Self)) {
        let findings = load.run_in_cluster(self.cluster.addresses.clone(), || meanwhile(self));
        assert_eq!(findings, [""; 0]);
    }

    fn await_progress(&mut self) {
        // Instants between answers, too: those of elections.
        for _ in 0..self.random.random_range(50..150) {
            self.circuit.now();
            sleep(Duration::from_millis(3));
        }
        self.cluster.await_progress(&self.ledger);
    }

    /// The next starts find what a cut has left.
    fn cut(&mut self, cut: CutPoint) {
        self.images = self.circuit.images(cut, self.random.random()).unwrap();
        boot_from(&mut self.cluster, self.images.iter().map(MountedImage::mount_point));
    }

    fn check(&self, cut: CutPoint) -> (Report, ReadBack) {
        let mut read_back = ReadBack::new();
        let report = check_brokers(
            &mut self.cluster.connect_all(),
            &self.ledger,
            &mut read_back,
            Keeps::Replicated(cut),
        );
        (report.unwrap(), read_back)
    }

    /// Every partition takes what comes next, where its log ended.
    fn probe(&self, read_back: &ReadBack) {
        let mut brokers = self.cluster.connect_all();
        // Of the ids that the recording gave out after the cut no log knows.
        let identity = brokers.ask(|it| it.init_producer_id()).unwrap();
        let batch = payload::batch(PROBE, 0, 1, Some((identity, 0)), Codec::None, now_ms());
        for (partition, found) in read_back {
            let offset = brokers.ask(|it| it.produce(&partition.topic, partition.index, batch.clone(), Acks::All));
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
