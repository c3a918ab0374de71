//! The state of unique constraints. The index behind a constraint is an ordinary one; `write::unique` has the checks.
//!
//! Invariant: a row owns a value if an index entry or a [claim](claims) belongs to its key's newest record. A claim is made before its
//! record is written and dropped after the index has the entry, so a check of the claims and then of the index misses no owner.

mod build_state;
mod claims;
pub(super) mod digests;
pub(super) mod intent;

use std::borrow::Cow;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use model::unavailable::BEING_BUILT;
use model::{Error, Index, Picker};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{IndexKind, KeyHash, Lock, Outcome, key_text};
use build_state::{BuildState, DuplicateScan};
use claims::Claims;
use intent::UniquenessClearance;

/// A row with fewer bytes cannot have too many values for an index, unless it has several lists.
const SMALL_ROW_BYTES: usize = 1_000;

/// The state of a unique index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UniqueState {
    /// The index is incomplete, and writes are not checked.
    Building {
        /// Writes wait because the table was just opened. Otherwise the index is built concurrently with writes.
        writes_wait: bool,
        /// The error of the last build attempt. The build is retried.
        problem: Option<Arc<str>>,
    },
    /// Writes are checked, and the existing rows are being scanned for duplicates.
    Checked,
    /// The constraint is enforced, and there are no duplicates.
    Ready,
    /// Writes are checked, but older duplicates exist. The text has their keys and values, so it must not be logged.
    Failed(Arc<str>),
    /// The index no longer exists.
    Dropped,
}

impl UniqueState {
    pub(crate) fn building(writes_wait: bool) -> Self {
        UniqueState::Building {
            writes_wait,
            problem: None,
        }
    }

    pub(crate) fn blocks_writes(&self) -> bool {
        matches!(self, UniqueState::Building { writes_wait: true, .. })
    }

    /// Whether the build has succeeded or failed, so that there is nothing to wait for.
    pub(crate) fn is_finished(&self) -> bool {
        match self {
            UniqueState::Building { problem, .. } => problem.is_some(),
            UniqueState::Checked => false,
            UniqueState::Ready | UniqueState::Failed(_) | UniqueState::Dropped => true,
        }
    }
}

impl std::fmt::Display for UniqueState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            UniqueState::Building {
                problem: Some(problem), ..
            } => write!(f, "building, will retry: {problem}"),
            UniqueState::Building { .. } | UniqueState::Checked => f.write_str("building"),
            UniqueState::Ready => f.write_str("ready"),
            UniqueState::Dropped => f.write_str("dropped"),
            UniqueState::Failed(shared) => write!(
                f,
                "failed, but enforced for new writes: {shared}. Change or delete the duplicates, and it becomes ready"
            ),
        }
    }
}

/// A unique constraint: no two rows have the same value in an index.
pub(crate) struct Constraint {
    pub(crate) index: Index,
    /// The underlying index, which queries may share.
    pub(crate) kind: IndexKind,
    /// The name in error messages.
    pub(crate) name: Arc<str>,
    /// See [`Index::constraint_id`].
    pub(crate) id: String,
    picker: Picker,
    pub(crate) claims: Mutex<Claims>,
    pub(crate) state: watch::Sender<UniqueState>,
    pub(crate) build: Mutex<BuildState>,
    pub(crate) scan: DuplicateScan,
}

impl Constraint {
    pub(crate) fn new(index: &Index, state: UniqueState) -> Arc<Self> {
        Arc::new(Constraint {
            kind: IndexKind::for_index_fields(index),
            name: index.clone().plain().to_string().into(),
            id: index.constraint_id(),
            picker: index.picker(),
            index: index.clone(),
            claims: Mutex::default(),
            state: watch::Sender::new(state),
            build: Mutex::default(),
            scan: DuplicateScan::new(),
        })
    }

    /// The unique values of a row: empty if the row is invalid, `None` if there are too many.
    pub(crate) fn extract_unique_values(&self, value: &[u8]) -> Option<Vec<Vec<u8>>> {
        match self.picker.pick(value) {
            Ok(found) => self.index.values(&found),
            Err(_) => Some(Vec::new()),
        }
    }

    /// Whether this is one of a row's unique values. The index entry for a missing field is not.
    pub(crate) fn has_value(&self, row: &[u8], value: &[u8]) -> bool {
        self.extract_unique_values(row).iter().flatten().any(|it| it == value)
    }

    /// Rejects a row that has too many values to index.
    pub(crate) fn check_value_count(&self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        // Several lists produce their cross product.
        let has_lists = || value.iter().filter(|byte| **byte == b'[').nth(1).is_some();
        let may_have = value.len() >= SMALL_ROW_BYTES || self.index.fields().len() > 1 && has_lists();
        match may_have && self.extract_unique_values(value).is_none() {
            true => Err(self.too_many_values_error(key)),
            false => Ok(()),
        }
    }

    pub(crate) fn is_enforced(&self) -> bool {
        matches!(
            *self.state.borrow(),
            UniqueState::Checked | UniqueState::Ready | UniqueState::Failed(_)
        )
    }

    pub(crate) fn too_many_values_error(&self, key: &[u8]) -> Error {
        Error::invalid(format!(
            "row '{}' has too many values for the unique index {}",
            key_text(key),
            self.name
        ))
    }
}

pub(crate) type ConstraintList = Arc<Vec<Arc<Constraint>>>;

/// The unique constraints of a table. They change only under its gate.
pub(crate) struct Constraints(pub(crate) ArcSwap<Vec<Arc<Constraint>>>);

/// The unique values of rows that are about to be written, for these constraints.
#[derive(Clone)]
pub(crate) struct UniqueKeys {
    pub(crate) constraints: ConstraintList,
    pub(crate) rows: Vec<RowUniqueValues>,
    /// The other partitions' responses about these values.
    pub(crate) clearance: Option<Arc<UniquenessClearance>>,
}

impl UniqueKeys {
    /// The enforced constraints, each with its position in a row's values.
    pub(crate) fn enforced(&self) -> impl Iterator<Item = (usize, &Arc<Constraint>)> {
        self.constraints.iter().enumerate().filter(|(_, it)| it.is_enforced())
    }

    /// The values of all rows for the constraint at this position.
    pub(crate) fn values_at(&self, position: usize) -> impl Iterator<Item = &Vec<u8>> {
        self.rows.iter().filter_map(move |row| row.get(position)).flatten()
    }
}

/// The unique values of one row, per constraint.
pub(crate) type RowUniqueValues = Vec<Vec<Vec<u8>>>;

impl Constraints {
    /// Wakes the tasks that wait for a constraint's state, so that they recheck whether the table still leads and is in
    /// service.
    pub(crate) fn wake_waiters(&self) {
        for constraint in self.0.load().iter() {
            constraint.state.send_modify(|_| ());
        }
    }

    /// The constraints of a table that is being opened. Writes wait until they are enforced.
    pub(crate) fn for_opening_table(indexes: &[Index]) -> Self {
        let unique = indexes.iter().filter(|index| index.is_unique());
        let constraints = unique.map(|index| Constraint::new(index, UniqueState::building(true)));
        Constraints(ArcSwap::from_pointee(constraints.collect()))
    }

    /// Extracts the unique values of these rows. Needs no lock; [`Constraints::refresh_unique_keys`] rechecks under the gate.
    pub(crate) fn extract_unique_keys<'v>(&self, values: impl Iterator<Item = Option<&'v Bytes>>) -> UniqueKeys {
        let constraints = self.0.load_full();
        let of_row = |value: Option<&Bytes>| match value {
            Some(value) => constraints
                .iter()
                .map(|constraint| constraint.extract_unique_values(value).unwrap_or_default())
                .collect(),
            None => Vec::new(),
        };
        UniqueKeys {
            rows: match constraints.is_empty() {
                true => Vec::new(),
                false => values.map(of_row).collect(),
            },
            constraints,
            clearance: None,
        }
    }

    /// Extracts the unique values again if the constraints have changed. The caller must hold the gate.
    pub(crate) fn refresh_unique_keys<'e, 'v>(
        &self,
        unique: &'e UniqueKeys,
        values: impl Iterator<Item = Option<&'v Bytes>>,
    ) -> Cow<'e, UniqueKeys> {
        match Arc::ptr_eq(&self.0.load(), &unique.constraints) {
            true => Cow::Borrowed(unique),
            false => Cow::Owned(self.extract_unique_keys(values)),
        }
    }

    /// Claims the values of a row that is about to be appended at this offset. The caller must hold the gate.
    pub(crate) fn claim_row_values(&self, unique: &UniqueKeys, row: usize, hash: KeyHash, key: &Bytes, offset: i64) {
        let Some(wanted) = unique.rows.get(row) else { return };
        for (constraint, values) in unique.constraints.iter().zip(wanted) {
            let mut claims = constraint.claims.lock();
            for value in values {
                claims.insert(value, hash, key, offset);
            }
        }
    }

    /// Locks the values that a transaction is about to write. The caller must hold the gate.
    pub(crate) fn lock_values(&self, unique: &UniqueKeys, lock: &Arc<Lock>) {
        for row in &unique.rows {
            for (constraint, values) in unique.constraints.iter().zip(row) {
                let mut claims = constraint.claims.lock();
                values.iter().for_each(|value| claims.lock_value(value, lock));
            }
        }
    }

    /// Unlocks a transaction's values after it has written its rows or aborted.
    pub(crate) fn release(&self, lock: &Arc<Lock>) {
        self.update_claims(|claims| claims.release(lock));
    }

    /// Drops the claims from this offset on, after a failed append. The caller must hold the gate.
    pub(crate) fn roll_back(&self, from: i64) {
        self.update_claims(|claims| claims.roll_back(from));
    }

    /// Drops the claims below `applied`, which the indexes now cover.
    pub(crate) fn remove_applied(&self, applied: i64) {
        self.update_claims(|claims| claims.remove_applied(applied));
    }

    fn update_claims(&self, update: impl Fn(&mut Claims)) {
        self.0.load().iter().for_each(|it| update(&mut it.claims.lock()));
    }

    /// Drops all claims and restarts each constraint's build, because other leaders may have enforced other
    /// constraints. The caller must hold the gate.
    pub(crate) fn reset(&self) {
        for constraint in self.0.load().iter() {
            *constraint.claims.lock() = Claims::default();
            constraint.build.lock().reset();
            constraint.scan.reset();
            constraint.state.send_replace(UniqueState::building(true));
        }
    }

    /// The reason why writes must wait for an index build, if they must.
    pub(crate) fn why_blocked(&self) -> Option<String> {
        let constraints = self.0.load();
        let opening = constraints
            .iter()
            .find(|constraint| constraint.state.borrow().blocks_writes());
        opening.map(|constraint| format!("unique index {}{BEING_BUILT}: retry shortly", constraint.name))
    }
}

/// A write that would violate a unique index.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    /// The position of the write in its request.
    pub(crate) row: usize,
    /// The name of the index.
    pub(crate) index: Arc<str>,
}

impl Violation {
    /// The outcomes of all reads and writes of the request that this violation rejects.
    pub(crate) fn into_outcomes(self, reads: usize, writes: usize) -> Vec<Outcome> {
        let mut outcomes = vec![Outcome::Unneeded; reads + writes];
        outcomes[reads + self.row] = Outcome::Taken(self.index);
        outcomes
    }
}
