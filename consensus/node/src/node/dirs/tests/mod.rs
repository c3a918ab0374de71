//! A node on three simulated disks. It has no threads, so the tests are deterministic.

mod crashes;
mod discovery;
mod during_move;
mod ring;
mod stalled_locks;

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::{Append, CommitStatus};
use storage::compression::Codec;
use storage::disk::{Disk, SimulatedDisk};
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use uuid::Uuid;

use super::moves::{ActiveMove, MoveError};
use crate::fixture::{NODE_ID, TestNode};
use crate::metadata::Decision;
use crate::metadata::image::{Partition as Assignment, ResourceType};
use crate::metadata::record::{ConfigRecord, Record, TopicRecord};
use crate::store::dirs::SecondaryDirs;
use crate::{Node, Partition, StartError, SystemClock};

const PATHS: [&str; 3] = ["/data", "/b", "/c"];
/// More flush passes than any test needs. A limit is required because a failing disk causes endless retries.
const MAX_PASSES: usize = 20;

fn disks(seed: u64) -> [SimulatedDisk; 3] {
    [0, 1, 2].map(|number| SimulatedDisk::new(3 * seed + number))
}

fn start(disks: &[SimulatedDisk; 3]) -> Result<Arc<Node>, StartError> {
    start_with(&disks[0], &[(PATHS[1], &disks[1]), (PATHS[2], &disks[2])])
}

fn start_with(first: &SimulatedDisk, further: &[(&str, &SimulatedDisk)]) -> Result<Arc<Node>, StartError> {
    let dir = |(path, disk): &(&str, &SimulatedDisk)| (path.into(), Arc::new((*disk).clone()) as Arc<dyn Disk>);
    let node = TestNode::open_options(first, 0, Arc::new(SystemClock::default())).run_with(SecondaryDirs {
        dirs: further.iter().map(dir).collect(),
        cordoned: Vec::new(),
        timeout_ms: 30_000,
    })?;
    run_until_idle(&node);
    Ok(node)
}

fn run_until_idle(node: &Node) {
    (0..MAX_PASSES).take_while(|_| node.run_once()).for_each(drop);
}

fn commit_metadata(node: &Node, records: Vec<Record>) {
    node.propose(|_| Decision { records, response: () }).unwrap();
    run_until_idle(node);
}

fn setting(kind: ResourceType, resource: &str, (name, value): (&str, &str)) -> Record {
    Record::Config(ConfigRecord {
        resource_type: kind.code(),
        resource_name: resource.to_owned(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    })
}

fn create(node: &Node, topic: &str, partitions: i32, settings: &[(&str, &str)]) {
    let (name, topic_id) = (
        topic.to_owned(),
        Uuid::from_u128(node.image().offset() as u128 % 1_000 + 1_001),
    );
    let created = Assignment::created(&[NODE_ID], &[NODE_ID]);
    let mut records = vec![Record::Topic(TopicRecord { name, topic_id })];
    records.extend(settings.iter().map(|it| setting(ResourceType::Topic, topic, *it)));
    records.extend((0..partitions).map(|index| Record::Partition(created.record(topic_id, index))));
    commit_metadata(node, records);
}

/// Appends a batch. If it is acknowledged, returns its offset and its bytes from the CRC on.
fn write(node: &Node, partition: &Arc<Partition>, key: &str, value: &str) -> Option<(i64, Vec<u8>)> {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(0, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    let bytes = batch.build();
    let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
    let append @ Append::Written(_) = node.append_awaited(partition, &batch).ok()? else {
        return None;
    };
    run_until_idle(node);
    let end = append.end();
    (partition.commit_status(end) == CommitStatus::Committed)
        .then(|| (end.offset - 1, batch.bytes[CRC_POSITION..].to_vec()))
}

/// The position of the CRC in a batch.
const CRC_POSITION: usize = 17;

/// Returns all readable batches by offset, in the form that `write` returns.
fn read(partition: &Partition) -> BTreeMap<i64, Vec<u8>> {
    let (log, mut found) = (partition.reader(), BTreeMap::new());
    let mut next = log.start_offset();
    while let Ok(Some(slice)) = log.read(next, log.high_watermark(), 1 << 20) {
        let all = slice.read().unwrap();
        let mut rest = &all[..];
        while let Ok(header) = BatchHeader::parse(rest) {
            found.insert(header.base_offset, rest[CRC_POSITION..header.size()].to_vec());
            (next, rest) = (header.next_offset(), &rest[header.size()..]);
        }
    }
    found
}

fn request_move(node: &Node, partition: &Partition, dir_index: usize) -> Result<(), MoveError> {
    node.move_partitions(&[(partition.id, node.log_dirs()[dir_index].clone())])[0]
}

/// Runs all pending moves to completion.
fn move_all(node: &Node) {
    for dir in node.context.dirs.online() {
        let mut mover = ActiveMove::default();
        while node.advance_moves(dir, &mut mover) {}
    }
    run_until_idle(node);
}
