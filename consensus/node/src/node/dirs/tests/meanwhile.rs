//! What else happens to a partition that moves, or has moved.

use std::sync::Arc;

use storage::log::{LOG, repair};

use super::{change, create, disks, move_all, read, start, wish, write};
use crate::metadata::record::{Record, RemoveTopicRecord};
use crate::node::dirs::copy::Copy;
use crate::{Node, Partition, future_of};

/// Makes the topic `t`, and has its partition lie in a directory.
fn made_in(node: &Node, place: usize) -> Arc<Partition> {
    create(node, "t", 1, &[]);
    wish(node, &found(node), place).unwrap();
    move_all(node);
    found(node)
}

fn found(node: &Node) -> Arc<Partition> {
    node.topics().partition("t", 0).unwrap()
}

#[test]
fn the_move_of_a_deleted_topic_leaves_one_of_its_name_alone() {
    let disks = disks(1);
    let node = start(&disks).unwrap();
    let (old, to) = (made_in(&node, 0), node.log_dirs()[1].clone());
    let mut copy = Copy::begin(to.clone(), future_of(&to.of_partition("t", old.id), old.id)).unwrap();
    let topic_id = old.id.topic_id;
    change(&node, vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    write(&node, &made_in(&node, 1), "key", "value").unwrap();
    assert!(!node.switch(&old, &to, &mut copy).unwrap());
    node.stop();
    drop((node, old, copy));
    assert_eq!(read(&found(&start(&disks).unwrap())).len(), 1);
}

#[test]
fn a_log_that_is_repaired_stays_in_its_directory() {
    let disks = disks(1);
    let node = start(&disks).unwrap();
    let partition = made_in(&node, 1);
    write(&node, &partition, "key", "value").unwrap();
    node.stop();
    let (files, journal) = (partition.reader().files(), &node.context.journal);
    files.disk.remove_file(&files.path(0, LOG)).unwrap();
    let state = journal.group(partition.id).unwrap();
    let plan = repair::plan(files, &state, None).unwrap().unwrap();
    let records: Vec<_> = plan.records.into_iter().map(|it| (partition.id, it)).collect();
    journal.append(&records).unwrap();
    assert_eq!(journal.home(partition.id).dir, node.log_dirs()[1].id);
}
