//! The memory of tables has a bound: what keeps it, and what goes on all the same.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use consensus::AppendError;
use model::Error;
use proptest::prelude::*;
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::life::{Life, TestClock, wait};
use crate::{Memory, OnlyIf, Write};

/// Rows that find room, of those that the test has keys for.
const ROOM: usize = 8;
const KEYS: u8 = 12;

fn with_room(rows: usize) -> Arc<Memory> {
    let one = crate::store::Keydir::new([0; crate::SECRET_LEN]);
    let place = crate::store::Location { offset: 0, bytes: None };
    one.put(one.hash(b"k"), place);
    Arc::new(Memory::new(Some(rows * one.size())))
}

fn write(life: &Life, key: u8, value: Option<&'static str>) -> Result<(), Error> {
    let write = Write {
        key: Bytes::copy_from_slice(&[key]),
        value: value.map(|value| Bytes::from_static(value.as_bytes())),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    wait(&life.node, life.table.write(write)).map(drop)
}

fn produce(life: &Life, key: u8) -> Result<(), AppendError> {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(7, Some(&[key]), Some(b"{}"), &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    let batch = ProducedBatch::new(header, bytes);
    life.node.append(&life.table.partition, &batch)?;
    wait(&life.node, life.table.settle_all()).unwrap();
    life.table.len().unwrap();
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn new_keys_are_refused_while_it_is_full(steps in prop::collection::vec((0..KEYS, 0..3), 0..60)) {
        let (memory, disk, clock) = (with_room(ROOM), SimulatedDisk::new(1), Arc::<TestClock>::default());
        let life = Life::start_in(&disk, &clock, &memory).unwrap();
        let mut rows = BTreeSet::new();
        for (key, how) in steps {
            let finds_room = rows.len() < ROOM || rows.contains(&key);
            match how {
                0 => {
                    write(&life, key, None).unwrap();
                    rows.remove(&key);
                    continue;
                }
                1 => match write(&life, key, Some("{}")) {
                    Ok(()) => prop_assert!(finds_room),
                    Err(error) => prop_assert!(!finds_room && matches!(error, Error::Full(_)), "{}", error),
                },
                _ => match produce(&life, key) {
                    Ok(()) => prop_assert!(finds_room),
                    Err(error) => prop_assert!(!finds_room && matches!(error, AppendError::Full(_)), "{}", error),
                },
            }
            if finds_room {
                rows.insert(key);
            }
        }
        prop_assert_eq!(life.table.len().unwrap(), rows.len());
        drop(life);
        prop_assert_eq!(memory.used(), 0);
    }
}

#[test]
fn a_table_that_does_not_fit_stays_closed() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    (0..ROOM as u8).for_each(|key| write(&life, key, Some("{}")).unwrap());
    let node = life.node.clone();
    drop(life);
    node.stop();
    drop(node);
    // What had filled the memory fits again.
    let life = Life::start_in(&disk, &clock, &with_room(ROOM)).unwrap();
    assert!(matches!(write(&life, KEYS, Some("{}")), Err(Error::Full(_))));
    let (node, half) = (life.node.clone(), with_room(ROOM / 2));
    drop(life);
    node.stop();
    drop(node);
    assert!(matches!(Life::start_in(&disk, &clock, &half), Err(Error::Full(_))));
    assert_eq!(half.used(), 0);
}
