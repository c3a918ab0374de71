//! Readers: searches, walks, single rows.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{Condition, FieldPath, Index, Result};
use node::Clock;
use rand::RngExt;

use super::{KEYS, KINDS, Rows, World};
use crate::Row;
use crate::store::IndexKind;
use crate::tests::life::{Life, wait};

impl World {
    /// An index gives each row that meets a condition, and each once, whatever is written meanwhile.
    pub(super) fn look_up(&mut self, life: &Life) {
        let over = Index::over([FieldPath::named("kind")]);
        life.table
            .build_index_here(&IndexKind::Fields(over.clone()), || self.write_now_and_then(life))
            .unwrap();
        let kind = self.random.random_range(0..KINDS);
        for condition in [format!("kind <= {kind}"), format!("kind has {kind}")] {
            let condition: Condition = condition.parse().unwrap();
            let lookup = over.lookup(&condition).unwrap();
            let committed = life.table.reader.high_watermark().offset;
            let rows = wait(&life.node, life.table.search(&over, &lookup)).unwrap();
            let keys = self.read(life, rows);
            self.say(|| format!("{condition} at {committed}: {keys:?}"));
            let distinct: BTreeSet<_> = keys.iter().collect();
            assert_eq!(distinct.len(), keys.len(), "a row came twice");
            // What is no JSON is for the caller to judge.
            self.check_found(committed, &keys, |value| condition.holds(value).unwrap_or(true));
        }
    }

    /// The rows come in the order of their keys, and none is left out that stays.
    pub(super) fn walk(&mut self, life: &Life) {
        life.table
            .build_index_here(&IndexKind::Keys, || self.write_now_and_then(life))
            .unwrap();
        let behind = self.random.random_range(0..KEYS);
        let behind = self.random.random_bool(0.5).then_some([behind]);
        let committed = life.table.reader.high_watermark().offset;
        let rows = life.table.walk(&[], behind.as_ref().map(|key| &key[..]));
        let rows = wait(&life.node, rows).unwrap();
        let keys = self.read(life, rows);
        self.say(|| format!("behind {behind:?} at {committed}: {keys:?}"));
        assert!(keys.is_sorted_by(|one, other| one < other), "{keys:?}");
        let first = behind.map_or(0, |[key]| key + 1);
        assert!(keys.iter().all(|key| *key >= first), "{keys:?} behind {behind:?}");
        let keys: Vec<_> = (0..first).chain(keys).collect();
        self.check_found(committed, &keys, |_| true);
    }

    /// The keys of some rows, while others are written.
    fn read(&mut self, life: &Life, rows: impl Iterator<Item = Result<Row>>) -> Vec<u8> {
        let mut keys = Vec::new();
        for row in rows {
            keys.push(row.unwrap().key[0]);
            self.write_now_and_then(life);
        }
        keys
    }

    pub(super) fn write_now_and_then(&mut self, life: &Life) {
        if self.random.random_bool(0.3) {
            self.write(life);
            life.node.go_on();
        }
    }

    /// Every row that was meant all the time since `committed` is among `keys`.
    fn check_found(&self, committed: i64, keys: &[u8], is_meant: impl Fn(&Bytes) -> bool) {
        for (key, (offset, value)) in self.rows(committed) {
            let mut later = self.log.range(committed..).filter(|(_, (of, ..))| *of == key);
            let now = self.clock.wall_ms();
            let stays = later.all(|(_, (_, value, ends))| {
                let value = value.as_ref().filter(|value| self.is_row(value));
                value.is_some_and(&is_meant) && ends.is_none_or(|ends| ends > now)
            });
            assert!(
                !(is_meant(&value) && stays) || keys.contains(&key),
                "row {key} at {offset} is missing"
            );
        }
    }

    /// A read sees all that is committed.
    pub(super) fn look_at_one(&mut self, life: &Life) {
        let key = self.random.random_range(0..KEYS);
        let committed = life.table.reader.high_watermark().offset;
        let row = life.table.get(&[key]).unwrap().map(|row| (row.offset, row.value));
        self.say(|| format!("{key} is {row:?} at {committed}"));
        assert_eq!(row, self.rows(committed).get(&key).cloned(), "key {key} at {committed}");
    }

    /// The same of several at once.
    pub(super) fn look_at_many(&mut self, life: &Life) {
        let keys: Vec<_> = (0..2 * KEYS).map(|_| [self.random.random_range(0..KEYS)]).collect();
        let committed = life.table.reader.high_watermark().offset;
        let (found, rows) = (life.table.get_many(&keys).unwrap(), self.rows(committed));
        for (key, row) in keys.iter().zip(found) {
            let row = row.map(|row| (row.offset, row.value));
            assert_eq!(row, rows.get(&key[0]).cloned(), "key {key:?} of many at {committed}");
        }
    }

    pub(super) fn look_at_all(&mut self, life: &Life) {
        let committed = life.table.reader.high_watermark().offset;
        let rows: Vec<_> = life.table.scan().unwrap().map(Result::unwrap).collect();
        assert_eq!(rows.len(), life.table.len().unwrap());
        let latest: BTreeMap<_, _> = self
            .log
            .range(..committed)
            .map(|(_, (key, value, _))| (key, value))
            .collect();
        let strays = latest.values().filter_map(|value| value.as_ref());
        assert_eq!(
            strays.filter(|value| !self.is_row(value)).count(),
            life.table.keydir.strays()
        );
        let rows: Rows = rows
            .into_iter()
            .map(|row| (row.key[0], (row.offset, row.value)))
            .collect();
        assert_eq!(rows, self.rows(committed), "at {committed}");
    }
}
