//! Runs the broker under load on a full or failing disk. Errors must be clear, reads must continue, writes must resume
//! if possible, and no acknowledged record or offset commit may be lost. Requires root, e2fsprogs and strace.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crash_tests::broker_process::Broker;
use crash_tests::fixture::Fixture;
use crash_tests::ledger::Ledger;
use crash_tests::summary::print_status;
use hostile_tests::failing_calls::FailingCalls;
use hostile_tests::metrics::get;
use hostile_tests::small_disk::{ReadOnlyRoot, SmallDisk};
use hostile_tests::steady::{History, SteadyLoad, verify};
use storage::disk::{Disk, DiskFile, RealDisk, write_all_at};

const STORAGE_ERROR: i16 = 56;
const DISK_BYTES: u64 = 400 << 20;
const WRITE_SYSCALLS: &str = "pwrite64,pwritev,pwritev2";
const SYNC_SYSCALLS: &str = "fsync,fdatasync,syncfs";
const FAULT_DURATION: Duration = Duration::from_millis(1500);
/// The filesystem error is triggered this many times, because it only occasionally races with an fsync.
const FAILURE_ROUNDS: usize = 12;
const TIMEOUT: Duration = Duration::from_secs(60);

struct Test {
    fixture: Fixture,
    broker: Broker,
    load: SteadyLoad,
    name: &'static str,
}

impl Test {
    fn start(name: &'static str, disk: Option<&SmallDisk>) -> Self {
        let data_dir = disk.map(|disk| disk.mount_point().join("data"));
        let mut fixture = Fixture::new(data_dir.as_deref(), &[], Ledger::default()).unwrap();
        let broker = fixture.start().unwrap();
        let load = SteadyLoad::start(broker.address).unwrap();
        let test = Test {
            fixture,
            broker,
            load,
            name,
        };
        test.await_counts("all clients make progress", |produced, commits, read, _| {
            produced > 20 && commits > 5 && read > 100
        });
        test
    }

    /// Waits until the counts of a 300 ms window (produced, committed, read, rejected) satisfy `condition`.
    fn await_counts(&self, what: &str, condition: impl Fn(u64, u64, u64, u64) -> bool) {
        let began = Instant::now();
        loop {
            self.load.history().take_counts();
            std::thread::sleep(Duration::from_millis(300));
            let (produced, commits, read, refusals) = self.load.history().take_counts();
            let other: Vec<_> = refusals.keys().filter(|code| **code != STORAGE_ERROR).collect();
            assert!(other.is_empty(), "{}: refused with {other:?}", self.name);
            let refused = refusals.get(&STORAGE_ERROR).copied().unwrap_or(0);
            if condition(produced, commits, read, refused) {
                print_status(&format!("{}: {what} after {:?}", self.name, began.elapsed()));
                return;
            }
            assert!(
                began.elapsed() < TIMEOUT,
                "{}: timed out waiting until {what}: {produced} produced, {commits} commits, {read} read, {refused} refused\n{}",
                self.name,
                self.fixture.options.log_tail()
            );
        }
    }

    fn await_read_only(&self) {
        self.await_counts(
            "writes are rejected and reads continue",
            |produced, _, read, refused| produced == 0 && refused > 0 && read > 0,
        );
    }

    fn await_writes_resume(&self) {
        self.await_counts("writes make progress", |produced, commits, _, refused| {
            produced > 5 && commits > 1 && refused == 0
        });
    }

    /// Whether `/readyz` lists an unavailable or failed partition.
    fn has_offline_partition(&self) -> bool {
        let ready = get(self.broker.admin, "/readyz").unwrap();
        // None of these faults may be reported as corruption.
        assert!(!ready.contains("quarantined"), "{ready}");
        ready.contains("unavailable ") || ready.contains("failed ")
    }

    /// The broker's log must name the path and the remedy.
    fn assert_logged(&self, words: &[&str]) {
        let log = self.fixture.options.log_tail();
        for word in words {
            assert!(
                log.contains(word),
                "{}: the log does not contain {word:?}:\n{log}",
                self.name
            );
        }
    }

    fn stop_load(self) -> (Fixture, Broker, History) {
        let history = self.load.stop();
        let problems: Vec<_> = history.problems.iter().take(3).collect();
        assert!(problems.is_empty(), "{}: a reader saw {problems:?}", self.name);
        (self.fixture, self.broker, history)
    }
}

/// Restarts the broker, and checks that all acknowledged data is present and that writes work.
fn check_after_restart(name: &str, fixture: &mut Fixture, history: &History) {
    let broker = fixture.start().unwrap();
    let kept =
        verify(broker.address, history).unwrap_or_else(|problem| panic!("{name}: {problem}\n{}", fixture.with_log("")));
    print_status(&format!("{name}: {kept} acknowledged records survived the restart"));
    assert!(kept > 0);
    let mut client = crash_tests::client::Connection::open(broker.address).unwrap();
    let batch = crash_tests::payload::batch(9, 0, 1, None, storage::compression::Codec::None, 1_700_000_000_000);
    client
        .produce("steady", 0, batch, crash_tests::client::Acks::All)
        .unwrap();
    broker.stop(&fixture.options).unwrap();
}

#[test]
fn full_disk_rejects_writes_until_space_is_freed() {
    let disk = SmallDisk::new(DISK_BYTES).unwrap();
    let test = Test::start("full disk", Some(&disk));
    for _ in 0..2 {
        let filler = disk.fill().unwrap();
        test.await_read_only();
        test.assert_logged(&[&disk.mount_point().display().to_string()]);
        // The first message comes from the free space check, the second from a failed write.
        let advice = ["until space is freed", "free disk space; writes then resume"];
        let log = test.fixture.options.log_tail();
        assert!(advice.iter().any(|text| log.contains(text)), "{log}");
        std::thread::sleep(FAULT_DURATION);
        drop(filler);
        test.await_writes_resume();
    }
    // Finally, kill the broker while the disk is full.
    let filler = disk.fill().unwrap();
    test.await_read_only();
    let (mut fixture, broker, history) = test.stop_load();
    broker.kill();
    drop(filler);
    check_after_restart("full disk", &mut fixture, &history);
}

#[test]
fn starts_with_data_directory_inside_read_only_filesystem() {
    let root = ReadOnlyRoot::new().unwrap();
    let mut fixture = Fixture::new(Some(&root.data()), &[], Ledger::default()).unwrap();
    let broker = fixture.start().unwrap();
    broker.stop(&fixture.options).unwrap();
}

#[test]
fn read_only_disk_rejects_writes_until_repaired() {
    let disk = SmallDisk::new(DISK_BYTES).unwrap();
    let test = Test::start("read-only disk", Some(&disk));
    disk.trigger_error().unwrap();
    test.await_read_only();
    test.assert_logged(&[&disk.mount_point().display().to_string()]);
    // A partition with an fsync in progress goes offline, and others only reject writes. Either message may appear
    // alone.
    let log = test.fixture.options.log_tail();
    assert!(
        log.contains("writes are failing") || log.contains("out of service until a restart"),
        "{log}"
    );
    assert!(test.has_offline_partition());
    let (mut fixture, broker, history) = test.stop_load();
    broker.kill();
    let _disk = disk.repair().unwrap();
    check_after_restart("read-only disk", &mut fixture, &history);
}

/// An fsync in progress when the filesystem fails can report success for lost data. `RealDisk` must detect that.
#[test]
fn data_synced_during_filesystem_failure_survives() {
    for round in 0..FAILURE_ROUNDS {
        let disk = SmallDisk::new(DISK_BYTES).unwrap();
        let path = |writer: usize| disk.mount_point().join(format!("synced-{writer}"));
        let files: Vec<_> = (0..16).map(|writer| create_durably(&path(writer))).collect();
        let synced: Vec<u64> = std::thread::scope(|scope| {
            let writers: Vec<_> = files
                .into_iter()
                .map(|file| scope.spawn(move || append_until_error(&*file)))
                .collect();
            std::thread::sleep(Duration::from_millis(200));
            disk.trigger_error().unwrap();
            writers.into_iter().map(|writer| writer.join().unwrap()).collect()
        });
        let disk = disk.repair().unwrap();
        for (writer, synced) in synced.into_iter().enumerate() {
            let kept = std::fs::metadata(disk.mount_point().join(format!("synced-{writer}")));
            let kept = kept.unwrap().len();
            assert!(
                kept >= synced,
                "round {round}: {synced} bytes were synced, {kept} survived"
            );
        }
    }
}

/// Creates a file that must survive a disk failure, even if its writer is not scheduled before the failure.
fn create_durably(path: &Path) -> Arc<dyn DiskFile> {
    let (disk, dir) = (RealDisk::new(10), path.parent().unwrap());
    disk.create_dir_all(dir).unwrap();
    let file = disk.create(path).unwrap();
    disk.sync_dir(dir).unwrap();
    file
}

/// Appends and syncs small chunks until an error. Returns the number of bytes synced.
fn append_until_error(file: &dyn DiskFile) -> u64 {
    const CHUNK: [u8; 700] = [1; 700];
    let mut synced = 0;
    while write_all_at(file, &[&CHUNK], synced)
        .and_then(|()| file.sync_data())
        .is_ok()
    {
        synced += CHUNK.len() as u64;
    }
    synced
}

#[test]
fn write_errors_reject_produces_without_data_loss() {
    // A failing disk, and an exhausted quota.
    for error in ["EIO", "EDQUOT"] {
        let test = Test::start(error, None);
        assert!(!test.has_offline_partition());
        let failing = FailingCalls::inject(test.broker.pid(), WRITE_SYSCALLS, error).unwrap();
        test.await_read_only();
        test.assert_logged(&[&test.fixture.options.data_dir.display().to_string()]);
        match error {
            "EDQUOT" => test.assert_logged(&["quota"]),
            _ => assert!(test.has_offline_partition()),
        }
        std::thread::sleep(FAULT_DURATION);
        drop(failing);
        test.await_writes_resume();
        let (mut fixture, broker, history) = test.stop_load();
        broker.kill();
        check_after_restart(error, &mut fixture, &history);
    }
}

#[test]
fn fsync_errors_block_writes_until_restart_without_data_loss() {
    let test = Test::start("EIO on syncs", None);
    let failing = FailingCalls::inject(test.broker.pid(), SYNC_SYSCALLS, "EIO").unwrap();
    test.await_read_only();
    test.assert_logged(&[&test.fixture.options.data_dir.display().to_string(), "restart"]);
    assert!(test.has_offline_partition());
    drop(failing);
    // After a failed fsync the on-disk state is unknown, so writes stay blocked until a restart.
    std::thread::sleep(FAULT_DURATION);
    test.await_read_only();
    let (mut fixture, broker, history) = test.stop_load();
    broker.kill();
    check_after_restart("EIO on syncs", &mut fixture, &history);
}
