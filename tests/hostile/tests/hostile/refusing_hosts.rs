//! The real binary on hosts that refuse it something: what is sound stays sound, and goes on by itself. Needs root, and
//! /dev/fuse.

use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, Connection, EARLIEST, LATEST, NewTopic};
use crash_tests::ledger::Ledger;
use crash_tests::payload;
use crash_tests::scene::Scene;
use hostile_tests::metrics::get;
use hostile_tests::small_disk::Overlay;
use power_cut::PowerCutDisk;
use storage::compression::Codec;

const TIME_MS: i64 = 1_700_000_000_000;
const SOON: Duration = Duration::from_secs(60);

fn produce(client: &mut Connection, topic: &str, partition: i32, first: u64, count: u32) -> Result<i64, String> {
    let batch = payload::batch(1, first, count, None, Codec::None, TIME_MS + first as i64);
    let produced = client.produce(topic, partition, batch, Acks::All);
    produced.map_err(|problem| problem.to_string())
}

fn soon<T>(what: &str, scene: &Scene, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(problem) if began.elapsed() > SOON => panic!("{}", scene.tell(&format!("{what}: {problem}"))),
            Err(_) => std::thread::sleep(Duration::from_millis(200)),
        }
    }
}

#[test]
fn too_few_descriptors_are_no_damage_and_it_goes_on_once_there_are_enough() {
    const PARTITIONS: i32 = 120;
    let mut scene = Scene::new(None, &[], Ledger::default()).unwrap();
    let broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "many",
        partitions: PARTITIONS,
        configs: &[],
    };
    client.create_topic(&topic).unwrap();
    for partition in 0..PARTITIONS {
        soon("the first batch", &scene, || {
            produce(&mut client, "many", partition, 0, 3)
        });
    }
    broker.kill();
    // Enough to start, and not for all that is asked of it then.
    scene.options.open_files = Some(100);
    let broker = scene.start().unwrap();
    let crowd: Vec<_> = (0..150)
        .filter_map(|_| TcpStream::connect_timeout(&broker.address, Duration::from_secs(2)).ok())
        .collect();
    std::thread::sleep(Duration::from_secs(5));
    drop(crowd);
    let mut client = soon("a connection", &scene, || {
        Connection::open(broker.address).map_err(|problem| problem.to_string())
    });
    for partition in 0..PARTITIONS {
        let offset = soon("a further batch", &scene, || {
            produce(&mut client, "many", partition, 3, 1)
        });
        assert!(offset >= 3, "partition {partition} has lost something: {offset}");
        let start = client.list_offset("many", partition, EARLIEST).unwrap();
        assert_eq!(start, 0, "partition {partition}");
    }
    let log = std::fs::read_to_string(&scene.options.log).unwrap();
    assert!(
        log.contains("weir.max.partitions is 100000"),
        "{}",
        scene.tell("no advice")
    );
    for word in ["quarantined", "is damaged", "is corrupt", "until a restart"] {
        assert!(!log.contains(word), "{}", scene.tell(word));
    }
    broker.stop(&scene.options).unwrap();
}

#[test]
fn writes_that_find_no_descriptor_are_refused_until_there_are_some() {
    const PARTITIONS: i32 = 60;
    let mut scene = Scene::new(None, &[], Ledger::default()).unwrap();
    let broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = |name| NewTopic {
        name,
        partitions: PARTITIONS,
        configs: &[],
    };
    client.create_topic(&topic("many")).unwrap();
    for partition in 0..PARTITIONS {
        soon("the first batch", &scene, || {
            produce(&mut client, "many", partition, 0, 3)
        });
    }
    broker.stop(&scene.options).unwrap();
    // Not all of the partitions' files stay open.
    scene.options.open_files = Some(100);
    let broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let limit = |files: u32| {
        let pid = broker.pid().to_string();
        let limited = std::process::Command::new("prlimit")
            .args(["--pid", &pid, &format!("--nofile={files}:")])
            .status();
        assert!(limited.unwrap().success());
    };
    limit(10);
    // A few: of many, the whole filesystem is synced, and that opens none.
    let refused = (0..PARTITIONS).filter(|partition| produce(&mut client, "many", *partition, 3, 1).is_err());
    assert_eq!(refused.take(3).count(), 3, "{}", scene.tell("nothing is refused"));
    // What was refused is tried again meanwhile, and flushed.
    std::thread::sleep(Duration::from_secs(5));
    limit(100);
    for partition in 0..PARTITIONS {
        soon("a further batch", &scene, || {
            produce(&mut client, "many", partition, 4, 1)
        });
    }
    soon("another topic", &scene, || {
        client
            .create_topic(&topic("another"))
            .map_err(|problem| problem.to_string())
    });
    let log = std::fs::read_to_string(&scene.options.log).unwrap();
    for word in [
        "quarantined",
        "is damaged",
        "is corrupt",
        "until a restart",
        "out of service",
    ] {
        assert!(!log.contains(word), "{}", scene.tell(word));
    }
    broker.stop(&scene.options).unwrap();
}

#[test]
fn a_limit_of_file_sizes_refuses_writes_until_it_is_raised() {
    const LIMIT: u64 = 4 << 20;
    let mut scene = Scene::new(None, &[], Ledger::default()).unwrap();
    let mut broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "long",
        partitions: 1,
        configs: &[],
    };
    client.create_topic(&topic).unwrap();
    soon("the first batch", &scene, || produce(&mut client, "long", 0, 0, 3));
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
        scene.tell("it is not refused as on a full disk")
    );
    let told = get(broker.admin, "/readyz").unwrap();
    assert!(
        told.contains("long-0") && told.contains("limit of file sizes"),
        "{told}"
    );
    limit("unlimited");
    // No client has to try.
    soon("no trouble", &scene, || match get(broker.admin, "/readyz")? {
        told if told.contains("long-0") => Err(told),
        _ => Ok(()),
    });
    produce(&mut client, "long", 0, LIMIT * 2, 1).unwrap();
    assert_eq!(broker.ended(), None);
    broker.stop(&scene.options).unwrap();
}

#[test]
fn a_sector_of_an_index_that_cannot_be_read_ends_nothing() {
    const BATCHES: u64 = 600;
    let disk = PowerCutDisk::new(256 << 20).unwrap();
    let data_dir = disk.mount_point().join("data");
    let mut scene = Scene::new(Some(&data_dir), &[], Ledger::default()).unwrap();
    let broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "indexed",
        partitions: 1,
        configs: &[("segment.bytes", "1048576"), ("index.interval.bytes", "0")],
    };
    client.create_topic(&topic).unwrap();
    for number in 0..BATCHES {
        soon("a batch", &scene, || {
            produce(&mut client, "indexed", 0, number * 10, 10)
        });
    }
    let end = client.list_offset("indexed", 0, LATEST).unwrap();
    broker.stop(&scene.options).unwrap();

    let partition = data_dir.join("indexed-0");
    let indexes: Vec<PathBuf> = std::fs::read_dir(&partition)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|it| it == "index" || it == "timeindex"))
        .filter(|path| std::fs::metadata(path).is_ok_and(|it| it.len() > 512))
        .collect();
    assert!(indexes.len() >= 4, "{indexes:?}");
    for path in &indexes {
        // Nobody else has to sync an index.
        forget(path);
        let content = std::fs::read(path).unwrap();
        let lost = disk.lose(&content[..content.len().min(4096)]).unwrap();
        assert!(lost >= 1, "{} is not on the device", path.display());
        forget(path);
        assert!(std::fs::read(path).is_err(), "{} can still be read", path.display());
    }
    let mut broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    for at in (0..BATCHES).step_by(23) {
        let timestamp = TIME_MS + at as i64 * 10;
        let found = soon("a look-up by time", &scene, || {
            let found = client.list_offset("indexed", 0, timestamp);
            found.map_err(|problem| problem.to_string())
        });
        assert!(found <= at as i64 * 10 && found >= 0, "{found} for batch {at}");
    }
    assert_eq!(client.list_offset("indexed", 0, LATEST).unwrap(), end);
    assert_eq!(broker.ended(), None);
    // They were made anew, elsewhere on the disk.
    broker.stop(&scene.options).unwrap();
    let log = std::fs::read_to_string(&scene.options.log).unwrap();
    assert!(
        log.contains("rebuilt the indexes of a segment"),
        "{}",
        scene.tell("not so")
    );
    assert!(!log.contains("quarantined"), "{}", scene.tell("quarantined"));
}

/// Has the system forget a file's pages: it keeps those that it is busy with, so it is asked until they are gone.
fn forget(path: &std::path::Path) {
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
fn a_topic_in_the_lower_layer_of_an_overlay_can_be_deleted_and_made_again() {
    let mut overlay = Overlay::new().unwrap();
    let topic = NewTopic {
        name: "layered",
        partitions: 2,
        configs: &[],
    };
    let mut scene = Scene::new(Some(&overlay.lower().join("data")), &[], Ledger::default()).unwrap();
    let broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    client.create_topic(&topic).unwrap();
    soon("a batch", &scene, || produce(&mut client, "layered", 0, 0, 5));
    broker.stop(&scene.options).unwrap();

    overlay.mount().unwrap();
    scene.options.data_dir = overlay.merged().join("data");
    for _ in 0..2 {
        let broker = scene.start().unwrap();
        let mut client = Connection::open(broker.address).unwrap();
        client.delete_topic("layered").unwrap();
        client.create_topic(&topic).unwrap();
        let offset = soon("a batch of the new topic", &scene, || {
            produce(&mut client, "layered", 0, 0, 5)
        });
        assert_eq!(offset, 0);
        assert_eq!(client.list_offset("layered", 0, LATEST).unwrap(), 5);
        broker.stop(&scene.options).unwrap();
    }
}
