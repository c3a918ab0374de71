//! Secondary indexes under concurrent writes.

use std::sync::Arc;

use storage::disk::SimulatedDisk;

use super::fixture::{TestEnv, number_index};
use crate::store::IndexKind;

fn ten_rows() -> TestEnv {
    let env = TestEnv::start(&SimulatedDisk::new(0), &Arc::default());
    (1..=10).for_each(|key| _ = env.write_number(key, Some(key)));
    env
}

#[test]
fn search_returns_row_that_moves_into_range_already_read() {
    let env = ten_rows();
    let mut keys = env.search_numbers().map(|row| row.unwrap().key[0]);
    assert_eq!(keys.next(), Some(1));
    env.write_number(10, Some(0));
    assert_eq!(Vec::from_iter(keys), Vec::from_iter(2..=10));
}

#[test]
fn index_has_rows_written_during_its_build() {
    let env = ten_rows();
    let insert = || _ = env.write_number(11, Some(11));
    env.table
        .build_index_inline(&IndexKind::Fields(number_index()), insert)
        .unwrap();
    assert_eq!(env.search_numbers().count(), 11);
}
