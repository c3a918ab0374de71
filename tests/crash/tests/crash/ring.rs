//! The binary's write-ahead ring, on a disk whose power is cut. Needs root and /dev/fuse.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, Connection, NewTopic};
use crash_tests::ledger::Ledger;
use crash_tests::scene::Scene;
use crash_tests::{binary, payload};
use power_cut::PowerCutDisk;
use storage::compression::Codec;

/// Small enough to be filled quickly on a recorded disk, and to wrap under load.
pub(crate) const SMALL_RING: (&str, &str) = ("weir.log.ring.bytes", "1048576");
/// What a start logs for each partition that the ring has brought back records of.
pub(crate) const RESTORED: &str = "restored records from the write-ahead ring";

fn produce(client: &mut Connection) -> i64 {
    let batch = payload::batch(1, 0, 1, None, Codec::None, 1_700_000_000_000);
    client.produce("t", 0, batch, Acks::All).unwrap()
}

fn format_of(data_dir: &Path) -> String {
    let meta = std::fs::read_to_string(data_dir.join("weir.meta")).unwrap();
    meta.lines().next().unwrap().to_owned()
}

fn has_ring(data_dir: &Path) -> bool {
    let mut files = std::fs::read_dir(data_dir).unwrap();
    files.any(|file| file.unwrap().path().extension().is_some_and(|it| it == "ring"))
}

fn verify(data_dir: &Path) -> String {
    let mut command = Command::new(binary::weir().unwrap());
    let output = command.args(["log", "verify"]).arg(data_dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn records_that_only_the_ring_has_survive_a_power_cut_and_an_orderly_stop_leaves_no_ring() {
    let disk = PowerCutDisk::with_options(1 << 30, &std::env::temp_dir(), "").unwrap();
    let data_dir = disk.mount_point().join("data");
    let mut scene = Scene::new(Some(&data_dir), &[SMALL_RING], Ledger::default()).unwrap();
    let broker = scene.start().unwrap();
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "t",
        partitions: 1,
        configs: &[],
    };
    client.create_topic(&topic).unwrap();
    let begun = Instant::now();
    while format_of(&data_dir) != "format=1001" {
        assert!(begun.elapsed() < Duration::from_secs(120), "no ring is made");
        produce(&mut client);
    }
    // A cut just after a drain would find nothing to restore.
    let cut = |_| ((0..20).map(|_| produce(&mut client)).max().unwrap(), disk.now());
    let cuts: Vec<_> = (0..4).map(cut).collect();
    broker.stop(&scene.options).unwrap();
    assert_eq!(
        (format_of(&data_dir).as_str(), has_ring(&data_dir)),
        ("format=1", false)
    );

    let mut is_announced = false;
    for (last_offset, cut) in cuts {
        let image = disk.image(cut, 1).unwrap();
        scene.options.data_dir = image.mount_point().join("data");
        scene.options.reboot().unwrap();
        is_announced |= verify(&scene.options.data_dir).contains("the next start restores them");
        let broker = scene.start().unwrap();
        assert!(!has_ring(&scene.options.data_dir));
        assert_eq!(produce(&mut Connection::open(broker.address).unwrap()), last_offset + 1);
        broker.kill();
        image.unmount().unwrap();
    }
    let log = std::fs::read_to_string(&scene.options.log).unwrap();
    assert!(is_announced && log.contains(RESTORED), "{log}");
}
