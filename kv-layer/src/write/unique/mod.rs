//! Enforces unique constraints, under the table's gate and in memory only.
//!
//! [`build`] brings a constraint into force, and [`partitioned`] extends it to a table of several partitions.

mod build;
mod partitioned;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use consensus::{Append, AppendError};
use model::{Error, Result};
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchError, ProducedBatch, Record};

use crate::store::{Blocked, Constraint, KeyHash, Lock, OnlyIf, UniqueKeys, Violation, Write, key_text};
use crate::table::Table;

/// A row that has a value.
pub(super) struct Holder {
    pub(super) hash: KeyHash,
    pub(crate) offset: i64,
    /// Where it is at hand.
    key: Option<Bytes>,
}

impl Table {
    /// Whether these rows may be written, all at once. Answers the deletions that have to come before them: of rows that have
    /// ended and still stand there with such a value.
    pub(crate) fn claim(
        &self,
        encoded: &UniqueKeys,
        rows: impl Iterator<Item = (usize, KeyHash)>,
        ends_now: i64,
    ) -> Result<Vec<Write>, Violation> {
        if !encoded.rules.iter().any(|rule| rule.is_checked()) {
            return Ok(Vec::new());
        }
        // The last record of a key is what becomes of it.
        let rows: HashMap<_, _> = rows.map(|(row, hash)| (hash, row)).collect();
        let mut in_order: Vec<_> = rows.iter().map(|(hash, row)| (*row, *hash)).collect();
        in_order.sort_unstable();
        let mut ended = BTreeMap::new();
        for (place, rule) in encoded.rules.iter().enumerate().filter(|(_, rule)| rule.is_checked()) {
            let mut wanted = HashSet::new();
            for (row, _) in &in_order {
                for value in encoded.rows[*row].get(place).into_iter().flatten() {
                    let taken = || Violation {
                        row: *row,
                        index: rule.name.clone(),
                    };
                    if !wanted.insert(value) || encoded.is_taken_elsewhere(rule, value) {
                        return Err(taken());
                    }
                    let others = self.holders(rule, value).into_iter();
                    for holder in others.filter(|holder| !rows.contains_key(&holder.hash)) {
                        let deletion = self.deletion_of(&holder, ends_now).ok_or_else(taken)?;
                        ended.insert(holder.offset, deletion);
                    }
                }
            }
        }
        Ok(ended.into_values().collect())
    }

    /// A commit over several partitions that is about to give one of these values to a row, or may take it away from one: it comes
    /// first. Only under the gate.
    pub(crate) fn holds_value(&self, encoded: &UniqueKeys) -> Option<Arc<Lock>> {
        if !self.holds.are_there() || is_planted(Bug::HeldValueTaken) {
            return None;
        }
        let rules = encoded.rules.iter().enumerate().filter(|(_, rule)| rule.is_checked());
        rules.into_iter().find_map(|(place, rule)| {
            let values = encoded.rows.iter().filter_map(|row| row.get(place)).flatten();
            values.into_iter().find_map(|value| {
                let coming = rule.claims.lock().held(value).cloned();
                let holders = || self.holders(rule, value).into_iter().map(|holder| holder.hash);
                coming.or_else(|| self.holds.of_any(holders()))
            })
        })
    }

    /// The rows that have a value now, with all that is appended.
    pub(super) fn holders(&self, rule: &Constraint, value: &[u8]) -> Vec<Holder> {
        let mut holders = Vec::new();
        if !is_planted(Bug::UniqueWithoutWindow) {
            let claims = rule.claims.lock();
            holders.extend(claims.of(value).iter().map(|claim| Holder {
                hash: claim.hash,
                offset: claim.offset,
                key: Some(claim.key.clone()),
            }));
        }
        let entries = self.entries_of(&rule.over, value).into_iter();
        holders.extend(entries.map(|(hash, offset)| Holder {
            hash,
            offset,
            key: None,
        }));
        let is_newest = |holder: &Holder| {
            self.newest_record(holder.hash)
                .is_some_and(|(at, _)| at == holder.offset)
        };
        holders.retain(is_newest);
        holders
    }

    /// The deletion of a row that has ended; `None` if it has not.
    pub(super) fn deletion_of(&self, holder: &Holder, ends_now: i64) -> Option<Write> {
        let (_, ends_ms) = self.newest_record(holder.hash)?;
        ends_ms.filter(|ends_ms| *ends_ms <= ends_now)?;
        let key = match &holder.key {
            Some(key) => key.clone(),
            // Where the disk refuses it the row stays for now, and its value with it.
            None => self.stored(holder.hash).ok()??.key,
        };
        Some(Write::new(key, None, OnlyIf::Ended(holder.offset)))
    }

    /// Looks at a producer's batch before it is appended. Only under the gate.
    ///
    /// Answers the batch in the log that it repeats, if it does: that was checked when it came, and others have moved on since.
    pub(crate) fn admit(
        &self,
        batch: &ProducedBatch,
        records: Result<&[Record], &BatchError>,
        encoded: &UniqueKeys,
        now_ms: i64,
    ) -> Result<Option<Append>, AppendError> {
        if encoded.rules.is_empty() {
            return Ok(None);
        }
        if let Some(repeat) = self.partition.repeat_of(batch, now_ms)?
            && !is_planted(Bug::RepeatCheckedAgain)
        {
            return Ok(Some(repeat));
        }
        if let Some(reason) = self.uniques.not_checked() {
            return Err(AppendError::NotChecked(reason));
        }
        let records = records.map_err(|error| AppendError::Record {
            record: 0,
            reason: error.to_string(),
            rests_on: None,
        })?;
        let refused = |record: usize, reason: String| AppendError::Record {
            record: record as i32,
            reason,
            rests_on: self.unsettled(),
        };
        for (place, record) in records.iter().enumerate() {
            let (Some(key), Some(value)) = (&record.key, &record.value) else {
                continue;
            };
            if let Some(rule) = encoded.rules.iter().find(|rule| rule.has_too_many(value)) {
                return Err(refused(place, rule.too_many(key).to_string()));
            }
        }
        if let Some(hold) = self.holds_value(encoded) {
            return Err(hold.keeps_out());
        }
        let hash = |(place, record): (usize, &Record)| Some((place, self.keydir.hash(record.key.as_ref()?)));
        if !self.is_cleared(encoded, records.iter().map(|record| record.key.as_ref())) {
            return Err(self.begin_clearing(batch, records));
        }
        let ended = self.claim(encoded, records.iter().enumerate().filter_map(hash), self.now_ms());
        let ended = ended.map_err(|Violation { row, index }| {
            let key = records[row].key.as_deref().unwrap_or_default();
            let reason = format!(
                "row '{}' violates unique index {index} of table {}: another row has the same value",
                key_text(key),
                self.partition.topic
            );
            refused(row, reason)
        })?;
        if !ended.is_empty() {
            self.delete_ended(ended).map_err(|put| match put {
                Blocked::Retry | Blocked::Revalidate | Blocked::InTransaction => AppendError::NotReady,
                Blocked::Lock(hold) => hold.keeps_out(),
                Blocked::Failed(error) | Blocked::Conflict(error) => AppendError::NotChecked(error.to_string()),
            })?;
        }
        Ok(None)
    }

    /// Waits until writes can be checked, and refuses rows that no rule can be asked about.
    pub(crate) async fn can_check(&self, writes: &[Write]) -> Result<()> {
        self.await_leadership().await?;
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
                // A decoding error names another row, and the writer may lack Read.
                let state = match self.layout.by_schema {
                    true => "building; see `weir kv stats`".to_owned(),
                    false => state.to_string(),
                };
                return Err(Error::Unavailable(format!("unique index {}: {state}", rule.name)));
            }
            let has_too_many = |write: &&Write| write.value.as_ref().is_some_and(|value| rule.has_too_many(value));
            if let Some(write) = writes.iter().find(has_too_many) {
                return Err(rule.too_many(&write.key));
            }
        }
        Ok(())
    }
}
