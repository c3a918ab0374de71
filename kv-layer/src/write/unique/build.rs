//! Brings a unique constraint into force.
//!
//! Order: the index is built, writes are checked, and only then are the existing rows scanned for duplicates. In the opposite order a
//! duplicate could be written in between.

use std::sync::Arc;

use model::{Error, Index, Result, encode};
use storage::planted::{Bug, is_planted};

use crate::runtime::yield_now;
use crate::store::{Constraint, UniqueState, key_text};
use crate::table::{Table, catch_all_range, value_range};

const LOG_TARGET: &str = "tables::unique::establish";

/// So many values are named that rows share.
pub(super) const MAX_NAMED: usize = 5;
/// So long it is not tried again what the disk has refused, in milliseconds.
pub(super) const PAUSE_MS: u64 = 5_000;
/// The same for what takes a look at all rows.
pub(super) const LONG_PAUSE_MS: u64 = 60_000;

/// Duplicate values, and descriptions of the rows that have them.
#[derive(Default)]
pub(super) struct Duplicates {
    pub(crate) values: Vec<Vec<u8>>,
    pub(super) said: Vec<String>,
}

impl Table {
    /// Has the unique ones of these indexes from now on. [`Table::maintain_unique`] brings them into force.
    pub(crate) fn set_unique(&self, indexes: &[Index]) {
        let _gate = self.gate.lock();
        let known = self.uniques.0.load_full();
        let rule = |index: &Index| {
            let known = known.iter().find(|rule| rule.index == *index).cloned();
            known.unwrap_or_else(|| Constraint::new(index, UniqueState::building(false)))
        };
        let rules: Vec<_> = indexes.iter().filter(|index| index.is_unique()).map(rule).collect();
        let is_same = rules.len() == known.len() && rules.iter().zip(&*known).all(|(new, old)| Arc::ptr_eq(new, old));
        if is_same {
            return;
        }
        for gone in known
            .iter()
            .filter(|old| !rules.iter().any(|new| Arc::ptr_eq(new, old)))
        {
            // Nobody has to wait for it any more.
            gone.state
                .send_replace(UniqueState::Failed("the index was dropped".into()));
            gone.survey.end();
        }
        self.uniques.0.store(Arc::new(rules));
    }

    /// Whether there is something for [`Table::maintain_unique`] to do. What has failed and can be tried again is being built from here
    /// on.
    pub(crate) fn needs_maintenance(&self) -> bool {
        let mut has_to = false;
        for rule in self.uniques.0.load().iter().filter(|rule| self.is_due(rule)) {
            has_to = true;
            if matches!(*rule.state.borrow(), UniqueState::Failed(_)) {
                rule.state.send_replace(UniqueState::building(false));
            }
        }
        has_to
    }

    /// Waits for a state of a rule. Only the leader advances that state, so the wait fails once this node no longer leads.
    pub(super) async fn wait_as_leader(
        &self,
        rule: &Constraint,
        is_reached: impl Fn(&UniqueState) -> bool,
    ) -> Result<()> {
        let mut states = rule.state.subscribe();
        let state = states.wait_for(|state| is_reached(state) || self.is_follower()).await;
        match state.is_ok_and(|state| is_reached(&state)) {
            true => Ok(()),
            false => Err(self.led_elsewhere()),
        }
    }

    /// Ends those waits. To be called periodically.
    pub(crate) fn wake_waiters_if_follower(&self) {
        if self.is_follower() {
            for rule in self.uniques.0.load().iter() {
                rule.state.send_modify(|_| ());
            }
        }
    }

    fn is_follower(&self) -> bool {
        self.has_company() && self.partition.leader_epoch().is_none()
    }

    fn is_due(&self, rule: &Constraint) -> bool {
        let build = rule.build.lock();
        if !self.is_ready_leader() || build.is_busy || self.node.clock().monotonic_ms() < build.not_before {
            return false;
        }
        match *rule.state.borrow() {
            UniqueState::Ready => false,
            UniqueState::Failed(_) => !build.shared.iter().any(|value| self.is_shared(rule, value)),
            _ => true,
        }
    }

    /// Brings the unique indexes into force that are not, and can be.
    pub(crate) async fn maintain_unique(self: &Arc<Self>) {
        for rule in self.uniques.0.load_full().iter() {
            if !self.is_due(rule) || std::mem::replace(&mut rule.build.lock().is_busy, true) {
                continue;
            }
            let done = self.establish(rule).await;
            let mut build = rule.build.lock();
            build.is_busy = false;
            match done {
                Ok(shared) => {
                    if shared.is_empty() {
                        // Where it has failed all the same, only a look at all rows can tell whether that is mended.
                        build.not_before = self.node.clock().monotonic_ms() + LONG_PAUSE_MS;
                    }
                    build.shared = shared;
                }
                // The lead was lost, and may have been won again: then all begins anew at once.
                Err(Error::Elsewhere(_)) => {}
                Err(error) => {
                    build.not_before = self.node.clock().monotonic_ms() + PAUSE_MS;
                    tracing::warn!(target: LOG_TARGET, partition = %self.partition, index = %rule.name, %error, "cannot build a unique index; will retry");
                    let writes_wait = rule.state.borrow().do_writes_wait();
                    let problem = Some(error.to_string().into());
                    rule.state.send_replace(UniqueState::Building { writes_wait, problem });
                }
            }
        }
    }

    /// Waits until it is known of these unique indexes whether they come into force.
    pub(crate) async fn unique_settled(&self, indexes: &[Index]) {
        for rule in self.uniques.0.load_full().iter() {
            if indexes.contains(&rule.index) {
                // It lives as long as its rule.
                let _ = rule.state.subscribe().wait_for(UniqueState::is_settled).await;
                self.survey_settled(rule).await;
            }
        }
    }

    /// Answers the values that rows share.
    async fn establish(self: &Arc<Self>, rule: &Constraint) -> Result<Vec<Vec<u8>>> {
        let write_epoch = self.write_epoch();
        self.build_index(&rule.over).await?;
        if !rule.state.borrow().do_writes_wait() {
            self.build_beside(rule).await;
        }
        // What was appended before the rule was there has no claims: it has to be in the index.
        self.take_in_all().await?;
        let mut shared = None;
        if is_planted(Bug::SharedValuesSoughtFirst) {
            shared = Some(self.shared_values(rule).await?);
        }
        if !rule.state.borrow().do_writes_wait() {
            let _gate = self.gate.lock();
            rule.state.send_replace(UniqueState::Checked);
        }
        let shared = match shared {
            Some(shared) => shared,
            None => {
                self.take_in_all().await?;
                match self.is_wide() {
                    // Other partitions rely on this one whatever its rows share: that is for the survey.
                    true => Duplicates::default(),
                    false => self.shared_values(rule).await?,
                }
            }
        };
        let _gate = self.gate.lock();
        if write_epoch != self.write_epoch() {
            return Err(self.overruled());
        }
        rule.state.send_replace(match shared.said.is_empty() {
            true => UniqueState::Ready,
            false => {
                let said = shared.said.join("; ");
                tracing::warn!(target: LOG_TARGET, partition = %self.partition, index = %rule.name, said, "unique index failed: change or delete the rows with duplicate values");
                UniqueState::Failed(said.into())
            }
        });
        Ok(shared.values)
    }

    /// Has all in the index that is appended by now.
    async fn take_in_all(&self) -> Result<()> {
        if self.partition.leader_epoch().is_some() {
            // Rows that earlier leaders have agreed to come first.
            self.await_leadership().await?;
        }
        // Transactions over several tables have their rows checked only before there was the rule.
        self.all_released().await?;
        // Nor have Kafka's, which get no more records in since.
        self.transactions_ended().await?;
        self.settle_all().await?;
        self.apply_to(self.reader.high_watermark().offset)
    }

    fn is_shared(&self, rule: &Constraint, value: &[u8]) -> bool {
        self.next_shared(&rule.over, value)
            .0
            .is_some_and(|found| found.value == value)
    }

    /// Names the rows whose values cannot be told.
    pub(super) async fn name_untold(&self, rule: &Constraint, shared: &mut Duplicates) -> Result<()> {
        let mut rest = Some(catch_all_range());
        while rest.is_some() {
            for (hash, _) in self.look_up(&rule.over, &mut rest, false)? {
                if let Some(row) = self.latest(hash)?
                    && rule.values(&row.value).is_none()
                {
                    shared.said.push(rule.too_many(&row.key).to_string());
                }
            }
            yield_now().await;
        }
        Ok(())
    }

    /// The first values that rows share, and the rows whose values cannot be told.
    async fn shared_values(&self, rule: &Constraint) -> Result<Duplicates> {
        let mut shared = Duplicates::default();
        self.name_untold(rule, &mut shared).await?;
        let mut rest = Some(value_range().start);
        while let Some(from) = rest.take()
            && shared.said.len() < MAX_NAMED
        {
            let (found, next) = self.next_shared(&rule.over, &from);
            rest = next;
            if let Some(found) = found {
                let [(one, offset), (other, _)] = found.rows;
                let behind = encode::beginning_with(found.value.clone()).end;
                rest = match (self.latest(one)?, self.stored(other)?) {
                    (Some(row), Some(other)) if row.offset == offset => {
                        // Not, where the index has that a field is missing.
                        if rule
                            .values(&row.value)
                            .is_some_and(|values| values.contains(&found.value))
                        {
                            let (key, other, both) =
                                (key_text(&row.key), key_text(&other.key), rule.index.show(&row.value));
                            shared
                                .said
                                .push(format!("rows '{key}' and '{other}' have the same {both}"));
                            shared.values.push(found.value);
                        }
                        Some(behind)
                    }
                    // They were written meanwhile.
                    _ => Some(found.value),
                };
            }
            yield_now().await;
        }
        Ok(shared)
    }

    /// How its unique indexes stand, each with its fields.
    pub fn unique_states(&self) -> Vec<(Arc<str>, UniqueState)> {
        let rules = self.uniques.0.load();
        rules
            .iter()
            .map(|rule| (rule.name.clone(), self.state_of(rule)))
            .collect()
    }
}
