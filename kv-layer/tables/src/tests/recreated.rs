//! A table that is deleted or disabled, and then returns under the same name.

use std::sync::Arc;

use bytes::Bytes;
use model::From;
use node::metadata::Decision;
use node::metadata::image::{Partition, ResourceType};
use node::metadata::record::{Record, RemoveTopicRecord, TopicRecord};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use uuid::Uuid;
use weir_settings::{NodeConfig, Settings};

use super::fixture::{STRICT, TOPIC, TestClock, TestEnv, compact, wait};
use crate::store::SECRET_LEN;
use crate::table::await_open;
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
    commit(env, vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
}

fn with_catalog(topic: &str) -> (TestEnv, Arc<Tables>) {
    let env = TestEnv::start_indexed(&SimulatedDisk::new(1), &Arc::default(), topic, &[]);
    let config = NodeConfig::new(Settings::default()).unwrap();
    let tables = Arc::new(Tables::new(env.node.clone(), &config));
    env.node.set_observer(tables.clone());
    (env, tables)
}

fn set_enabled(topic: &str, is_enabled: bool) -> Record {
    Record::config(ResourceType::Topic, topic, "kv.enable", Some(&is_enabled.to_string()))
}

fn commit(env: &TestEnv, records: Vec<Record>) {
    env.node.propose(|_| Decision { records, response: () }).unwrap();
    while env.node.run_once() {}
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
    while env.node.run_once() {}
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
    while env.node.run_once() {}

    let counts = Vec::from_iter(tables.opened.read().values().map(|it| it.layout.partitions));
    assert_eq!(counts, [3, 3, 3], "a strict table is opened without a request");

    let partition = env.node.topics().partition(STRICT, 0).unwrap();
    let unopened = Tables::new(env.node.clone(), &config);
    assert!(
        unopened.open(&partition, &before).is_err(),
        "the image has the deleted table"
    );
}

#[test]
fn table_that_gains_partitions_in_one_metadata_batch_gets_the_new_layout() {
    let (env, tables) = with_catalog(STRICT);
    let added = Record::Partition(Partition::created(&[1], &[1]).record(env.table.partition.id.topic_id, 1));
    commit(&env, vec![set_enabled(STRICT, false), added, set_enabled(STRICT, true)]);
    let counts = Vec::from_iter(tables.opened.read().values().map(|it| it.layout.partitions));
    assert_eq!(counts, [2, 2]);
}

#[test]
fn table_forgets_rows_below_a_new_log_start() {
    let (env, tables) = with_catalog(TOPIC);
    env.write_number(1, Some(1));
    env.write_number(2, Some(2));
    while env.node.run_once() {}
    let partition = &env.table.partition;
    let load = || crate::block_on(tables.load_partition(partition)).unwrap();
    let before = load();
    assert_eq!(before.keydir.len(), 2);

    env.node.delete_records(&[(partition.clone(), 1)]).remove(0).unwrap();
    tables.housekeep();
    let after = load();
    tables.housekeep();
    assert_eq!((before.serves(), after.serves(), after.keydir.len()), (false, true, 1));
}

#[test]
fn table_that_is_disabled_while_it_loads_never_serves() {
    let (env, tables) = with_catalog(TOPIC);
    let (partition, mut opening) = (&env.table.partition, None);
    // The loading thread waits for the secret.
    tables.secret.get_or_init(|| {
        opening = tables.open(partition, &env.node.image()).ok();
        commit(&env, vec![set_enabled(TOPIC, false)]);
        commit(&env, vec![set_enabled(TOPIC, true)]);
        [5; SECRET_LEN]
    });
    assert!(crate::block_on(await_open(opening.unwrap(), partition)).is_err());
    assert!(tables.closed().is_empty());
    assert!(crate::block_on(tables.load_partition(partition)).unwrap().serves());
}

#[test]
fn request_with_an_outdated_image_opens_the_table_with_current_settings() {
    let (env, tables) = with_catalog(TOPIC);
    let (partition, outdated) = (&env.table.partition, Arc::clone(&env.node.image()));
    commit(&env, vec![set_enabled(TOPIC, false)]);
    assert!(tables.open(partition, &outdated).is_err());

    let added = Record::Partition(Partition::created(&[1], &[1]).record(partition.id.topic_id, 1));
    commit(&env, vec![added, set_enabled(TOPIC, true)]);
    tables.open(partition, &outdated).unwrap();
    assert_eq!(tables.opened.read()[&partition.id].layout.partitions, 2);
}
