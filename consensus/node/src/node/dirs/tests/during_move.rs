//! Deletion and repair of a partition during or after a move.

use std::sync::Arc;

use storage::log::{LOG, repair};

use super::{commit_metadata, create, disks, move_all, read, request_move, start, write};
use crate::metadata::record::{Record, RemoveTopicRecord};
use crate::node::dirs::copy::LogCopy;
use crate::{Node, Partition, future_of};

/// Creates the topic `t` and moves its partition to the given directory.
fn create_in_dir(node: &Node, dir_index: usize) -> Arc<Partition> {
    create(node, "t", 1, &[]);
    request_move(node, &current_partition(node), dir_index).unwrap();
    move_all(node);
    current_partition(node)
}

fn current_partition(node: &Node) -> Arc<Partition> {
    node.topics().partition("t", 0).unwrap()
}

#[test]
fn move_of_deleted_topic_does_not_affect_recreated_topic() {
    let disks = disks(1);
    let node = start(&disks).unwrap();
    let (old, to) = (create_in_dir(&node, 0), node.log_dirs()[1].clone());
    let mut copy = LogCopy::begin(to.clone(), future_of(&to.partition_path("t", old.id), old.id)).unwrap();
    let topic_id = old.id.topic_id;
    commit_metadata(&node, vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    write(&node, &create_in_dir(&node, 1), "key", "value").unwrap();
    assert!(!node.switch_dir(&old, &to, &mut copy).unwrap());
    node.stop();
    drop((node, old, copy));
    assert_eq!(read(&current_partition(&start(&disks).unwrap())).len(), 1);
}

#[test]
fn a_log_that_is_repaired_stays_in_its_directory() {
    let disks = disks(1);
    let node = start(&disks).unwrap();
    let partition = create_in_dir(&node, 1);
    write(&node, &partition, "key", "value").unwrap();
    node.stop();
    let (files, journal) = (partition.reader().files(), &node.context.journal);
    files.disk.remove_file(&files.path(0, LOG)).unwrap();
    let state = journal.group(partition.id).unwrap();
    let plan = repair::plan(files, &state, None, &Default::default()).unwrap().unwrap();
    let records: Vec<_> = plan.records.into_iter().map(|it| (partition.id, it)).collect();
    journal.append(&records).unwrap();
    assert_eq!(journal.home(partition.id).dir, node.log_dirs()[1].id);
}
