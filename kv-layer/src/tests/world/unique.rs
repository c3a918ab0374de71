//! Unique values: no two rows of any state have the same at `u`, once the index is in force.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::task::{Context, Waker};

use bytes::Bytes;
use consensus::AppendError;
use model::{FieldPath, Index};
use rand::RngExt;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use super::write::produced;
use super::{KEYS, World};
use crate::store::IndexKind;
use crate::tests::life::{Life, wait_while};
use crate::{OnlyIf, UniqueState, Write};

/// The index over the values that a row keeps from others.
pub(super) fn unique() -> Index {
    Index::over([FieldPath::named("u")]).unique()
}

/// The values of a row, each of one digit: they stand at its end.
fn kept(value: &Bytes) -> BTreeSet<u8> {
    let text = String::from_utf8_lossy(value);
    let values = text.split_once("\"u\":").map_or("", |(_, values)| values);
    values.bytes().filter(u8::is_ascii_digit).collect()
}

/// What unique values make of rows that are written at once.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// Another row has one of the values, or another one of them: that rests on what is below this offset.
    pub(super) taken: Option<i64>,
    /// Rows that have ended and have one: they are deleted first, in this order.
    pub(super) ended: Vec<u8>,
}

impl World {
    /// Whether writes are checked.
    fn is_checked(life: &Life) -> bool {
        let states = life.table.unique_states();
        states
            .iter()
            .any(|(_, state)| matches!(state, UniqueState::Checked | UniqueState::Ready))
    }

    pub(super) fn is_ready(life: &Life) -> bool {
        life.table
            .unique_states()
            .iter()
            .any(|(_, state)| *state == UniqueState::Ready)
    }

    /// What becomes of rows that are written at once behind all that is appended.
    pub(super) fn judge(&self, life: &Life, written: &[(u8, Option<Bytes>)]) -> Verdict {
        let mut verdict = Verdict::default();
        if !Self::is_checked(life) {
            return verdict;
        }
        // The last record of a key counts.
        let written: BTreeMap<_, _> = written.iter().cloned().collect();
        let mut wanted = BTreeSet::new();
        for value in written.values().flatten().flat_map(kept) {
            if !wanted.insert(value) {
                verdict.taken = Some(0);
            }
        }
        let alive = self.rows(life.table.reader.end_offset());
        let mut stored = BTreeMap::new();
        for (offset, (key, value, _)) in &self.log {
            stored.insert(*key, (*offset, value.clone()));
        }
        let mut ended = Vec::new();
        for (key, (offset, value)) in stored.into_iter().filter(|(key, _)| !written.contains_key(key)) {
            if !value.is_some_and(|value| kept(&value).iter().any(|value| wanted.contains(value))) {
                continue;
            }
            match alive.contains_key(&key) {
                true => verdict.taken = verdict.taken.max(Some(offset + 1)),
                false => ended.push((offset, key)),
            }
        }
        ended.sort_unstable();
        if verdict.taken.is_none() {
            verdict.ended = ended.into_iter().map(|(_, key)| key).collect();
        }
        verdict
    }

    /// The rows that have ended are deleted in the log before others get their values. Answers the log's end behind that.
    pub(super) fn delete_ended(&mut self, verdict: &Verdict, end: i64) -> i64 {
        let deletions = verdict.ended.iter().map(|key| (*key, None, None));
        self.log.extend((end..).zip(deletions));
        end + verdict.ended.len() as i64
    }

    /// No two rows share a value, neither as the log is now nor as readers see it.
    pub(super) fn check_unique(&self, life: &Life) {
        if !Self::is_ready(life) {
            return;
        }
        for end in [
            life.table.reader.high_watermark().offset,
            life.table.reader.end_offset(),
        ] {
            let mut seen = BTreeMap::new();
            for (key, (offset, value)) in self.rows(end) {
                for value in kept(&value) {
                    if let Some(other) = seen.insert(value, key) {
                        panic!("rows {other} and {key} (at {offset}) share a value below {end}");
                    }
                }
            }
        }
    }

    /// Gives the table the index, or tries again what has failed, while others write.
    pub(super) fn maintain_unique(&mut self, life: &Life) {
        if Self::is_ready(life) {
            // It is taken away, and may come back.
            self.has_unique = false;
            return life.table.set_unique(&[]);
        }
        if self.random.random_bool(0.8) {
            self.resolve(life);
        }
        self.has_unique = true;
        life.table.set_unique(&[unique()]);
        life.table
            .build_index_here(&IndexKind::fields(&unique()), || self.write_now_and_then(life))
            .unwrap();
        let table = life.table.clone();
        wait_while(&life.node, table.maintain_unique(), || self.write_now_and_then(life));
        self.say(|| format!("unique: {:?}", life.table.unique_states()));
        self.check_unique(life);
    }

    /// Deletes rows until none share a value.
    fn resolve(&mut self, life: &Life) {
        let mut seen = BTreeSet::new();
        for (key, (_, value)) in self.rows(life.table.reader.end_offset()) {
            if !kept(&value).iter().all(|value| seen.insert(*value)) {
                self.write_this(life, key, None, OnlyIf::Always, None);
            }
        }
    }

    /// After a start nobody writes before the index is in force again; and what no two rows shared they do not share now.
    pub(super) fn wait_for_unique(&mut self, life: &Life, was_ready: bool) {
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
        let early = pin!(life.table.decide(write));
        assert!(early.poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(7, Some(&key), Some(b"{}"), &[]);
        let refused = life.node.append(&life.table.partition, &produced(&batch));
        assert!(matches!(refused, Err(AppendError::NotChecked(_))), "{refused:?}");
        life.table
            .build_index_here(&IndexKind::fields(&unique()), || ())
            .unwrap();
        let table = life.table.clone();
        wait_while(&life.node, table.maintain_unique(), || ());
        assert!(
            !was_ready || Self::is_ready(life),
            "it was ready, and is {:?}",
            life.table.unique_states()
        );
    }
}
