//! What a partition says of values that rows of others are to have.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use consensus::BatchEnd;
use model::Result;

use super::intent::Intent;
use super::{At, Seen, Sought};
use crate::Table;
use crate::commit::Put;
use crate::holds::Hold;
use crate::keydir::KeyHash;
use crate::spread::planted::Mistake;
use crate::unique::{Rule, UniqueState};

/// What is seen under the gate.
enum Look {
    /// Rows have these values, in this office and with all up to there.
    Taken(Vec<At>, i64, BatchEnd),
    Wanted(Arc<Intent>),
}

impl Table {
    /// Which of these values its rows have, or who wants one: then also what is over when he is done.
    pub(crate) async fn look_for(&self, sought: &Sought) -> Result<(Seen, Option<Arc<Hold>>)> {
        let (taken, office, end) = loop {
            match self.look_now(sought) {
                Ok(Look::Taken(taken, office, end)) => break (taken, office, end),
                Ok(Look::Wanted(intent)) => return Ok((Seen::Wanted(Some(intent.rank)), Some(intent.hold.clone()))),
                Err(Put::Behind(hold)) => return Ok((Seen::Wanted(None), Some(hold))),
                Err(put) => self.wait_out(put).await.map_err(|error| self.cannot_tell(&error))?,
            }
        };
        if !Mistake::FreedTooEarly.is_planted() {
            let lost = |_| self.cannot_tell(&self.out_of_service());
            if self.reader.high_watermark().offset < end.offset {
                self.wait_for(end).await.map_err(lost)?;
            }
            self.synced_to(end.offset).await.map_err(lost)?;
            self.still_in(office).await.map_err(lost)?;
        }
        Ok((Seen::Taken(taken), None))
    }

    /// Waits until all below an offset is synced, even with `write.caching`; an error if it does not lead that long.
    pub(crate) async fn synced_to(&self, end: i64) -> Result<()> {
        while !self.partition.is_synced_to(end) {
            let flushed = self.partition.next_flush();
            if self.partition.leader_epoch().is_none() || !self.serves() {
                return Err(self.out_of_service());
            }
            if !self.partition.is_synced_to(end) {
                self.partition.sync_soon();
                _ = flushed.await;
            }
        }
        Ok(())
    }

    /// Waits until it has the indexes of these values, or cannot get them.
    pub(super) async fn built_for(&self, sought: &Sought) {
        for (name, _) in &sought.0 {
            if let Some(rule) = self.rule_named(name) {
                // The lookup that follows reports a lost leadership.
                _ = self.wait_as_leader(&rule, UniqueState::is_settled).await;
            }
        }
    }

    /// Builds a new index in the other partitions here, too: once this one checks its writes, they wait for those.
    pub(in crate::unique) async fn build_beside(&self, rule: &Rule) {
        for table in self.open_siblings() {
            // Each says itself what keeps it from that.
            _ = table.build_index(&rule.over).await;
        }
    }

    fn look_now(&self, sought: &Sought) -> Result<Look, Put> {
        let _gate = self.gate.lock();
        self.take_office_to_check()?;
        let rules = self.rules_of(sought)?;
        if let Some(intent) = self.wanted(&rules, sought)? {
            return Ok(Look::Wanted(intent));
        }
        let taken = self.taken(&rules, sought, &HashSet::new())?;
        Ok(Look::Taken(taken, self.office(), self.partition.end()))
    }

    /// The rules that are named, if it can answer by them. Only under the gate.
    pub(super) fn rules_of(&self, sought: &Sought) -> Result<Vec<Arc<Rule>>, Put> {
        if !self.serves() || !self.is_open() {
            return Err(Put::Aside(
                self.not_yet(format!("{} does not serve for now", self.partition)),
            ));
        }
        let rule = |(name, _): &(String, _)| {
            let rule = self.rule_named(name).filter(|rule| rule.is_checked());
            rule.ok_or_else(|| self.being_built(name))
        };
        let rules = sought.0.iter().map(rule).collect::<Result<_, _>>()?;
        self.check_no_transaction().map(|()| rules)
    }

    /// The first writer who wants one of the values; [`Put::Behind`] if a transaction does. Only under the gate.
    pub(super) fn wanted(&self, rules: &[Arc<Rule>], sought: &Sought) -> Result<Option<Arc<Intent>>, Put> {
        let mut first = None;
        for (rule, (_, values)) in rules.iter().zip(&sought.0) {
            for value in values {
                if let Some(hold) = self.transaction_on(rule, value) {
                    return Err(Put::Behind(hold));
                }
                let claims = rule.claims.lock();
                let intents = first.iter().chain(claims.intents.of(value));
                first = intents.min_by_key(|intent: &&Arc<Intent>| intent.rank).cloned();
            }
        }
        Ok(first.filter(|_| !Mistake::IntentUnseen.is_planted()))
    }

    /// A transaction that is about to give a value to a row of any partition, or may take it from one here. Only under the gate.
    pub(super) fn transaction_on(&self, rule: &Rule, value: &[u8]) -> Option<Arc<Hold>> {
        let coming = rule.claims.lock().held(value).cloned();
        coming.or_else(|| {
            let holders = self.holds.are_there().then(|| self.holders(rule, value))?;
            holders
                .iter()
                .find_map(|it| self.holds.of_any(std::iter::once(it.hash)))
        })
    }

    /// The values that rows have, but for those that are `leaving`. Rows with one that have ended are deleted. Only under the gate.
    pub(super) fn taken(
        &self,
        rules: &[Arc<Rule>],
        sought: &Sought,
        leaving: &HashSet<KeyHash>,
    ) -> Result<Vec<At>, Put> {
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

    pub(super) fn rule_named(&self, name: &str) -> Option<Arc<Rule>> {
        self.uniques.0.load().iter().find(|rule| *rule.name == *name).cloned()
    }

    pub(super) fn being_built(&self, name: &str) -> Put {
        let reason = format!(
            "the unique index {name} of {} is being built: try again soon",
            self.partition
        );
        Put::Aside(self.not_yet(reason))
    }

    fn cannot_tell(&self, why: &model::Error) -> model::Error {
        self.not_yet(format!(
            "nothing was written, for {} cannot say which unique values its rows have: {why}",
            self.partition
        ))
    }
}
