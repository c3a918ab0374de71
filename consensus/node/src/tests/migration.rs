//! Opening a directory of an earlier format.

use std::path::Path;
use std::sync::Arc;

use storage::disk::simulated::{CrashOptions, Keep};
use storage::disk::{Disk, SimulatedDisk, read_file, replace_file};
use storage::journal::Journal;

use super::append;
use crate::fixture::{NODE_ID, TestNode, cluster_disk};
use crate::{FORMAT, Node, StartError, SystemClock, needs_migration};

const DATA: &str = "/data";
const META: &str = "/data/weir.meta";

fn meta(disk: &SimulatedDisk) -> String {
    String::from_utf8(read_file(disk, Path::new(META)).unwrap()).unwrap()
}

fn set_format(disk: &SimulatedDisk, format: u32) {
    let text = meta(disk).replace(&format!("format={FORMAT}\n"), &format!("format={format}\n"));
    replace_file(disk, Path::new(META), text.as_bytes()).unwrap();
}

fn open(disk: &SimulatedDisk, node_id: i32) -> Result<Arc<Node>, StartError> {
    let mut options = TestNode::open_options(disk, 0, Arc::new(SystemClock::default()));
    options.node_id = node_id;
    options.run()
}

/// The journal is the first file that a start writes after `weir.meta`.
fn journal(disk: &SimulatedDisk) -> String {
    let recovered = Journal::inspect(disk, Path::new(DATA)).unwrap().unwrap();
    format!("{} {:?}", recovered.clean_shutdown, recovered.groups)
}

#[tokio::test]
async fn crash_at_any_step_leaves_the_old_directory_or_a_migrated_one() {
    for keep in [Keep::Nothing, Keep::Random, Keep::Everything] {
        for step in 1.. {
            let node = TestNode::restart(SimulatedDisk::new(step));
            node.create_topic("t", 1, &[]).await;
            append(&node, b"before").await;
            let disk = node.disk.clone();
            drop(node);
            let migrated = meta(&disk);
            set_format(&disk, 1 + (step % u64::from(FORMAT - 1)) as u32);
            let before = (meta(&disk), journal(&disk));

            let halts_at = disk.operations() + step;
            disk.halt_at(halts_at);
            drop(open(&disk, NODE_ID));
            let has_halted = disk.operations() >= halts_at;
            disk.crash(CrashOptions {
                data: keep,
                names: keep,
            });
            if meta(&disk) != migrated {
                assert!(has_halted);
                assert_eq!((meta(&disk), journal(&disk)), before, "step {step}");
            }
            assert_eq!(
                append(&TestNode::restart(disk.clone()), b"after").await,
                1,
                "step {step}"
            );
            assert_eq!(meta(&disk), migrated);
            if !has_halted {
                break;
            }
        }
    }
}

#[test]
fn start_after_a_kill_syncs_the_new_format() {
    let disk = TestNode::start().disk.clone();
    let migrated = meta(&disk);
    set_format(&disk, FORMAT - 1);
    // What a migration leaves if it is killed before it syncs the directory.
    let temporary = Path::new("/data/weir.meta.tmp");
    let file = disk.create(temporary).unwrap();
    storage::disk::write_all_at(&*file, &[migrated.as_bytes()], 0).unwrap();
    file.sync_data().unwrap();
    drop(file);
    disk.rename(temporary, Path::new(META)).unwrap();
    disk.kill(false);
    drop(open(&disk, NODE_ID).unwrap());
    disk.crash(CrashOptions {
        data: Keep::Nothing,
        names: Keep::Nothing,
    });
    assert_eq!(meta(&disk), migrated);
}

#[test]
fn cluster_member_is_not_migrated_without_its_peers() {
    let disk = cluster_disk(NODE_ID + 1);
    set_format(&disk, FORMAT - 1);
    assert!(matches!(open(&disk, NODE_ID + 1), Err(StartError::NotStandalone(_))));
    assert!(needs_migration(&disk, Path::new(DATA)).unwrap());
    assert_eq!(disk.list(Path::new(DATA)).unwrap().len(), 1);
}
