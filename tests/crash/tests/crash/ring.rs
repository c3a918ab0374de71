//! Power-cut tests of the write-ahead ring. Requires root and /dev/fuse.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, Connection, NewTopic};
use crash_tests::fixture::Fixture;
use crash_tests::ledger::Ledger;
use crash_tests::{binary, payload};
use power_cut::{CutPoint, PowerCutDisk};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use storage::compression::Codec;

/// Small enough to be filled quickly on a recorded disk, and to wrap under load.
pub(crate) const SMALL_RING: (&str, &str) = ("weir.log.ring.bytes", "1048576");
/// Logged at startup for each partition with records restored from the ring.
const RESTORED_MESSAGE: &str = "restored records from the write-ahead ring";
/// Probability that a crash is timed to happen while the ring is in use. A broker creates the ring only after some
/// load, which takes most of a short run on a busy machine.
pub(crate) const RING_CRASH_PROBABILITY: f64 = 0.75;
/// With fewer crashes, half of them could miss the ring by chance.
const MIN_SAMPLE_SIZE: u64 = 50;

/// How much a test run has exercised the ring.
#[derive(Debug, Default)]
pub(crate) struct RingCoverage {
    crashes: u64,
    with_ring: u64,
    restoring_starts: usize,
    restored_logs: usize,
}

impl RingCoverage {
    /// Counts a crash, and whether the data directory had a ring.
    pub(crate) fn count_crash(&mut self, data_dir: &Path) {
        self.crashes += 1;
        self.with_ring += u64::from(is_ring_listed(data_dir));
    }

    /// Counts the starts in a broker's log that restored records from the ring.
    pub(crate) fn count_starts(&mut self, log: &Path) {
        let log = std::fs::read(log).unwrap();
        for start in String::from_utf8_lossy(&log).split("--- start") {
            self.restoring_starts += usize::from(start.contains(RESTORED_MESSAGE));
            self.restored_logs += start.matches(RESTORED_MESSAGE).count();
        }
    }

    /// In a long run, the ring must be in use at most crashes, and recovery must have restored records from it.
    pub(crate) fn assert_used_in_recovery(&self) {
        assert!(
            self.crashes < MIN_SAMPLE_SIZE || 2 * self.with_ring > self.crashes,
            "{self}: a broker creates no ring on tmpfs, so TMPDIR must be on a disk"
        );
        assert!(self.crashes < MIN_SAMPLE_SIZE || self.restored_logs > 0, "{self}");
    }
}

impl std::fmt::Display for RingCoverage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} of {} data directories had a ring, and {} starts restored {} logs from it",
            self.with_ring, self.crashes, self.restoring_starts, self.restored_logs
        )
    }
}

fn is_ring_listed(data_dir: &Path) -> bool {
    std::fs::read_to_string(data_dir.join("weir.meta")).is_ok_and(|meta| meta.contains("\nring="))
}

/// Waits until a broker under load has created its ring. Returns false on timeout.
pub(crate) fn await_ring(data_dir: &Path, timeout: Duration) -> bool {
    let begun = Instant::now();
    while !is_ring_listed(data_dir) && begun.elapsed() < timeout {
        std::thread::sleep(Duration::from_millis(10));
    }
    is_ring_listed(data_dir)
}

/// Picks a random cut point, usually from the ranges in `with_ring`.
pub(crate) fn choose_cut(random: &mut StdRng, points: &[CutPoint], with_ring: &[Range<CutPoint>]) -> CutPoint {
    let is_aimed = random.random_bool(RING_CRASH_PROBABILITY);
    let aimed = points
        .iter()
        .filter(|it| is_aimed && with_ring.iter().any(|time| time.contains(*it)));
    let chosen = aimed.choose(random).or_else(|| points.iter().choose(random));
    *chosen.expect("something was written")
}

fn produce(client: &mut Connection) -> i64 {
    let batch = payload::batch(1, 0, 1, None, Codec::None, 1_700_000_000_000);
    client.produce("t", 0, batch, Acks::All).unwrap()
}

fn format_version(data_dir: &Path) -> String {
    let meta = std::fs::read_to_string(data_dir.join("weir.meta")).unwrap();
    meta.lines().next().unwrap().to_owned()
}

fn ring_file(data_dir: &Path) -> Option<PathBuf> {
    let mut files = std::fs::read_dir(data_dir).unwrap().map(|file| file.unwrap().path());
    files.find(|file| file.extension().is_some_and(|it| it == "ring"))
}

fn weir_log(subcommand: &str, path: &Path) -> String {
    let mut command = Command::new(binary::weir().unwrap());
    let output = command.args(["log", subcommand]).arg(path).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Checks that a dump of the ring names the topic and gives the correct file position of each batch.
fn check_dump(data_dir: &Path) {
    let ring = ring_file(data_dir).unwrap();
    let (dump, bytes) = (weir_log("dump", &ring), std::fs::read(&ring).unwrap());
    let mut lines = dump.lines().skip(1);
    assert!(lines.next().unwrap().starts_with("  t-0, topic id "), "{dump}");
    for line in lines {
        let words: Vec<_> = line.split([' ', ',']).collect();
        let after = |word| words[words.iter().position(|it| *it == word).unwrap() + 1].parse::<u64>();
        let (offset, position) = (after("batch").unwrap(), after("byte").unwrap());
        assert!(bytes[position as usize..].starts_with(&offset.to_be_bytes()), "{dump}");
    }
}

#[test]
fn ring_restores_records_after_power_cut_and_is_removed_on_clean_shutdown() {
    let disk = PowerCutDisk::with_options(1 << 30, &std::env::temp_dir(), "").unwrap();
    let data_dir = disk.mount_point().join("data");
    let mut fixture = Fixture::new(Some(&data_dir), &[SMALL_RING], Ledger::default()).unwrap();
    let broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "t",
        partitions: 1,
        configs: &[],
    };
    client.create_topic(&topic).unwrap();
    let begun = Instant::now();
    while format_version(&data_dir) != "format=1008" {
        assert!(begun.elapsed() < Duration::from_secs(120), "no ring is created");
        produce(&mut client);
    }
    // Use several cuts, because one just after the ring was drained has nothing to restore.
    let cut = |_| ((0..20).map(|_| produce(&mut client)).max().unwrap(), disk.now());
    let cuts: Vec<_> = (0..4).map(cut).collect();
    broker.stop(&fixture.options).unwrap();
    assert_eq!(
        (format_version(&data_dir).as_str(), ring_file(&data_dir)),
        ("format=8", None)
    );

    let mut is_announced = false;
    for (last_offset, cut) in cuts {
        let image = disk.image(cut, 1).unwrap();
        fixture.options.data_dir = image.mount_point().join("data");
        fixture.options.reboot().unwrap();
        if weir_log("verify", &fixture.options.data_dir).contains("the next start restores them") {
            is_announced = true;
            check_dump(&fixture.options.data_dir);
        }
        let broker = fixture.start().unwrap();
        assert_eq!(ring_file(&fixture.options.data_dir), None);
        assert_eq!(produce(&mut Connection::open(broker.address).unwrap()), last_offset + 1);
        broker.kill();
        image.unmount().unwrap();
    }
    let log = std::fs::read_to_string(&fixture.options.log).unwrap();
    assert!(is_announced && log.contains(RESTORED_MESSAGE), "{log}");
}
