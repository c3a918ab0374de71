//! A table that is deleted, and created again under the same name.

use std::sync::Arc;

use bytes::Bytes;
use model::From;
use node::config::{NodeConfig, Settings};
use node::metadata::Decision;
use node::metadata::image::{Partition, ResourceType};
use node::metadata::record::{Record, RemoveTopicRecord, TopicRecord};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use uuid::Uuid;

use super::fixture::{STRICT, TOPIC, TestClock, TestEnv, compact, wait};
use crate::{OnlyIf, Outcome, Tables, Topic, Values, Write};

fn write(env: &TestEnv, only_if: OnlyIf) -> Outcome {
    let write = Write {
        key: Bytes::from_static(b"k"),
        value: Some("1".into()),
        only_if,
        ends_ms: None,
    };
    wait(&env.node, env.table.write(write)).unwrap()
}

fn delete(env: &TestEnv) {
    let topic_id = env.table.partition.id.topic_id;
    let records = vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })];
    env.node.propose(|_| Decision { records, response: () }).unwrap();
    while env.node.go_on() {}
}

#[test]
fn recreated_table_rejects_revisions_of_deleted_table() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let mut earlier = Vec::new();
    for _ in 0..3 {
        let mut env = TestEnv::start(&disk, &clock);
        let mut revisions = Vec::new();
        for _ in 0..20 {
            let Outcome::Written(offset) = write(&env, OnlyIf::Always) else {
                panic!("an unconditional write was refused");
            };
            for old in &earlier {
                assert_eq!(write(&env, OnlyIf::At(*old)), Outcome::Refused(Some(offset)));
            }
            revisions.push(offset);
        }
        assert_eq!(revisions[19], revisions[0] + 19);
        assert_eq!(revisions[0] == 0, earlier.is_empty());
        let untouched = [(b"other".to_vec(), 0)].into();
        assert_eq!(env.table.may_be_written_since(&untouched), Ok(false));
        compact(&env.node);
        drop(env);
        disk.crash(CrashOptions::default());
        env = TestEnv::start(&disk, &clock);
        let last = revisions[19];
        assert_eq!(write(&env, OnlyIf::At(last)), Outcome::Written(last + 1));
        earlier.extend(revisions);
        delete(&env);
        drop(env);
        disk.kill(false);
    }
}

#[test]
fn a_watch_that_races_a_deletion_does_not_create_the_table() {
    let env = TestEnv::start(&SimulatedDisk::new(1), &Arc::default());
    let tables = Tables::new(env.node.clone(), &NodeConfig::new(Settings::default()).unwrap());
    let topic = Topic::new(Arc::new(tables), TOPIC, Values::Bytes, Vec::new());
    // A request checks that the table exists, and then begins the watch.
    assert_eq!(crate::block_on(topic.exists()), Ok(true));
    delete(&env);
    let watch = wait(&env.node, topic.watch_existing(&From::Now, b""));
    assert!(watch.unwrap().is_none());
    while env.node.go_on() {}
    assert!(env.node.image().topic(TOPIC).is_none());
}

#[test]
fn table_recreated_in_one_metadata_batch_gets_its_own_layout() {
    let env = TestEnv::start_indexed(&SimulatedDisk::new(1), &Arc::default(), STRICT, &[]);
    let config = NodeConfig::new(Settings::default()).unwrap();
    let tables = Arc::new(Tables::new(env.node.clone(), &config));
    env.node.set_observer(tables.clone());
    let before = Arc::clone(&env.node.image());

    let topic_id = env.table.partition.id.topic_id;
    let mut records = vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })];
    let (name, topic_id) = (STRICT.to_owned(), Uuid::from_u128(77));
    records.push(Record::Topic(TopicRecord { name, topic_id }));
    records.extend((0..3).map(|index| Record::Partition(Partition::created(&[1], &[1]).record(topic_id, index))));
    for (name, value) in before.overrides(ResourceType::Topic, STRICT) {
        records.push(Record::config(ResourceType::Topic, STRICT, name, Some(value)));
    }
    env.node.propose(|_| Decision { records, response: () }).unwrap();
    while env.node.go_on() {}

    let counts = Vec::from_iter(tables.opened.read().values().map(|it| it.layout.partitions));
    assert_eq!(counts, [3, 3, 3], "a strict table is opened without a request");

    let partition = env.node.topics().partition(STRICT, 0).unwrap();
    let unopened = Tables::new(env.node.clone(), &config);
    assert!(
        unopened.open(&partition, &before).is_err(),
        "the image has the deleted table"
    );
}
