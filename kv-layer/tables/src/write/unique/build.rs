//! Activates a unique constraint.
//!
//! Order: the index is built, writes are checked, and only then are the existing rows scanned for duplicates. In the opposite order a
//! duplicate could be written in between.

use std::sync::Arc;

use model::columns::Columns;
use model::{Error, Index, Result, encode};

use crate::runtime::yield_now;
use crate::store::{Constraint, UniqueState, key_text};
use crate::table::{Table, catch_all_range, value_range};

/// The maximum number of duplicates in an error message.
pub(super) const MAX_REPORTED_DUPLICATES: usize = 5;
/// The delay before a build is retried after an error.
pub(super) const RETRY_MS: u64 = 5_000;
/// The delay before a retry that must scan all rows.
pub(super) const RESCAN_MS: u64 = 60_000;

/// Duplicate values, and descriptions of the rows that have them.
#[derive(Default)]
pub(super) struct Duplicates {
    pub(crate) values: Vec<Vec<u8>>,
    pub(super) messages: Vec<String>,
}

impl Duplicates {
    pub(super) fn add(&mut self, value: Vec<u8>, key: &str, other_key: &str, fields: impl std::fmt::Display) {
        let message = format!("rows '{key}' and '{other_key}' have the same {fields}");
        self.messages.push(message);
        self.values.push(value);
    }
}

impl Table {
    /// Sets the table's unique constraints from these indexes. [`Table::maintain_unique_indexes`] activates them.
    pub(crate) fn set_unique_constraints(&self, indexes: &[Index]) {
        let _gate = self.gate.lock();
        let known = self.uniques.0.load_full();
        let constraint = |index: &Index| {
            let known = known.iter().find(|constraint| constraint.index == *index).cloned();
            known.unwrap_or_else(|| Constraint::new(index, UniqueState::building(false)))
        };
        let constraints: Vec<_> = indexes
            .iter()
            .filter(|index| index.is_unique())
            .map(constraint)
            .collect();
        let is_same =
            constraints.len() == known.len() && constraints.iter().zip(&*known).all(|(new, old)| Arc::ptr_eq(new, old));
        if is_same {
            return;
        }
        for dropped in known
            .iter()
            .filter(|old| !constraints.iter().any(|new| Arc::ptr_eq(new, old)))
        {
            // Wake the waiters of the dropped constraint.
            for state in [&dropped.state, &dropped.scan.state] {
                state.send_replace(UniqueState::Dropped);
            }
        }
        self.uniques.0.store(Arc::new(constraints));
    }

    /// Whether [`Table::maintain_unique_indexes`] has work to do. Marks retriable failed constraints as building.
    pub(crate) fn needs_unique_index_maintenance(&self) -> bool {
        let mut is_needed = false;
        for constraint in self
            .uniques
            .0
            .load()
            .iter()
            .filter(|constraint| self.is_build_due(constraint))
        {
            is_needed = true;
            if matches!(*constraint.state.borrow(), UniqueState::Failed(_)) {
                constraint.state.send_replace(UniqueState::Checked);
            }
        }
        is_needed
    }

    /// Waits for a constraint's state. Fails if the table stops leading or serving, because then nothing advances it.
    pub(super) async fn await_constraint_state(
        &self,
        constraint: &Constraint,
        is_reached: impl Fn(&UniqueState) -> bool,
    ) -> Result<()> {
        let mut states = constraint.state.subscribe();
        let state = states
            .wait_for(|state| is_reached(state) || self.is_follower() || !self.serves())
            .await;
        match state.is_ok_and(|state| is_reached(&state)) {
            true => Ok(()),
            false => Err(self.not_leader()),
        }
    }

    /// Makes [`Table::await_constraint_state`] notice a lost leadership. Call it periodically.
    pub(crate) fn wake_waiters_if_follower(&self) {
        if self.is_follower() {
            self.uniques.wake_waiters();
        }
    }

    fn is_follower(&self) -> bool {
        self.is_replicated() && self.partition.leader_epoch().is_none()
    }

    fn is_build_due(&self, constraint: &Constraint) -> bool {
        let build = constraint.build.lock();
        if !self.is_ready_leader() || build.is_busy || self.node.clock().monotonic_ms() < build.not_before {
            return false;
        }
        match *constraint.state.borrow() {
            UniqueState::Ready | UniqueState::Dropped => false,
            UniqueState::Failed(_) => !build
                .duplicates
                .iter()
                .any(|value| self.is_duplicate(constraint, value)),
            _ => true,
        }
    }

    /// Activates the unique constraints that are pending or can be retried.
    pub(crate) async fn maintain_unique_indexes(self: &Arc<Self>) {
        for constraint in self.uniques.0.load_full().iter() {
            if !self.is_build_due(constraint) || std::mem::replace(&mut constraint.build.lock().is_busy, true) {
                continue;
            }
            let done = self.activate_constraint(constraint).await;
            let mut build = constraint.build.lock();
            build.is_busy = false;
            match done {
                Ok(duplicates) => {
                    if duplicates.is_empty() {
                        // If the build failed without duplicates, only a full scan can tell whether the cause is fixed.
                        build.not_before = self.node.clock().monotonic_ms() + RESCAN_MS;
                    }
                    build.duplicates = duplicates;
                }
                // The leadership was lost. If it has been regained, the build restarts immediately.
                Err(Error::Elsewhere(_)) => {}
                Err(error) => {
                    build.not_before = self.node.clock().monotonic_ms() + RETRY_MS;
                    tracing::warn!(partition = %self.partition, index = %constraint.name, %error, "cannot build a unique index; will retry");
                    let writes_wait = constraint.state.borrow().blocks_writes();
                    let problem = Some(error.to_string().into());
                    constraint
                        .state
                        .send_replace(UniqueState::Building { writes_wait, problem });
                }
            }
        }
    }

    /// Waits until these unique indexes are ready or have failed, or the leadership is lost.
    pub(crate) async fn await_unique_indexes(&self, indexes: &[Index]) {
        for constraint in self.uniques.0.load_full().iter() {
            if indexes.contains(&constraint.index.typed(&Columns::default()))
                && self
                    .await_constraint_state(constraint, UniqueState::is_finished)
                    .await
                    .is_ok()
            {
                self.await_duplicate_scan(constraint).await;
            }
        }
    }

    /// Builds the index and starts enforcing the constraint. Returns the duplicate values found.
    async fn activate_constraint(self: &Arc<Self>, constraint: &Constraint) -> Result<Vec<Vec<u8>>> {
        let write_epoch = self.write_epoch();
        self.build_index(&constraint.kind).await?;
        if !constraint.state.borrow().blocks_writes() {
            self.build_index_in_siblings(constraint).await;
        }
        // Records from before the constraint have no claims, so they must be in the index.
        self.index_all_appended().await?;
        if !constraint.state.borrow().blocks_writes() {
            let _gate = self.gate.lock();
            constraint.state.send_replace(UniqueState::Checked);
        }
        self.index_all_appended().await?;
        let duplicates = match self.is_partitioned() {
            // The table-wide scan reports them.
            true => Duplicates::default(),
            false => self.find_duplicates(constraint).await?,
        };
        let _gate = self.gate.lock();
        if write_epoch != self.write_epoch() {
            return Err(self.leader_changed_error());
        }
        constraint.state.send_replace(match duplicates.messages.is_empty() {
            true => UniqueState::Ready,
            false => {
                self.log_duplicates(constraint);
                UniqueState::Failed(duplicates.messages.join("; ").into())
            }
        });
        Ok(duplicates.values)
    }

    /// Omits the rows, because those who read the log may lack the Read permission.
    pub(super) fn log_duplicates(&self, constraint: &Constraint) {
        tracing::warn!(topic = %self.partition.topic, index = %constraint.name, "unique index failed: rows have the same value");
    }

    /// On the leader of partition 0: waits for the build of an index, and describes its duplicates, if any.
    pub(crate) async fn duplicates_of(&self, index: &Index) -> Result<Option<String>> {
        self.await_leadership().await?;
        self.await_unique_indexes(std::slice::from_ref(index)).await;
        let (name, states) = (index.clone().plain().to_string(), self.unique_states());
        match states.into_iter().find(|(of, _)| **of == *name).map(|(_, state)| state) {
            Some(UniqueState::Ready) => Ok(None),
            Some(UniqueState::Failed(rows)) => Ok(Some(rows.to_string())),
            state => Err(self.retriable_error(format!(
                "index {index} of table {} is not enforced yet ({}): its check continues, and drops it if rows have the same value; \
                 repeat the request to wait for the result",
                self.partition.topic,
                state.unwrap_or(UniqueState::building(false))
            ))),
        }
    }

    /// Waits until all records appended so far are indexed.
    async fn index_all_appended(&self) -> Result<()> {
        if self.partition.leader_epoch().is_some() {
            // First write the rows of transactions that earlier leaders voted for.
            self.await_leadership().await?;
        }
        // Multi-partition transactions in flight were validated without this constraint.
        self.all_released().await?;
        // Open Kafka transactions were not checked against it either. They can add no more records now.
        self.await_kafka_transactions().await?;
        self.settle_all().await?;
        self.apply_committed()
    }

    fn is_duplicate(&self, constraint: &Constraint, value: &[u8]) -> bool {
        self.next_duplicate(&constraint.kind, value)
            .0
            .is_some_and(|found| found.value == value)
    }

    /// Reports the rows that have too many values to index.
    pub(super) async fn report_unindexable(&self, constraint: &Constraint, duplicates: &mut Duplicates) -> Result<()> {
        let mut rest = Some(catch_all_range());
        while rest.is_some() {
            for (hash, _) in self.read_index_entries(&constraint.kind, &mut rest, false)? {
                if let Some(row) = self.latest_row(hash)?
                    && constraint.extract_unique_values(&row.value).is_none()
                {
                    duplicates
                        .messages
                        .push(constraint.too_many_values_error(&row.key).to_string());
                }
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Finds the first duplicates, and the rows that have too many values to index.
    async fn find_duplicates(&self, constraint: &Constraint) -> Result<Duplicates> {
        debug_assert!(
            !matches!(
                *constraint.state.borrow(),
                UniqueState::Building { writes_wait: false, .. }
            ),
            "the scan for duplicates started before writes were checked"
        );
        let mut duplicates = Duplicates::default();
        self.report_unindexable(constraint, &mut duplicates).await?;
        let mut rest = Some(value_range().start);
        while let Some(from) = rest.take()
            && duplicates.messages.len() < MAX_REPORTED_DUPLICATES
        {
            let (found, next) = self.next_duplicate(&constraint.kind, &from);
            rest = next;
            if let Some(found) = found {
                let [(one, offset), (other, _)] = found.rows;
                let after = encode::beginning_with(found.value.clone()).end;
                rest = match (self.latest_row(one)?, self.stored_row(other)?) {
                    (Some(row), Some(other)) if row.offset == offset => {
                        if constraint.has_value(&row.value, &found.value) {
                            let fields = constraint.index.show(&row.value);
                            duplicates.add(found.value, &key_text(&row.key), &key_text(&other.key), fields);
                        }
                        Some(after)
                    }
                    // The rows have changed meanwhile, so check this value again.
                    _ => Some(found.value),
                };
            }
            yield_now().await;
        }
        Ok(duplicates)
    }

    /// The name and state of each unique index. One with typed fields is ready if both of its constraints are.
    pub fn unique_states(&self) -> Vec<(Arc<str>, UniqueState)> {
        let mut states: Vec<(Arc<str>, UniqueState)> = Vec::new();
        for constraint in self.uniques.0.load().iter() {
            match states.iter_mut().find(|(name, _)| *name == constraint.name) {
                Some((_, state @ UniqueState::Ready)) => *state = self.constraint_state(constraint),
                Some(_) => {}
                None => states.push((constraint.name.clone(), self.constraint_state(constraint))),
            }
        }
        states
    }
}
