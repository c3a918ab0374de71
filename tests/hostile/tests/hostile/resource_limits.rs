//! Resource limits and host faults must not be mistaken for corruption, and the broker must recover from them unaided.
//! Requires root and /dev/fuse.

use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, Connection, EARLIEST, LATEST, NewTopic};
use crash_tests::fixture::Fixture;
use crash_tests::ledger::Ledger;
use crash_tests::payload;
use hostile_tests::metrics::get;
use hostile_tests::small_disk::Overlay;
use power_cut::PowerCutDisk;
use storage::compression::Codec;

const TIME_MS: i64 = 1_700_000_000_000;
const TIMEOUT: Duration = Duration::from_secs(60);

fn produce(client: &mut Connection, topic: &str, partition: i32, first: u64, count: u32) -> Result<i64, String> {
    let batch = payload::batch(1, first, count, None, Codec::None, TIME_MS + first as i64);
    let produced = client.produce(topic, partition, batch, Acks::All);
    produced.map_err(|problem| problem.to_string())
}

fn retry<T>(what: &str, fixture: &Fixture, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(problem) if began.elapsed() > TIMEOUT => {
                panic!("{}", fixture.with_log(&format!("{what}: {problem}")))
            }
            Err(_) => std::thread::sleep(Duration::from_millis(200)),
        }
    }
}

#[test]
fn recovers_after_connections_exhaust_file_descriptors() {
    const PARTITIONS: i32 = 120;
    let mut fixture = Fixture::new(None, &[], Ledger::default()).unwrap();
    let broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "many",
        partitions: PARTITIONS,
        configs: &[],
    };
    client.create_topic(&topic).unwrap();
    for partition in 0..PARTITIONS {
        retry("the first batch", &fixture, || {
            produce(&mut client, "many", partition, 0, 3)
        });
    }
    broker.kill();
    // Enough file descriptors to start, but not for all the connections.
    fixture.options.open_files = Some(100);
    let broker = fixture.start().unwrap();
    let crowd: Vec<_> = (0..150)
        .filter_map(|_| TcpStream::connect_timeout(&broker.address, Duration::from_secs(2)).ok())
        .collect();
    std::thread::sleep(Duration::from_secs(5));
    drop(crowd);
    let mut client = retry("a connection", &fixture, || {
        Connection::open(broker.address).map_err(|problem| problem.to_string())
    });
    for partition in 0..PARTITIONS {
        let offset = retry("a further batch", &fixture, || {
            produce(&mut client, "many", partition, 3, 1)
        });
        assert!(offset >= 3, "partition {partition} lost records: {offset}");
        let start = client.list_offset("many", partition, EARLIEST).unwrap();
        assert_eq!(start, 0, "partition {partition}");
    }
    let log = std::fs::read_to_string(&fixture.options.log).unwrap();
    assert!(
        log.contains("weir.max.partitions is 100000"),
        "{}",
        fixture.with_log("no advice")
    );
    for word in ["quarantined", "is damaged", "is corrupt", "until a restart"] {
        assert!(!log.contains(word), "{}", fixture.with_log(word));
    }
    broker.stop(&fixture.options).unwrap();
}

#[test]
fn rejects_writes_until_file_descriptors_are_available() {
    const PARTITIONS: i32 = 60;
    let mut fixture = Fixture::new(None, &[], Ledger::default()).unwrap();
    let broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = |name| NewTopic {
        name,
        partitions: PARTITIONS,
        configs: &[],
    };
    client.create_topic(&topic("many")).unwrap();
    for partition in 0..PARTITIONS {
        retry("the first batch", &fixture, || {
            produce(&mut client, "many", partition, 0, 3)
        });
    }
    broker.stop(&fixture.options).unwrap();
    // Too few file descriptors to keep every partition's files open.
    fixture.options.open_files = Some(100);
    let broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let limit = |files: u32| {
        let pid = broker.pid().to_string();
        let limited = std::process::Command::new("prlimit")
            .args(["--pid", &pid, &format!("--nofile={files}:")])
            .status();
        assert!(limited.unwrap().success());
    };
    limit(10);
    // Stop after a few failures: with many dirty partitions the broker uses syncfs, which opens no file.
    let refused = (0..PARTITIONS).filter(|partition| produce(&mut client, "many", *partition, 3, 1).is_err());
    assert_eq!(refused.take(3).count(), 3, "{}", fixture.with_log("nothing is refused"));
    // Give the broker time to retry and flush the failed partitions.
    std::thread::sleep(Duration::from_secs(5));
    limit(100);
    for partition in 0..PARTITIONS {
        retry("a further batch", &fixture, || {
            produce(&mut client, "many", partition, 4, 1)
        });
    }
    retry("another topic", &fixture, || {
        client
            .create_topic(&topic("another"))
            .map_err(|problem| problem.to_string())
    });
    let log = std::fs::read_to_string(&fixture.options.log).unwrap();
    for word in [
        "quarantined",
        "is damaged",
        "is corrupt",
        "until a restart",
        "out of service",
    ] {
        assert!(!log.contains(word), "{}", fixture.with_log(word));
    }
    broker.stop(&fixture.options).unwrap();
}

#[test]
fn file_size_limit_rejects_writes_until_raised() {
    const LIMIT: u64 = 4 << 20;
    let mut fixture = Fixture::new(None, &[], Ledger::default()).unwrap();
    let mut broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "long",
        partitions: 1,
        configs: &[],
    };
    client.create_topic(&topic).unwrap();
    retry("the first batch", &fixture, || produce(&mut client, "long", 0, 0, 3));
    let limit = |bytes: &str| {
        let pid = broker.pid().to_string();
        let limited = std::process::Command::new("prlimit")
            .args(["--pid", &pid, &format!("--fsize={bytes}:")])
            .status();
        assert!(limited.unwrap().success());
    };
    limit(&LIMIT.to_string());
    let refused = (0..LIMIT)
        .step_by(2000)
        .find_map(|at| produce(&mut client, "long", 0, 3 + at, 2000).err());
    assert!(
        refused.is_some_and(|it| it.contains("56")),
        "{}",
        fixture.with_log("expected the same error as on a full disk")
    );
    let readiness = get(broker.admin, "/readyz").unwrap();
    assert!(
        readiness.contains("long-0") && readiness.contains("limit of file sizes"),
        "{readiness}"
    );
    limit("unlimited");
    // The partition recovers without a client request.
    retry("recovery", &fixture, || match get(broker.admin, "/readyz")? {
        readiness if readiness.contains("long-0") => Err(readiness),
        _ => Ok(()),
    });
    produce(&mut client, "long", 0, LIMIT * 2, 1).unwrap();
    assert_eq!(broker.unexpected_exit(), None);
    broker.stop(&fixture.options).unwrap();
}

#[test]
fn rebuilds_index_with_unreadable_sector() {
    const BATCHES: u64 = 600;
    let disk = PowerCutDisk::new(256 << 20).unwrap();
    let data_dir = disk.mount_point().join("data");
    let mut fixture = Fixture::new(Some(&data_dir), &[], Ledger::default()).unwrap();
    let broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "indexed",
        partitions: 1,
        configs: &[("segment.bytes", "1048576"), ("index.interval.bytes", "0")],
    };
    client.create_topic(&topic).unwrap();
    for number in 0..BATCHES {
        retry("a batch", &fixture, || {
            produce(&mut client, "indexed", 0, number * 10, 10)
        });
    }
    let end = client.list_offset("indexed", 0, LATEST).unwrap();
    broker.stop(&fixture.options).unwrap();

    let partition = data_dir.join("indexed-0");
    let indexes: Vec<PathBuf> = std::fs::read_dir(&partition)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|it| it == "index" || it == "timeindex"))
        .filter(|path| std::fs::metadata(path).is_ok_and(|it| it.len() > 512))
        .collect();
    assert!(indexes.len() >= 4, "{indexes:?}");
    for path in &indexes {
        // The broker need not sync indexes, so flush this one to the device first.
        evict_from_cache(path);
        let content = std::fs::read(path).unwrap();
        let lost = disk.lose(&content[..content.len().min(4096)]).unwrap();
        assert!(lost >= 1, "{} is not on the device", path.display());
        evict_from_cache(path);
        assert!(std::fs::read(path).is_err(), "{} can still be read", path.display());
    }
    let mut broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    for at in (0..BATCHES).step_by(23) {
        let timestamp = TIME_MS + at as i64 * 10;
        let found = retry("a lookup by timestamp", &fixture, || {
            let found = client.list_offset("indexed", 0, timestamp);
            found.map_err(|problem| problem.to_string())
        });
        assert!(found <= at as i64 * 10 && found >= 0, "{found} for batch {at}");
    }
    assert_eq!(client.list_offset("indexed", 0, LATEST).unwrap(), end);
    assert_eq!(broker.unexpected_exit(), None);
    // The indexes were rebuilt in other disk blocks.
    broker.stop(&fixture.options).unwrap();
    let log = std::fs::read_to_string(&fixture.options.log).unwrap();
    assert!(
        log.contains("rebuilt the indexes of a segment"),
        "{}",
        fixture.with_log("the indexes were not rebuilt")
    );
    assert!(!log.contains("quarantined"), "{}", fixture.with_log("quarantined"));
}

/// Syncs a file and evicts it from the page cache. Retries, because the kernel keeps busy pages.
fn evict_from_cache(path: &std::path::Path) {
    let file = std::fs::File::open(path).unwrap();
    file.sync_all().unwrap();
    let is_forgotten = (0..1_000).any(|_| {
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        std::thread::sleep(std::time::Duration::from_millis(10));
        let mut byte = [0];
        let mut slices = [std::io::IoSliceMut::new(&mut byte)];
        rustix::io::preadv2(&file, &mut slices, 0, rustix::io::ReadWriteFlags::NOWAIT) == Err(rustix::io::Errno::AGAIN)
    });
    assert!(is_forgotten, "{} stays in memory", path.display());
}

#[test]
fn topic_in_overlay_lower_layer_can_be_deleted_and_recreated() {
    let mut overlay = Overlay::new().unwrap();
    let topic = NewTopic {
        name: "layered",
        partitions: 2,
        configs: &[],
    };
    let mut fixture = Fixture::new(Some(&overlay.lower().join("data")), &[], Ledger::default()).unwrap();
    let broker = fixture.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    client.create_topic(&topic).unwrap();
    retry("a batch", &fixture, || produce(&mut client, "layered", 0, 0, 5));
    broker.stop(&fixture.options).unwrap();

    overlay.mount().unwrap();
    fixture.options.data_dir = overlay.merged().join("data");
    for _ in 0..2 {
        let broker = fixture.start().unwrap();
        let mut client = Connection::open(broker.address).unwrap();
        client.delete_topic("layered").unwrap();
        client.create_topic(&topic).unwrap();
        let offset = retry("a batch of the new topic", &fixture, || {
            produce(&mut client, "layered", 0, 0, 5)
        });
        assert_eq!(offset, 0);
        assert_eq!(client.list_offset("layered", 0, LATEST).unwrap(), 5);
        broker.stop(&fixture.options).unwrap();
    }
}
