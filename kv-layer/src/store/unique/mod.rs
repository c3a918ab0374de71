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
use model::{Error, Index, Picker};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{IndexKind, KeyHash, Lock, Outcome, key_text};
use build_state::{BuildState, DuplicateScan};
use claims::Claims;
use intent::Clearance;

/// A row with fewer bytes cannot have too many values for an index, unless it has several lists.
const SURELY_FEW: usize = 1_000;

/// How a unique index stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UniqueState {
    /// It does not have all rows yet, and nothing is checked.
    Building {
        /// The table was opened just now, and writes wait. Else it is built beside them.
        writes_wait: bool,
        /// Why it could not be built until now. It is tried again.
        problem: Option<Arc<str>>,
    },
    /// Writes are checked, and it is looked for rows that share a value from before.
    Checked,
    /// No two rows share a value, and none will.
    Ready,
    /// Rows share values: these. Writes are not checked.
    Failed(Arc<str>),
    /// The same in a table of several partitions, where writes are checked all the same.
    Shared(Arc<str>),
}

impl UniqueState {
    pub(crate) fn building(writes_wait: bool) -> Self {
        UniqueState::Building {
            writes_wait,
            problem: None,
        }
    }

    pub(crate) fn do_writes_wait(&self) -> bool {
        matches!(self, UniqueState::Building { writes_wait: true, .. })
    }

    /// Whether nothing comes of waiting for it.
    pub(crate) fn is_settled(&self) -> bool {
        match self {
            UniqueState::Building { problem, .. } => problem.is_some(),
            UniqueState::Checked => false,
            UniqueState::Ready | UniqueState::Failed(_) | UniqueState::Shared(_) => true,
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
            UniqueState::Failed(shared) => write!(
                f,
                "failed, not enforced: {shared}. Change or delete the duplicates, and it takes effect"
            ),
            UniqueState::Shared(shared) => write!(
                f,
                "failed, but enforced for new writes: {shared}. Change or delete the duplicates, and it becomes ready"
            ),
        }
    }
}

/// A unique constraint: no two rows have the same value in an index.
pub(crate) struct Constraint {
    pub(crate) index: Index,
    /// The index that finds them, which may serve others, too.
    pub(crate) over: IndexKind,
    /// As errors name it.
    pub(crate) name: Arc<str>,
    picker: Picker,
    pub(crate) claims: Mutex<Claims>,
    pub(crate) state: watch::Sender<UniqueState>,
    pub(crate) build: Mutex<BuildState>,
    pub(crate) survey: DuplicateScan,
}

impl Constraint {
    pub(crate) fn new(index: &Index, state: UniqueState) -> Arc<Self> {
        Arc::new(Constraint {
            over: IndexKind::fields(index),
            name: index.clone().plain().to_string().into(),
            picker: index.picker(),
            index: index.clone(),
            claims: Mutex::default(),
            state: watch::Sender::new(state),
            build: Mutex::default(),
            survey: DuplicateScan::new(),
        })
    }

    /// What a row keeps from others: nothing if it is none. `None`: too many values to keep.
    pub(crate) fn values(&self, value: &[u8]) -> Option<Vec<Vec<u8>>> {
        match self.picker.pick(value) {
            Ok(found) => self.index.values(&found),
            Err(_) => Some(Vec::new()),
        }
    }

    /// Whether a row has too many values to keep them.
    pub(crate) fn has_too_many(&self, value: &[u8]) -> bool {
        // Each element of a list stands beside each of another one.
        let has_lists = || value.iter().filter(|byte| **byte == b'[').nth(1).is_some();
        let may_have = value.len() >= SURELY_FEW || self.index.fields().len() > 1 && has_lists();
        may_have && self.values(value).is_none()
    }

    pub(crate) fn is_checked(&self) -> bool {
        matches!(*self.state.borrow(), UniqueState::Checked | UniqueState::Ready)
    }

    pub(crate) fn too_many(&self, key: &[u8]) -> Error {
        Error::invalid(format!(
            "row '{}' has too many values for the unique index {}",
            key_text(key),
            self.name
        ))
    }
}

pub(crate) type Rules = Arc<Vec<Arc<Constraint>>>;

/// The unique constraints of a table. They change only under its gate.
pub(crate) struct Constraints(pub(crate) ArcSwap<Vec<Arc<Constraint>>>);

/// The unique values of rows that are about to be written, for these constraints.
#[derive(Clone)]
pub(crate) struct UniqueKeys {
    pub(crate) rules: Rules,
    pub(crate) rows: Vec<RowKeys>,
    /// What the other partitions have said of their values.
    pub(crate) cleared: Option<Arc<Clearance>>,
}

/// The unique values of one row.
#[derive(Clone)]
pub(crate) struct RowKeys {
    /// For each rule the values that it keeps.
    pub(crate) values: Vec<Vec<Vec<u8>>>,
}

impl Constraints {
    /// The rules of these indexes, for a table that is being opened: writes wait until they are in force.
    pub(crate) fn opening(indexes: &[Index]) -> Self {
        let unique = indexes.iter().filter(|index| index.is_unique());
        let rules = unique.map(|index| Constraint::new(index, UniqueState::building(true)));
        Constraints(ArcSwap::from_pointee(rules.collect()))
    }

    /// What rows with these values keep from others. It needs no lock, but may be asked again under the gate.
    pub(crate) fn encode<'v>(&self, values: impl Iterator<Item = Option<&'v Bytes>>) -> UniqueKeys {
        let rules = self.0.load_full();
        let of_row = |value: Option<&Bytes>| RowKeys {
            values: match value {
                Some(value) => rules
                    .iter()
                    .map(|rule| rule.values(value).unwrap_or_default())
                    .collect(),
                None => Vec::new(),
            },
        };
        UniqueKeys {
            rows: match rules.is_empty() {
                true => Vec::new(),
                false => values.map(of_row).collect(),
            },
            rules,
            cleared: None,
        }
    }

    /// The same by the rules of now. Only under the gate.
    pub(crate) fn current<'e, 'v>(
        &self,
        encoded: &'e UniqueKeys,
        values: impl Iterator<Item = Option<&'v Bytes>>,
    ) -> Cow<'e, UniqueKeys> {
        match Arc::ptr_eq(&self.0.load(), &encoded.rules) {
            true => Cow::Borrowed(encoded),
            false => Cow::Owned(self.encode(values)),
        }
    }

    /// A record of this row is about to be written at this offset. Only under the gate.
    pub(crate) fn enter(&self, encoded: &UniqueKeys, row: usize, hash: KeyHash, key: &Bytes, offset: i64) {
        let Some(wanted) = encoded.rows.get(row) else { return };
        for (rule, values) in encoded.rules.iter().zip(&wanted.values) {
            let mut claims = rule.claims.lock();
            for value in values {
                claims.enter(value, hash, key, offset);
            }
        }
    }

    /// Rows are about to have these values: nobody else may take one. Only under the gate.
    pub(crate) fn hold(&self, encoded: &UniqueKeys, hold: &Arc<Lock>) {
        for row in &encoded.rows {
            for (rule, values) in encoded.rules.iter().zip(&row.values) {
                let mut claims = rule.claims.lock();
                values.iter().for_each(|value| claims.hold(value, hold));
            }
        }
    }

    /// The rows of a commit are there, or do not come.
    pub(crate) fn release(&self, hold: &Arc<Lock>) {
        self.0.load().iter().for_each(|rule| rule.claims.lock().release(hold));
    }

    /// What was to be written from this offset on was not. Only under the gate.
    pub(crate) fn take_back(&self, from: i64) {
        self.0.load().iter().for_each(|rule| rule.claims.lock().take_back(from));
    }

    /// All below is in the indexes.
    pub(crate) fn leave(&self, applied: i64) {
        self.0.load().iter().for_each(|rule| rule.claims.lock().leave(applied));
    }

    /// Others have written, by rules of their own: claims go, and each rule has to come into force anew. Only under the gate.
    pub(crate) fn forget(&self) {
        for rule in self.0.load().iter() {
            *rule.claims.lock() = Claims::default();
            rule.build.lock().begin_anew();
            rule.survey.begin_anew();
            rule.state.send_replace(UniqueState::building(true));
        }
    }

    /// Why no row can be written yet.
    pub(crate) fn not_checked(&self) -> Option<String> {
        let rules = self.0.load();
        let opening = rules.iter().find(|rule| rule.state.borrow().do_writes_wait());
        opening.map(|rule| format!("unique index {} is being built: retry shortly", rule.name))
    }
}

/// A write that would violate a unique index.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    /// Its place among those that are to be written.
    pub(crate) row: usize,
    /// The index.
    pub(crate) index: Arc<str>,
}

impl Violation {
    /// The outcomes of so many reads, and of so many writes of which this is one: nothing is written.
    pub(crate) fn outcomes(self, reads: usize, writes: usize) -> Vec<Outcome> {
        let mut outcomes = vec![Outcome::Unneeded; reads + writes];
        outcomes[reads + self.row] = Outcome::Taken(self.index);
        outcomes
    }
}
