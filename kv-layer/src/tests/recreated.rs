//! A table that is deleted, and created again under the same name.

use std::sync::Arc;

use bytes::Bytes;
use model::From;
use node::config::{NodeConfig, Settings};
use node::metadata::Decision;
use node::metadata::record::{Record, RemoveTopicRecord};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;

use super::life::{Life, TOPIC, TestClock, clean, wait};
use crate::{OnlyIf, Outcome, Tables, Topic, Values, Write};

fn write(life: &Life, only_if: OnlyIf) -> Outcome {
    let write = Write {
        key: Bytes::from_static(b"k"),
        value: Some("1".into()),
        only_if,
        ends_ms: None,
    };
    wait(&life.node, life.table.write(write)).unwrap()
}

fn delete(life: &Life) {
    let topic_id = life.table.partition.id.topic_id;
    let records = vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })];
    life.node.propose(|_| Decision { records, response: () }).unwrap();
    while life.node.go_on() {}
}

#[test]
fn no_revision_of_a_deleted_table_matches_in_its_successors() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let mut earlier = Vec::new();
    for _ in 0..3 {
        let mut life = Life::start(&disk, &clock);
        let mut revisions = Vec::new();
        for _ in 0..20 {
            let Outcome::Written(offset) = write(&life, OnlyIf::Always) else {
                panic!("an unconditional write was refused");
            };
            for old in &earlier {
                assert_eq!(write(&life, OnlyIf::At(*old)), Outcome::Refused(Some(offset)));
            }
            revisions.push(offset);
        }
        assert_eq!(revisions[19], revisions[0] + 19);
        assert_eq!(revisions[0] == 0, earlier.is_empty());
        let untouched = [(b"other".to_vec(), 0)].into();
        assert_eq!(life.table.may_be_written_since(&untouched), Ok(false));
        clean(&life.node);
        drop(life);
        disk.crash(CrashOptions::default());
        life = Life::start(&disk, &clock);
        let last = revisions[19];
        assert_eq!(write(&life, OnlyIf::At(last)), Outcome::Written(last + 1));
        earlier.extend(revisions);
        delete(&life);
        drop(life);
        disk.kill(false);
    }
}

#[test]
fn a_watch_that_races_a_deletion_does_not_create_the_table() {
    let life = Life::start(&SimulatedDisk::new(1), &Arc::default());
    let tables = Tables::new(life.node.clone(), &NodeConfig::new(Settings::default()).unwrap());
    let topic = Topic::new(Arc::new(tables), TOPIC, Values::Bytes, Vec::new());
    // A request checks that the table exists, and then begins the watch.
    assert_eq!(crate::block_on(topic.exists()), Ok(true));
    delete(&life);
    let watch = wait(&life.node, topic.watch_existing(&From::Now, b""));
    assert!(watch.unwrap().is_none());
    while life.node.go_on() {}
    assert!(life.node.image().topic(TOPIC).is_none());
}
