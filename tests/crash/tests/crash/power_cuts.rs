//! Simulates power loss. The broker's writes are recorded below the filesystem, disk images are built at random points
//! with unsynced writes dropped, and the broker starts on each image with a new boot id. No record acknowledged with
//! acks=all, committed offset or created topic may be missing. Two control tests show that loss is detected:
//! `write.caching` loses records, and disabling fsync also loses commits and topics.
//!
//! `WEIR_POWER_CUTS` sets the number of images (default 20), and `WEIR_CRASH_SEED` replays the random choices. Requires
//! root, /dev/fuse and strace.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crash_tests::broker_process::Broker;
use crash_tests::check::{Guarantee, ReadBack, Report, check};
use crash_tests::client::{Acks, Connection};
use crash_tests::cluster::MAX_WAIT;
use crash_tests::fixture::Fixture;
use crash_tests::ledger::{Ledger, Totals};
use crash_tests::load::Load;
use crash_tests::payload;
use crash_tests::summary::{Durations, from_env, print_status};
use power_cut::{CutPoint, PowerCutDisk};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;

use crate::ring::{RingCoverage, SMALL_RING, await_ring, choose_cut};

const DISK_BYTES: u64 = 1 << 30;
const IMAGES_PER_RECORDING: u64 = 50;
/// Probability of a cut during the first start, before the topics exist.
const EARLY_CUT_PROBABILITY: f64 = 0.1;
/// Writer id of the records that show that the broker accepts writes after a cut.
const PROBE_WRITER: payload::WriterId = u32::MAX;

/// The broker's durability during a recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncMode {
    /// The default settings.
    Durable,
    /// `write.caching` on: batches may be lost, nothing else.
    WriteCaching,
    /// fsync is a no-op: anything may be lost.
    Nothing,
}

#[test]
fn acknowledged_records_survive_power_cuts() {
    run_until_loss_seen(SyncMode::Durable, from_env("WEIR_POWER_CUTS", 20), |stats| {
        stats.ring.assert_used_in_recovery();
        stats.kept_records > 0 && stats.kept_commits_and_topics > 0 && stats.lost_writes > 0
    });
}

#[test]
fn power_cut_with_write_caching_loses_only_records() {
    run_until_loss_seen(SyncMode::WriteCaching, control_image_count(), |stats| {
        stats.lost_records > 0
    });
}

#[test]
fn power_cut_without_fsync_loses_records_commits_and_topics() {
    run_until_loss_seen(SyncMode::Nothing, control_image_count(), |stats| {
        stats.lost_records > 0 && stats.lost_commits > 0 && stats.lost_topics > 0
    });
}

/// Repeats the run until `shows_loss` holds, because all random cuts of one run can fall before the first commit, or
/// where no write is unsynced. Losing guaranteed data fails immediately.
fn run_until_loss_seen(syncs: SyncMode, images: u64, shows_loss: impl Fn(&Stats) -> bool) {
    const RUNS: usize = 5;
    assert!(
        (0..RUNS).any(|_| shows_loss(&run(syncs, images))),
        "the negative control detected no loss in {RUNS} runs with {syncs:?}"
    );
}

/// The control tests need only a few images to observe a loss.
fn control_image_count() -> u64 {
    from_env("WEIR_POWER_CUTS", 20).min(IMAGES_PER_RECORDING)
}

fn run(syncs: SyncMode, images: u64) -> Stats {
    let seed: u64 = from_env("WEIR_CRASH_SEED", rand::random());
    print_status(&format!("power cuts, {syncs:?}: WEIR_CRASH_SEED={seed}"));
    let mut random = StdRng::seed_from_u64(seed);
    let mut stats = Stats::default();
    while stats.images < images {
        let most = if syncs == SyncMode::Nothing {
            images.div_ceil(2)
        } else {
            IMAGES_PER_RECORDING
        };
        let count = most.min(images - stats.images);
        if let Err(problem) = record_and_verify(&mut random, syncs, count, &mut stats) {
            panic!(
                "power cuts, {syncs:?}, after {} images with WEIR_CRASH_SEED={seed}: {problem}",
                stats.images
            );
        }
        if stats.images < images {
            print_status(&format!("power cuts, {syncs:?}: {} of {images}", stats.images));
        }
    }
    print_status(&format!("power cuts, {syncs:?}: {stats}"));
    stats
}

/// Records a broker's disk writes under load, then verifies `images` power-cut images.
fn record_and_verify(random: &mut StdRng, syncs: SyncMode, images: u64, stats: &mut Stats) -> Result<(), String> {
    let options = match syncs {
        SyncMode::Durable | SyncMode::WriteCaching => "",
        // The first recording has no background writeback. In later ones the filesystem commits every second.
        SyncMode::Nothing if stats.images == 0 => "commit=300",
        SyncMode::Nothing => "commit=1",
    };
    let disk = PowerCutDisk::with_options(DISK_BYTES, &std::env::temp_dir(), options);
    let disk = Arc::new(disk.map_err(|problem| problem.to_string())?);
    let clock = Arc::clone(&disk);
    let settings: &[_] = match syncs {
        SyncMode::WriteCaching => &[("write.caching", "true")],
        SyncMode::Durable => &[SMALL_RING],
        // Disable the write-ahead ring, whose writes are durable without fsync.
        SyncMode::Nothing => &[("weir.log.ring.bytes", "0")],
    };
    let data_dir = disk.mount_point().join("data");
    let mut fixture = Fixture::new(Some(&data_dir), settings, Ledger::with_clock(move || clock.now()))?;
    fixture.options.without_syncs = syncs == SyncMode::Nothing;
    let recorded = record(random, &mut fixture, &disk, syncs);
    fixture.options.without_syncs = false;
    let result = recorded.and_then(|(topics_at, with_ring)| {
        stats.add(fixture.ledger.totals());
        let cut_points = disk.cut_points();
        let early = cut_points.partition_point(|cut| *cut < topics_at);
        for _ in 0..images {
            let cut = match random.random_bool(EARLY_CUT_PROBABILITY) && early > 0 {
                true => cut_points[random.random_range(0..early)],
                false => choose_cut(random, &cut_points[early..], &with_ring),
            };
            let image_seed = random.random();
            verify_image(&mut fixture, &disk, cut, image_seed, syncs, stats)
                .map_err(|problem| format!("image of {cut:?} with seed {image_seed}: {problem}"))?;
        }
        stats.ring.count_starts(&fixture.options.log);
        Ok(())
    });
    result.map_err(|problem| format!("{problem}\n{}", fixture.keep_files()))
}

/// Runs the workload, usually across kills and restarts. Returns the cut point at which the initial topics existed, and
/// the ranges in which the write-ahead ring was in use.
fn record(
    random: &mut StdRng,
    fixture: &mut Fixture,
    disk: &PowerCutDisk,
    syncs: SyncMode,
) -> Result<(CutPoint, Vec<Range<CutPoint>>), String> {
    let mut load = Load::new(random.random(), Arc::clone(&fixture.ledger));
    let (mut topics_at, mut with_ring) = (None, Vec::new());
    for _ in 0..random.random_range(1..=3) {
        let mut broker = fixture.start()?;
        if topics_at.is_none() {
            load.create_topics(broker.address)
                .map_err(|problem| fixture.with_log(&problem.to_string()))?;
            topics_at = Some(disk.now());
        }
        fixture.check(&broker, Guarantee::AllAcknowledged)?;
        let lasting = Duration::from_millis(random.random_range(500..2000));
        let meanwhile = || {
            if syncs != SyncMode::Durable {
                return std::thread::sleep(lasting);
            }
            await_ring(&fixture.options.data_dir, MAX_WAIT);
            let from = disk.now();
            std::thread::sleep(lasting);
            with_ring.push(from..disk.now());
        };
        let mut ended = None;
        let findings = load.run_during(broker.address, meanwhile, || {
            ended = broker.unexpected_exit();
            broker.kill();
        });
        if let Some(problem) = ended
            .into_iter()
            .chain(findings)
            .reduce(|all, one| format!("{all}\n{one}"))
        {
            return Err(fixture.with_log(&problem));
        }
    }
    Ok((topics_at.ok_or("nothing was recorded")?, with_ring))
}

fn verify_image(
    fixture: &mut Fixture,
    disk: &PowerCutDisk,
    cut: CutPoint,
    seed: u64,
    syncs: SyncMode,
    stats: &mut Stats,
) -> Result<(), String> {
    let image = disk.image(cut, seed).map_err(|problem| problem.to_string())?;
    let loss = image.loss();
    stats.images += 1;
    stats.lost_writes += loss.lost as u64;
    stats.torn_writes += loss.torn as u64;
    fixture.options.data_dir = image.mount_point().join("data");
    stats.ring.count_crash(&fixture.options.data_dir);
    fixture.options.reboot().map_err(|problem| problem.to_string())?;
    fixture.read_back = ReadBack::new();
    let result = start_and_check(fixture, cut, syncs, stats);
    if result.is_err() && syncs != SyncMode::Nothing {
        keep_data(fixture);
    }
    image.unmount().map_err(|problem| problem.to_string())?;
    match result {
        // Without fsync the disk can be in any state, so the broker may refuse to start.
        Err(_) if syncs == SyncMode::Nothing => stats.refused += 1,
        result => result.map_err(|problem| format!("{loss:?}: {problem}"))?,
    }
    Ok(())
}

fn start_and_check(fixture: &mut Fixture, cut: CutPoint, syncs: SyncMode, stats: &mut Stats) -> Result<(), String> {
    let broker = fixture.start()?;
    stats.restarts.push(broker.started_in);
    let checked = check(
        broker.address,
        &fixture.ledger,
        &mut fixture.read_back,
        Guarantee::Synced(cut),
    );
    let report = checked.map_err(|problem| fixture.with_log(&problem.to_string()))?;
    stats.count(&report);
    let problems = match syncs {
        SyncMode::Durable => report.problems(),
        SyncMode::WriteCaching => [report.violations, report.lost_topics, report.lost_commits].concat(),
        SyncMode::Nothing => Vec::new(),
    };
    if !problems.is_empty() {
        return Err(fixture.with_log(&problems.join("\n")));
    }
    probe(fixture, &broker)
}

/// Checks that every partition accepts a new record at its log end offset.
fn probe(fixture: &Fixture, broker: &Broker) -> Result<(), String> {
    let mut client = Connection::open(broker.address).map_err(|problem| fixture.with_log(&problem.to_string()))?;
    for (partition, found) in &fixture.read_back {
        let batch = payload::batch(PROBE_WRITER, 0, 1, None, Codec::None, 1_700_000_000_000);
        let offset = client.produce(&partition.topic, partition.index, batch, Acks::All);
        match offset.map_err(|problem| fixture.with_log(&problem.to_string()))? {
            offset if offset == found.len() as i64 => {}
            offset => {
                return Err(fixture.with_log(&format!("{partition}: ended at {}, the next is {offset}", found.len())));
            }
        }
    }
    Ok(())
}

/// Copies the data directory next to the broker's log for debugging, before the image is unmounted.
fn keep_data(fixture: &Fixture) {
    let kept = fixture.options.log.with_file_name("image");
    let copied = std::process::Command::new("cp")
        .arg("-r")
        .arg(&fixture.options.data_dir)
        .arg(&kept)
        .status();
    if !copied.is_ok_and(|status| status.success()) {
        print_status(&format!(
            "cannot copy {} to {}",
            Path::display(&fixture.options.data_dir),
            kept.display()
        ));
    }
}

#[derive(Debug, Default)]
struct Stats {
    images: u64,
    /// Images on which the broker did not start, or did not serve.
    refused: u64,
    load: Totals,
    lost_writes: u64,
    torn_writes: u64,
    kept_records: u64,
    optional_records: u64,
    lost_records: u64,
    kept_commits_and_topics: u64,
    lost_commits: u64,
    lost_topics: u64,
    resent_batches: u64,
    ring: RingCoverage,
    restarts: Durations,
}

impl Stats {
    fn add(&mut self, totals: Totals) {
        self.load.acknowledged += totals.acknowledged;
        self.load.unknown += totals.unknown;
        self.load.commits += totals.commits;
        self.load.topics += totals.topics;
    }

    fn count(&mut self, report: &Report) {
        self.lost_records += report.lost_records;
        self.kept_records += report.kept_records;
        self.optional_records += report.optional_records;
        self.kept_commits_and_topics += report.kept_commits_and_topics;
        self.lost_commits += report.lost_commits.len() as u64;
        self.lost_topics += report.lost_topics.len() as u64;
        self.resent_batches += report.resent_batches;
    }
}

impl std::fmt::Display for Stats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} images, which lack {} writes and have {} torn ones, {} refused; recorded: {} records acknowledged, {} in \
             doubt, {} commits, {} topics; in the images: {} required records, {} others; {} required commits and \
             topics; lost: {} records, {} commits, {} topics; {} batches retried; {}; start to ready \
             min/median/max {}",
            self.images,
            self.lost_writes,
            self.torn_writes,
            self.refused,
            self.load.acknowledged,
            self.load.unknown,
            self.load.commits,
            self.load.topics,
            self.kept_records,
            self.optional_records,
            self.kept_commits_and_topics,
            self.lost_records,
            self.lost_commits,
            self.lost_topics,
            self.resent_batches,
            self.ring,
            self.restarts
        )
    }
}
