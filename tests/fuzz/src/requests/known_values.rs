//! Values collected from the node's responses, by field meaning, for use in later requests.

use std::collections::{BTreeMap, VecDeque};

use crate::schema::{Field, Kind, Value};

/// The number of recent values kept per field meaning.
const MAX_VALUES: usize = 12;
/// Longer strings and byte arrays are not kept.
const MAX_VALUE_LEN: usize = 256;

#[derive(Debug, Default)]
pub(super) struct KnownValues {
    values: BTreeMap<String, VecDeque<Value>>,
    /// The next sequence number, by producer id and epoch.
    sequences: BTreeMap<(i64, i16), i32>,
    /// Group members, most recently joined first.
    members: VecDeque<Membership>,
    /// The next epoch of each fetch session.
    sessions: BTreeMap<i64, i64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Membership {
    pub(super) group: String,
    pub(super) member: String,
    pub(super) generation: i64,
}

impl KnownValues {
    /// Remembers a value from a response.
    pub(super) fn learn(&mut self, field: &Field, value: Value) {
        let is_useful = match &value {
            Value::Number(number) => *number > 0 && field.kind != Kind::Bool && field.meaning != "errorcode",
            Value::Uuid(id) => !id.is_nil(),
            Value::Text(text) => !text.is_empty() && text.len() <= MAX_VALUE_LEN,
            Value::Bytes(bytes) => !bytes.is_empty() && bytes.len() <= MAX_VALUE_LEN,
        };
        if !is_useful {
            return;
        }
        let known = match self.values.get_mut(&field.meaning) {
            Some(known) => known,
            None => self.values.entry(field.meaning.clone()).or_default(),
        };
        if known.contains(&value) {
            return;
        }
        known.push_back(value);
        if known.len() > MAX_VALUES {
            known.pop_front();
        }
    }

    /// The known values of fields with this meaning.
    pub(super) fn get(&self, meaning: &str) -> Option<&VecDeque<Value>> {
        self.values.get(meaning).filter(|known| !known.is_empty())
    }

    pub(super) fn add_member(&mut self, membership: Membership) {
        self.members.retain(|known| known.member != membership.member);
        self.members.push_front(membership);
        self.members.truncate(MAX_VALUES);
    }

    /// Index 0 is the newest member.
    pub(super) fn member(&self, index: usize) -> Option<&Membership> {
        self.members.get(index)
    }

    pub(super) fn add_session(&mut self, id: i64) {
        if self.sessions.len() == MAX_VALUES && !self.sessions.contains_key(&id) {
            self.sessions.pop_first();
        }
        self.sessions.entry(id).or_insert(1);
    }

    /// Returns a fetch session's id and next epoch, and increments the epoch.
    pub(super) fn next_session_epoch(&mut self, index: usize) -> Option<(i64, i64)> {
        let index = index.checked_rem(self.sessions.len())?;
        let (id, epoch) = self.sessions.iter_mut().nth(index)?;
        let next = *epoch;
        *epoch += 1;
        Some((*id, next))
    }

    /// Returns a producer's next sequence number, and advances it by `count`.
    pub(super) fn sequence(&mut self, producer: (i64, i16), count: i32) -> i32 {
        let next = self.sequences.entry(producer).or_default();
        let first = *next;
        *next = next.wrapping_add(count).max(0);
        first
    }
}
