//! Unique values: a unique index refuses a second row with the same.
//!
//! The index itself is as any other ([`crate::index`]); here is the rule that it stands for. [`check`] asks before each write
//! whether somebody has the value, [`claims`] has what is appended and not in the index yet, and [`establish`] brings a rule into
//! force. Where a table has several partitions, [`wide`] asks the others.
//!
//! Invariant: a row has a value if an entry of the index, or a claim, is of its key's newest record. A claim is there before its
//! record is written, and goes after the index has the entry: who asks the claims first and the index second misses nobody.

mod check;
mod claims;
mod establish;
mod shut;
mod tend;
pub(crate) mod values;
pub(crate) mod wide;

use std::borrow::Cow;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use model::{Error, Index, Picker, Result};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::holds::Hold;
use crate::index::Over;
use crate::keydir::KeyHash;
use crate::{Table, Write};
use claims::Claims;
use establish::Tending;
use wide::{Cleared, Survey};

pub(crate) use check::Taken;
pub(crate) use shut::Shut;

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
    fn building(writes_wait: bool) -> Self {
        UniqueState::Building {
            writes_wait,
            problem: None,
        }
    }

    fn do_writes_wait(&self) -> bool {
        matches!(self, UniqueState::Building { writes_wait: true, .. })
    }

    /// Whether nothing comes of waiting for it.
    fn is_settled(&self) -> bool {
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
            } => write!(f, "building, which is tried again: {problem}"),
            UniqueState::Building { .. } | UniqueState::Checked => f.write_str("building"),
            UniqueState::Ready => f.write_str("ready"),
            UniqueState::Failed(shared) => write!(
                f,
                "failed, and refuses nothing: {shared}. Change or delete rows until none share a value: then it comes into force"
            ),
            UniqueState::Shared(shared) => write!(
                f,
                "failed, but lets no more rows share a value: {shared}. Change or delete rows until none do: then it is ready"
            ),
        }
    }
}

/// That no two rows have the same in an index.
pub(crate) struct Rule {
    index: Index,
    /// The index that finds them, which may serve others, too.
    over: Over,
    /// As errors name it.
    name: Arc<str>,
    picker: Picker,
    claims: Mutex<Claims>,
    state: watch::Sender<UniqueState>,
    tending: Mutex<Tending>,
    survey: Survey,
}

impl Rule {
    fn new(index: &Index, state: UniqueState) -> Arc<Self> {
        Arc::new(Rule {
            over: Over::fields(index),
            name: index.clone().plain().to_string().into(),
            picker: index.picker(),
            index: index.clone(),
            claims: Mutex::default(),
            state: watch::Sender::new(state),
            tending: Mutex::default(),
            survey: Survey::new(),
        })
    }

    /// What a row keeps from others: nothing if it is none. `None`: too many values to keep.
    fn values(&self, value: &[u8]) -> Option<Vec<Vec<u8>>> {
        match self.picker.pick(value) {
            Ok(found) => self.index.values(&found),
            Err(_) => Some(Vec::new()),
        }
    }

    /// Whether a row has too many values to keep them.
    fn has_too_many(&self, value: &[u8]) -> bool {
        // Each element of a list stands beside each of another one.
        let has_lists = || value.iter().filter(|byte| **byte == b'[').nth(1).is_some();
        let may_have = value.len() >= SURELY_FEW || self.index.fields().len() > 1 && has_lists();
        may_have && self.values(value).is_none()
    }

    fn is_checked(&self) -> bool {
        matches!(*self.state.borrow(), UniqueState::Checked | UniqueState::Ready)
    }

    fn too_many(&self, key: &[u8]) -> Error {
        Error::invalid(format!(
            "row '{}' has too many values for the unique index {}",
            crate::topic::text(key),
            self.name
        ))
    }
}

type Rules = Arc<Vec<Arc<Rule>>>;

/// The rules of a table, which change only under its gate.
pub(crate) struct Uniques(ArcSwap<Vec<Arc<Rule>>>);

/// What rows that are to be written keep from others, by these rules.
#[derive(Clone)]
pub(crate) struct Encoded {
    rules: Rules,
    rows: Vec<Wanted>,
    /// What the other partitions have said of their values.
    pub(crate) cleared: Option<Arc<Cleared>>,
}

/// A row that is to be written.
#[derive(Clone)]
struct Wanted {
    /// For each rule the values that it keeps.
    values: Vec<Vec<Vec<u8>>>,
}

impl Uniques {
    /// The rules of these indexes, for a table that is being opened: writes wait until they are in force.
    pub(crate) fn opening(indexes: &[Index]) -> Self {
        let unique = indexes.iter().filter(|index| index.is_unique());
        let rules = unique.map(|index| Rule::new(index, UniqueState::building(true)));
        Uniques(ArcSwap::from_pointee(rules.collect()))
    }

    /// What rows with these values keep from others. It needs no lock, but may be asked again under the gate.
    pub(crate) fn encode<'v>(&self, values: impl Iterator<Item = Option<&'v Bytes>>) -> Encoded {
        let rules = self.0.load_full();
        let of_row = |value: Option<&Bytes>| Wanted {
            values: match value {
                Some(value) => rules
                    .iter()
                    .map(|rule| rule.values(value).unwrap_or_default())
                    .collect(),
                None => Vec::new(),
            },
        };
        Encoded {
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
        encoded: &'e Encoded,
        values: impl Iterator<Item = Option<&'v Bytes>>,
    ) -> Cow<'e, Encoded> {
        match Arc::ptr_eq(&self.0.load(), &encoded.rules) {
            true => Cow::Borrowed(encoded),
            false => Cow::Owned(self.encode(values)),
        }
    }

    /// A record of this row is about to be written at this offset. Only under the gate.
    pub(crate) fn enter(&self, encoded: &Encoded, row: usize, hash: KeyHash, key: &Bytes, offset: i64) {
        let Some(wanted) = encoded.rows.get(row) else { return };
        for (rule, values) in encoded.rules.iter().zip(&wanted.values) {
            let mut claims = rule.claims.lock();
            for value in values {
                claims.enter(value, hash, key, offset);
            }
        }
    }

    /// Rows are about to have these values: nobody else may take one. Only under the gate.
    pub(crate) fn hold(&self, encoded: &Encoded, hold: &Arc<Hold>) {
        for row in &encoded.rows {
            for (rule, values) in encoded.rules.iter().zip(&row.values) {
                let mut claims = rule.claims.lock();
                values.iter().for_each(|value| claims.hold(value, hold));
            }
        }
    }

    /// The rows of a commit are there, or do not come.
    pub(crate) fn release(&self, hold: &Arc<Hold>) {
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
            rule.tending.lock().begin_anew();
            rule.survey.begin_anew();
            rule.state.send_replace(UniqueState::building(true));
        }
    }

    /// Why no row can be written yet.
    pub(crate) fn not_checked(&self) -> Option<String> {
        let rules = self.0.load();
        let opening = rules.iter().find(|rule| rule.state.borrow().do_writes_wait());
        opening.map(|rule| format!("the unique index {} is being built: try again soon", rule.name))
    }
}

impl Table {
    /// Whether there is a unique index.
    pub(crate) fn has_unique(&self) -> bool {
        !self.uniques.0.load().is_empty()
    }

    /// How its unique indexes stand, each with its fields.
    pub fn unique_states(&self) -> Vec<(Arc<str>, UniqueState)> {
        let rules = self.uniques.0.load();
        rules
            .iter()
            .map(|rule| (rule.name.clone(), self.state_of(rule)))
            .collect()
    }

    /// Waits until writes can be checked, and refuses rows that no rule can be asked about.
    pub(crate) async fn can_check(&self, writes: &[Write]) -> Result<()> {
        self.in_office().await?;
        if writes.iter().all(|write| write.value.is_none()) {
            return Ok(());
        }
        self.check_values(writes).await?;
        let rules = self.uniques.0.load_full();
        for rule in rules.iter() {
            self.wait_as_leader(rule, |state| !state.do_writes_wait() || state.is_settled())
                .await?;
            let state = rule.state.borrow().clone();
            if state.do_writes_wait() {
                return Err(Error::Unavailable(format!("the unique index {}: {state}", rule.name)));
            }
            let has_too_many = |write: &&Write| write.value.as_ref().is_some_and(|value| rule.has_too_many(value));
            if let Some(write) = writes.iter().find(has_too_many) {
                return Err(rule.too_many(&write.key));
            }
        }
        Ok(())
    }
}
