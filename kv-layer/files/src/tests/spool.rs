//! Deduplication in the spool, and key decoding.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{NOW_MS, rows_of, settings};
use crate::{Layout, Row, Spool};

/// A key with its value length and expiry, or `None` for a tombstone.
type Record = (u32, Option<(usize, Option<i64>)>);

fn check(records: impl IntoIterator<Item = Record>) {
    let mut spool = Spool::new(&std::env::temp_dir(), NOW_MS).unwrap();
    let mut model = BTreeMap::new();
    for (turn, (key, row)) in records.into_iter().enumerate() {
        let key = key.to_be_bytes().to_vec();
        model.remove(&key);
        let Some((length, expires)) = row else {
            spool.delete(&key).unwrap();
            continue;
        };
        let value = vec![turn as u8; length];
        spool
            .put(Row {
                key: &key,
                value: &value,
                expires,
                details: &[],
            })
            .unwrap();
        if expires.is_none_or(|end| end > NOW_MS) {
            model.insert(key.clone(), (turn, (key, value, expires)));
        }
    }
    let mut expected: Vec<_> = model.into_values().collect();
    expected.sort();
    assert!(rows_of(spool).into_iter().eq(expected.into_iter().map(|(_, row)| row)));
}

proptest! {
    #[test]
    fn keeps_latest_record_of_each_key(
        records in prop::collection::vec(
            (0..12u32, prop::option::of((prop_oneof![9 => 0..9usize, 1 => Just(100_000)], prop::option::of(-5..2 * NOW_MS)))),
            0..80,
        )
    ) {
        check(records);
    }
}

#[test]
fn deduplicates_when_hashes_spill_to_disk() {
    check((0..9_000).map(|turn| (turn % 7, (turn % 5 > 0).then_some((1, None)))));
}

#[test]
fn layout_decodes_keys_like_table_engine() {
    let keys: [&[u8]; 9] = [
        b"42",
        b"042",
        b"-7",
        b"0",
        b"a/1",
        b"\xff\xff\xff\xfe",
        b"\0\0\0\0\0\0\x01\0",
        b"99999999999999999999",
        b"",
    ];
    for name in ["bytes", "string", "int", "integer", "long", "string/int"] {
        let layout = Layout::of(&settings(&[("kv.key", name)]), 3).unwrap();
        for key in keys {
            let expected = layout.keys.fits(key).then(|| layout.keys.shown(key.to_vec().into()));
            let partition = layout.partition(key);
            assert_eq!(
                layout.shown(partition, key, &mut Vec::new()),
                expected.as_deref(),
                "{name}"
            );
            assert_eq!(layout.shown((partition + 1) % 3, key, &mut Vec::new()), None);
        }
    }
}
