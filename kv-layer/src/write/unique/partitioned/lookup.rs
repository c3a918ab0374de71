//! Tells another partition whether rows or writers here have the values that it wants.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use consensus::BatchEnd;
use model::Result;

use crate::planted::PlantedBug;
use crate::store::{Blocked, Constraint, Intent, KeyHash, Lock, UniqueState, ValuePosition, ValueQuery, ValueStatus};
use crate::table::Table;

/// The result of a lookup under the gate.
enum LookupResult {
    /// Rows have these values, in this office and with all up to there.
    Taken(Vec<ValuePosition>, i64, BatchEnd),
    Wanted(Arc<Intent>),
}

impl Table {
    /// Which of these values its rows have, or who wants one: then also what is over when he is done.
    pub(crate) async fn look_for(&self, sought: &ValueQuery) -> Result<(ValueStatus, Option<Arc<Lock>>)> {
        let (taken, write_epoch, end) = loop {
            match self.look_now(sought) {
                Ok(LookupResult::Taken(taken, write_epoch, end)) => break (taken, write_epoch, end),
                Ok(LookupResult::Wanted(intent)) => {
                    return Ok((ValueStatus::Wanted(Some(intent.rank)), Some(intent.hold.clone())));
                }
                Err(Blocked::Lock(hold)) => return Ok((ValueStatus::Wanted(None), Some(hold))),
                Err(put) => self.wait_out(put).await.map_err(|error| self.cannot_tell(&error))?,
            }
        };
        if !PlantedBug::FreedTooEarly.is_planted() {
            let lost = |_| self.cannot_tell(&self.out_of_service());
            if self.reader.high_watermark().offset < end.offset {
                self.wait_for(end).await.map_err(lost)?;
            }
            self.synced_to(end.offset).await.map_err(lost)?;
            self.confirm_leadership(write_epoch).await.map_err(lost)?;
        }
        Ok((ValueStatus::Taken(taken), None))
    }

    /// Waits until it has the indexes of these values, or cannot get them.
    pub(crate) async fn built_for(&self, sought: &ValueQuery) {
        for (name, _) in &sought.0 {
            if let Some(rule) = self.rule_named(name) {
                // The lookup that follows reports a lost leadership.
                _ = self.wait_as_leader(&rule, UniqueState::is_settled).await;
            }
        }
    }

    /// Builds a new index in the other partitions here, too: once this one checks its writes, they wait for those.
    pub(crate) async fn build_beside(&self, rule: &Constraint) {
        for table in self.open_siblings() {
            // Each says itself what keeps it from that.
            _ = table.build_index(&rule.over).await;
        }
    }

    fn look_now(&self, sought: &ValueQuery) -> Result<LookupResult, Blocked> {
        let _gate = self.gate.lock();
        self.lead_for_checks()?;
        let rules = self.rules_of(sought)?;
        if let Some(intent) = self.wanted(&rules, sought)? {
            return Ok(LookupResult::Wanted(intent));
        }
        let taken = self.taken(&rules, sought, &HashSet::new())?;
        Ok(LookupResult::Taken(taken, self.write_epoch(), self.partition.end()))
    }

    /// The rules that are named, if it can answer by them. Only under the gate.
    pub(crate) fn rules_of(&self, sought: &ValueQuery) -> Result<Vec<Arc<Constraint>>, Blocked> {
        if !self.serves() || !self.is_open() {
            return Err(Blocked::Failed(
                self.not_yet(format!("{} is temporarily unavailable", self.partition)),
            ));
        }
        let rule = |(name, _): &(String, _)| {
            let rule = self.rule_named(name).filter(|rule| rule.is_checked());
            rule.ok_or_else(|| self.being_built(name))
        };
        let rules = sought.0.iter().map(rule).collect::<Result<_, _>>()?;
        self.check_no_transaction().map(|()| rules)
    }

    /// The first writer who wants one of the values; [`Blocked::Lock`] if a transaction does. Only under the gate.
    pub(crate) fn wanted(
        &self,
        rules: &[Arc<Constraint>],
        sought: &ValueQuery,
    ) -> Result<Option<Arc<Intent>>, Blocked> {
        let mut first = None;
        for (rule, (_, values)) in rules.iter().zip(&sought.0) {
            for value in values {
                if let Some(hold) = self.transaction_on(rule, value) {
                    return Err(Blocked::Lock(hold));
                }
                let claims = rule.claims.lock();
                let intents = first.iter().chain(claims.intents.of(value));
                first = intents.min_by_key(|intent: &&Arc<Intent>| intent.rank).cloned();
            }
        }
        Ok(first.filter(|_| !PlantedBug::IntentUnseen.is_planted()))
    }

    /// A transaction that is about to give a value to a row of any partition, or may take it from one here. Only under the gate.
    pub(super) fn transaction_on(&self, rule: &Constraint, value: &[u8]) -> Option<Arc<Lock>> {
        let coming = rule.claims.lock().held(value).cloned();
        coming.or_else(|| {
            let holders = self.holds.are_there().then(|| self.holders(rule, value))?;
            holders
                .iter()
                .find_map(|it| self.holds.of_any(std::iter::once(it.hash)))
        })
    }

    /// The values that rows have, but for those that are `leaving`. Rows with one that have ended are deleted. Only under the gate.
    pub(crate) fn taken(
        &self,
        rules: &[Arc<Constraint>],
        sought: &ValueQuery,
        leaving: &HashSet<KeyHash>,
    ) -> Result<Vec<ValuePosition>, Blocked> {
        let (mut taken, mut ended, ends_now) = (Vec::new(), BTreeMap::new(), self.now_ms());
        for (index, (rule, (_, values))) in rules.iter().zip(&sought.0).enumerate() {
            for (place, value) in values.iter().enumerate() {
                let holders = self.holders(rule, value);
                for holder in holders.iter().filter(|holder| !leaving.contains(&holder.hash)) {
                    match self.deletion_of(holder, ends_now) {
                        Some(deletion) => _ = ended.insert(holder.offset, deletion),
                        None => taken.push((index, place)),
                    }
                }
            }
        }
        if !ended.is_empty() {
            self.delete_ended(ended.into_values().collect())?;
        }
        Ok(taken)
    }

    pub(crate) fn rule_named(&self, name: &str) -> Option<Arc<Constraint>> {
        self.uniques.0.load().iter().find(|rule| *rule.name == *name).cloned()
    }

    pub(crate) fn being_built(&self, name: &str) -> Blocked {
        let reason = format!(
            "unique index {name} of {} is being built: retry shortly",
            self.partition
        );
        Blocked::Failed(self.not_yet(reason))
    }

    fn cannot_tell(&self, why: &model::Error) -> model::Error {
        self.not_yet(format!(
            "nothing was written, because {} cannot check unique values: {why}",
            self.partition
        ))
    }
}
