//! The memory limit of tables: which operations it rejects, and which continue.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use consensus::AppendError;
use model::Error;
use proptest::prelude::*;
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::fixture::{TestClock, TestEnv, wait};
use crate::{Memory, OnlyIf, Write};

/// The number of rows that fit, out of [`KEYS`].
const CAPACITY: usize = 8;
const KEYS: u8 = 12;

fn memory_for_rows(rows: usize) -> Arc<Memory> {
    let one = crate::store::Keydir::new([0; crate::SECRET_LEN]);
    let place = crate::store::Location { offset: 0, bytes: None };
    one.put(one.hash(b"k"), place);
    Arc::new(Memory::new(Some(rows * one.size())))
}

fn write(env: &TestEnv, key: u8, value: Option<&'static str>) -> Result<(), Error> {
    let write = Write {
        key: Bytes::copy_from_slice(&[key]),
        value: value.map(|value| Bytes::from_static(value.as_bytes())),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    wait(&env.node, env.table.write(write)).map(drop)
}

fn produce(env: &TestEnv, key: u8) -> Result<(), AppendError> {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(7, Some(&[key]), Some(b"{}"), &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    let batch = ProducedBatch::new(header, bytes);
    env.node.append(&env.table.partition, &batch)?;
    wait(&env.node, env.table.settle_all()).unwrap();
    env.table.len().unwrap();
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn rejects_new_keys_while_memory_is_full(steps in prop::collection::vec((0..KEYS, 0..3), 0..60)) {
        let (memory, disk, clock) = (memory_for_rows(CAPACITY), SimulatedDisk::new(1), Arc::<TestClock>::default());
        let env = TestEnv::start_with_memory(&disk, &clock, &memory).unwrap();
        let mut rows = BTreeSet::new();
        for (key, how) in steps {
            let finds_room = rows.len() < CAPACITY || rows.contains(&key);
            match how {
                0 => {
                    write(&env, key, None).unwrap();
                    rows.remove(&key);
                    continue;
                }
                1 => match write(&env, key, Some("{}")) {
                    Ok(()) => prop_assert!(finds_room),
                    Err(error) => prop_assert!(!finds_room && matches!(error, Error::Full(_)), "{}", error),
                },
                _ => match produce(&env, key) {
                    Ok(()) => prop_assert!(finds_room),
                    Err(error) => prop_assert!(!finds_room && matches!(error, AppendError::Full(_)), "{}", error),
                },
            }
            if finds_room {
                rows.insert(key);
            }
        }
        prop_assert_eq!(env.table.len().unwrap(), rows.len());
        drop(env);
        prop_assert_eq!(memory.used(), 0);
    }
}

#[test]
fn table_that_exceeds_memory_limit_fails_to_open() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    (0..CAPACITY as u8).for_each(|key| write(&env, key, Some("{}")).unwrap());
    let node = env.node.clone();
    drop(env);
    node.stop();
    drop(node);
    // A table that had filled the memory can be loaded again.
    let env = TestEnv::start_with_memory(&disk, &clock, &memory_for_rows(CAPACITY)).unwrap();
    assert!(matches!(write(&env, KEYS, Some("{}")), Err(Error::Full(_))));
    let (node, half) = (env.node.clone(), memory_for_rows(CAPACITY / 2));
    drop(env);
    node.stop();
    drop(node);
    assert!(matches!(
        TestEnv::start_with_memory(&disk, &clock, &half),
        Err(Error::Full(_))
    ));
    assert_eq!(half.used(), 0);
}
