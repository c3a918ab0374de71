//! A unique index over several partitions of one node, with writes that are acknowledged before they are synced.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use model::{Error, Precondition, Values};
use node::Node;
use node::metadata::Decision;
use node::metadata::image::{Partition, ResourceType};
use node::metadata::record::{ConfigRecord, Record, TopicRecord};
use storage::disk::SimulatedDisk;
use uuid::Uuid;
use weir_settings::{NodeConfig, Settings};

use super::fixture::{CACHED, TestClock, TestHost};
use crate::store::{Lock, ValueStatus};
use crate::{OnlyIf, Tables, Topic, Write};

/// Polls a future to completion, while stepping the node and yielding to the threads that open tables.
fn finish<T>(node: &Node, future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return value;
        }
        node.run_once();
        std::thread::yield_now();
    }
}

fn make_table(node: &Node) {
    let (name, topic_id) = (CACHED.to_owned(), Uuid::from_u128(7));
    let mut records = vec![Record::Topic(TopicRecord { name, topic_id })];
    for (name, value) in [
        ("cleanup.policy", "compact"),
        ("kv.enable", "true"),
        ("kv.indexes", "email:unique"),
    ] {
        records.push(Record::Config(ConfigRecord {
            resource_type: ResourceType::Topic.code(),
            resource_name: CACHED.to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        }));
    }
    for index in 0..6 {
        records.push(Record::Partition(
            Partition::created(&[1], &[1]).record(topic_id, index),
        ));
    }
    node.propose(|_| Decision { records, response: () }).unwrap();
    while node.run_once() {}
}

#[test]
fn unique_value_is_reused_only_after_its_deletion_is_synced() {
    let (disk, clock) = (SimulatedDisk::new(0), Arc::<TestClock>::default());
    let node = TestHost::start(&disk, &clock).node;
    make_table(&node);
    let tables = Tables::new(node.clone(), &NodeConfig::new(Settings::default()).unwrap());
    let users = Topic::new(Arc::new(tables), CACHED, Values::Json, Vec::new());
    let put = |key: &[u8]| {
        finish(
            &node,
            users.put(key, Bytes::from_static(br#"{"email":1}"#), Precondition::None),
        )
    };

    let first = put(b"ana").unwrap().partition;
    assert!(matches!(put(b"eva"), Err(Error::Exists { .. })));
    assert_eq!(finish(&node, users.delete(b"ana", Precondition::None)), Ok(true));
    let partition = node.topics().partition(CACHED, first).unwrap();
    let is_synced = || partition.is_synced_to(partition.end().offset);
    assert!(!is_synced());
    assert_ne!(put(b"eva").unwrap().partition, first);
    assert!(is_synced());
}

#[test]
fn value_is_not_free_while_a_writer_or_transaction_wants_it() {
    let node = TestHost::start(&SimulatedDisk::new(0), &Arc::default()).node;
    make_table(&node);
    let tables = Tables::new(node.clone(), &NodeConfig::new(Settings::default()).unwrap());
    let table = finish(&node, tables.find(CACHED)).unwrap().unwrap().remove(0);
    let writes = [Write::new("ana".into(), Some(r#"{"email":1}"#.into()), OnlyIf::Always)];
    finish(&node, table.precheck_writes(&writes)).unwrap();

    let clearance = finish(&node, table.get_clearance(&writes)).unwrap().unwrap();
    let query = clearance.query();
    let status = || finish(&node, table.lookup_values(&query)).unwrap().0;
    assert!(matches!(status(), ValueStatus::Wanted(Some(_))));
    drop(clearance);

    // The transaction has no row in this partition.
    let lock = Lock::new();
    table.lock_txn_values(&query, &lock);
    assert!(matches!(status(), ValueStatus::Wanted(None)));
    table.release(&lock);
    assert!(matches!(status(), ValueStatus::Taken(taken) if taken.is_empty()));
}
