//! Checks index lookups, key-order walks and reads by key against the model.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{Condition, FieldPath, Index, Result};
use node::Clock;
use rand::RngExt;

use super::{KEYS, KINDS, Rows, World};
use crate::Row;
use crate::store::IndexKind;
use crate::tests::fixture::{TestEnv, wait};

impl World {
    /// An index lookup must return each matching row once, despite concurrent writes.
    pub(super) fn check_index_lookup(&mut self, env: &TestEnv) {
        let over = Index::over([FieldPath::named("kind")]);
        env.table
            .build_index_inline(&IndexKind::Fields(over.clone()), || self.maybe_write(env))
            .unwrap();
        let kind = self.random.random_range(0..KINDS);
        for condition in [format!("kind <= {kind}"), format!("kind has {kind}")] {
            let condition: Condition = condition.parse().unwrap();
            let lookup = over.lookup(&condition).unwrap();
            let committed = env.table.reader.high_watermark().offset;
            let rows = wait(&env.node, env.table.search(&over, &lookup)).unwrap();
            let keys = self.read(env, rows);
            self.trace(|| format!("{condition} at {committed}: {keys:?}"));
            let distinct: BTreeSet<_> = keys.iter().collect();
            assert_eq!(distinct.len(), keys.len(), "a row was returned twice");
            // Rows that are not JSON are candidates too.
            self.check_found(committed, &keys, |value| condition.holds(value).unwrap_or(true));
        }
    }

    /// A walk must return rows in key order, and omit none that exists throughout.
    pub(super) fn check_walk(&mut self, env: &TestEnv) {
        env.table
            .build_index_inline(&IndexKind::Keys, || self.maybe_write(env))
            .unwrap();
        let behind = self.random.random_range(0..KEYS);
        let behind = self.random.random_bool(0.5).then_some([behind]);
        let committed = env.table.reader.high_watermark().offset;
        let rows = env.table.walk(&[], behind.as_ref().map(|key| &key[..]));
        let rows = wait(&env.node, rows).unwrap();
        let keys = self.read(env, rows);
        self.trace(|| format!("behind {behind:?} at {committed}: {keys:?}"));
        assert!(keys.is_sorted_by(|one, other| one < other), "{keys:?}");
        let first = behind.map_or(0, |[key]| key + 1);
        assert!(keys.iter().all(|key| *key >= first), "{keys:?} behind {behind:?}");
        let keys: Vec<_> = (0..first).chain(keys).collect();
        self.check_found(committed, &keys, |_| true);
    }

    /// Collects the keys of `rows`, with writes in between.
    fn read(&mut self, env: &TestEnv, rows: impl Iterator<Item = Result<Row>>) -> Vec<u8> {
        let mut keys = Vec::new();
        for row in rows {
            keys.push(row.unwrap().key[0]);
            self.maybe_write(env);
        }
        keys
    }

    pub(super) fn maybe_write(&mut self, env: &TestEnv) {
        if self.random.random_bool(0.3) {
            self.write(env);
            env.node.run_once();
        }
    }

    /// Asserts that `keys` has every row that has matched continuously since offset `committed`.
    fn check_found(&self, committed: i64, keys: &[u8], is_match: impl Fn(&Bytes) -> bool) {
        for (key, (offset, value)) in self.rows(committed) {
            let mut later = self.log.range(committed..).filter(|(_, (of, ..))| *of == key);
            let now = self.clock.wall_ms();
            let stays = later.all(|(_, (_, value, ends))| {
                let value = value.as_ref().filter(|value| self.is_row(value));
                value.is_some_and(&is_match) && ends.is_none_or(|ends| ends > now)
            });
            assert!(
                !(is_match(&value) && stays) || keys.contains(&key),
                "row {key} at {offset} is missing"
            );
        }
    }

    /// A read must see all committed writes.
    pub(super) fn check_get(&mut self, env: &TestEnv) {
        let key = self.random.random_range(0..KEYS);
        let committed = env.table.reader.high_watermark().offset;
        let row = env.table.get(&[key]).unwrap().map(|row| (row.offset, row.value));
        self.trace(|| format!("{key} is {row:?} at {committed}"));
        assert_eq!(row, self.rows(committed).get(&key).cloned(), "key {key} at {committed}");
    }

    pub(super) fn check_get_many(&mut self, env: &TestEnv) {
        let keys: Vec<_> = (0..2 * KEYS).map(|_| [self.random.random_range(0..KEYS)]).collect();
        let committed = env.table.reader.high_watermark().offset;
        let (found, rows) = (env.table.get_many(&keys).unwrap(), self.rows(committed));
        for (key, row) in keys.iter().zip(found) {
            let row = row.map(|row| (row.offset, row.value));
            assert_eq!(row, rows.get(&key[0]).cloned(), "key {key:?} of many at {committed}");
        }
    }

    pub(super) fn check_scan(&mut self, env: &TestEnv) {
        let committed = env.table.reader.high_watermark().offset;
        let rows: Vec<_> = env.table.scan().unwrap().map(Result::unwrap).collect();
        assert_eq!(rows.len(), env.table.len().unwrap());
        let latest: BTreeMap<_, _> = self
            .log
            .range(..committed)
            .map(|(_, (key, value, _))| (key, value))
            .collect();
        let strays = latest.values().filter_map(|value| value.as_ref());
        assert_eq!(
            strays.filter(|value| !self.is_row(value)).count(),
            env.table.keydir.skipped_count()
        );
        let rows: Rows = rows
            .into_iter()
            .map(|row| (row.key[0], (row.offset, row.value)))
            .collect();
        assert_eq!(rows, self.rows(committed), "at {committed}");
    }
}
