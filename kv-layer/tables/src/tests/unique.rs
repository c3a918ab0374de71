//! A unique index in one partition.

use std::pin::pin;
use std::sync::Arc;

use consensus::Append;
use futures_util::FutureExt;
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::record_batch::BatchBuilder;

use super::fixture::{TestEnv, number_index, number_row, wait};
use crate::store::{IndexKind, Lock};
use crate::{Outcome, UniqueState, Write};

/// A table whose unique index is built but not enforced yet.
fn start_unenforced() -> TestEnv {
    let env = TestEnv::start(&SimulatedDisk::new(0), &Arc::default());
    env.table.set_unique_constraints(&[number_index().unique()]);
    env.table
        .build_index_inline(&IndexKind::Fields(number_index()), || ())
        .unwrap();
    env
}

fn start_enforced() -> TestEnv {
    let env = start_unenforced();
    wait(&env.node, env.table.maintain_unique_indexes());
    env
}

#[test]
fn uncommitted_row_owns_its_unique_value() {
    let env = start_enforced();
    let outcomes = [1, 2].map(|key| {
        let decided = env.table.decide(number_row(key, Some(7))).now_or_never();
        decided.unwrap().unwrap().outcome
    });
    assert_eq!(outcomes, [Outcome::Written(0), Outcome::Taken("n".into())]);
}

#[test]
fn writes_are_checked_during_the_scan_for_duplicates() {
    let env = start_unenforced();
    env.write_number(1, Some(7));
    let mut activation = pin!(env.table.maintain_unique_indexes());
    // The activation first yields in the scan.
    assert!(activation.as_mut().now_or_never().is_none());
    assert_eq!(env.write_number(2, Some(7)), Outcome::Taken("n".into()));
    wait(&env.node, activation);
    assert_eq!(env.table.unique_states()[0].1, UniqueState::Ready);
}

#[test]
fn retried_batch_is_acknowledged_after_its_unique_value_has_moved() {
    let env = start_enforced();
    let mut batch = BatchBuilder::new(Codec::None).producer(1, 0, 0);
    batch.push(env.table.now_ms(), Some(&[1]), Some(br#"{"n":7}"#), &[]);
    env.produce(&batch).unwrap();
    env.write_number(1, None);
    assert_eq!(env.write_number(2, Some(7)), Outcome::Written(2));
    assert!(matches!(env.produce(&batch), Ok(Append::Duplicate { .. })));
}

#[test]
fn write_waits_for_unique_value_locked_by_transaction() {
    let (env, lock, locked) = (start_enforced(), Lock::new(), [number_row(1, Some(7))]);
    let values = env.table.uniques.extract_unique_keys(Write::values(&locked));
    env.table.lock_rows(&locked, &values, &lock);
    let mut write = pin!(env.table.decide(number_row(2, Some(7))));
    assert!(write.as_mut().now_or_never().is_none());
    env.table.release(&lock);
    lock.release();
    assert_eq!(wait(&env.node, write).unwrap().outcome, Outcome::Written(0));
}
