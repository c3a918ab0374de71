//! Checks that no two rows ever share a value of the field `u`, once its unique index is ready.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::task::{Context, Waker};

use bytes::Bytes;
use consensus::AppendError;
use model::{FieldPath, Index};
use rand::RngExt;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use super::write::producer_batch;
use super::{KEYS, World};
use crate::store::IndexKind;
use crate::tests::fixture::{TestEnv, wait_while};
use crate::{OnlyIf, UniqueState, Write};

pub(super) fn unique_index() -> Index {
    Index::over([FieldPath::named("u")]).unique()
}

/// The unique values of a row: single digits in its last field.
fn unique_values(value: &Bytes) -> BTreeSet<u8> {
    let text = String::from_utf8_lossy(value);
    let values = text.split_once("\"u\":").map_or("", |(_, values)| values);
    values.bytes().filter(u8::is_ascii_digit).collect()
}

/// The expected result of the unique check for an atomic group of writes.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// Set for a violation, which depends on the records below this offset.
    pub(super) taken: Option<i64>,
    /// Expired rows that own one of the values. They are deleted first, in this order.
    pub(super) expired: Vec<u8>,
}

impl World {
    /// Whether the constraint is enforced.
    fn is_enforced(env: &TestEnv) -> bool {
        let states = env.table.unique_states();
        states.iter().any(|(_, state)| {
            matches!(
                state,
                UniqueState::Checked | UniqueState::Ready | UniqueState::Failed(_)
            )
        })
    }

    pub(super) fn is_ready(env: &TestEnv) -> bool {
        env.table
            .unique_states()
            .iter()
            .any(|(_, state)| *state == UniqueState::Ready)
    }

    /// Predicts the unique check for rows that are written atomically at the end of the log.
    pub(super) fn predict_unique(&self, env: &TestEnv, written: &[(u8, Option<Bytes>)]) -> Verdict {
        let mut verdict = Verdict::default();
        if !Self::is_enforced(env) {
            return verdict;
        }
        // The last record of a key counts.
        let written: BTreeMap<_, _> = written.iter().cloned().collect();
        let mut wanted = BTreeSet::new();
        for value in written.values().flatten().flat_map(unique_values) {
            if !wanted.insert(value) {
                verdict.taken = Some(0);
            }
        }
        let alive = self.rows(env.table.reader.end_offset());
        let mut stored = BTreeMap::new();
        for (offset, (key, value, _)) in &self.log {
            stored.insert(*key, (*offset, value.clone()));
        }
        let mut expired = Vec::new();
        for (key, (offset, value)) in stored.into_iter().filter(|(key, _)| !written.contains_key(key)) {
            if !value.is_some_and(|value| unique_values(&value).iter().any(|value| wanted.contains(value))) {
                continue;
            }
            match alive.contains_key(&key) {
                true => verdict.taken = verdict.taken.max(Some(offset + 1)),
                false => expired.push((offset, key)),
            }
        }
        expired.sort_unstable();
        if verdict.taken.is_none() {
            verdict.expired = expired.into_iter().map(|(_, key)| key).collect();
        }
        verdict
    }

    /// Adds the tombstones of expired owners to the model, and returns the new log end.
    pub(super) fn delete_expired(&mut self, verdict: &Verdict, end: i64) -> i64 {
        let deletions = verdict.expired.iter().map(|key| (*key, None, None));
        self.log.extend((end..).zip(deletions));
        end + verdict.expired.len() as i64
    }

    /// Asserts that no two rows share a value, at the high watermark and at the log end.
    pub(super) fn check_unique(&self, env: &TestEnv) {
        if !Self::is_ready(env) {
            return;
        }
        for end in [env.table.reader.high_watermark().offset, env.table.reader.end_offset()] {
            let mut seen = BTreeMap::new();
            for (key, (offset, value)) in self.rows(end) {
                for value in unique_values(&value) {
                    if let Some(other) = seen.insert(value, key) {
                        panic!("rows {other} and {key} (at {offset}) share a value below {end}");
                    }
                }
            }
        }
    }

    /// Adds the unique index or retries its build, with concurrent writes.
    pub(super) fn maintain_unique(&mut self, env: &TestEnv) {
        if Self::is_ready(env) {
            // Drop the index. A later step may add it again.
            self.has_unique = false;
            return env.table.set_unique_constraints(&[]);
        }
        if self.random.random_bool(0.8) {
            self.remove_duplicates(env);
        }
        self.has_unique = true;
        env.table.set_unique_constraints(&[unique_index()]);
        env.table
            .build_index_inline(&IndexKind::for_index_fields(&unique_index()), || self.maybe_write(env))
            .unwrap();
        let table = env.table.clone();
        wait_while(&env.node, table.maintain_unique_indexes(), || self.maybe_write(env));
        self.trace(|| format!("unique: {:?}", env.table.unique_states()));
        self.check_unique(env);
    }

    /// Deletes rows until none share a value.
    fn remove_duplicates(&mut self, env: &TestEnv) {
        let mut seen = BTreeSet::new();
        for (key, (_, value)) in self.rows(env.table.reader.end_offset()) {
            if !unique_values(&value).iter().all(|value| seen.insert(*value)) {
                self.write_row(env, key, None, OnlyIf::Always, None);
            }
        }
    }

    /// After a restart, writes must wait until the index is enforced, and a ready index must become ready again.
    pub(super) fn wait_for_unique(&mut self, env: &TestEnv, was_ready: bool) {
        if !self.has_unique {
            return;
        }
        let key = Bytes::copy_from_slice(&[self.random.random_range(0..KEYS)]);
        let write = Write {
            key: key.clone(),
            value: Some(Bytes::from_static(b"{}")),
            only_if: OnlyIf::Always,
            ends_ms: None,
        };
        let early = pin!(env.table.decide(write));
        assert!(early.poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(7, Some(&key), Some(b"{}"), &[]);
        let refused = env.node.append(&env.table.partition, &producer_batch(&batch));
        assert!(matches!(refused, Err(AppendError::NotChecked(_))), "{refused:?}");
        env.table
            .build_index_inline(&IndexKind::for_index_fields(&unique_index()), || ())
            .unwrap();
        let table = env.table.clone();
        wait_while(&env.node, table.maintain_unique_indexes(), || ());
        assert!(
            !was_ready || Self::is_ready(env),
            "the index was ready, and is now {:?}",
            env.table.unique_states()
        );
    }
}
