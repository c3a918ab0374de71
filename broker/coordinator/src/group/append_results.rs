//! Handles appends that commit, fail or time out.
//!
//! A commit first applies the records to the committed state, then resumes the groups, then responds to waiting
//! requests. A failure changes nothing. After a timeout the outcome is unknown: waiting requests get a retriable error,
//! and a late commit is still applied.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::appends::{AppendId, Change, Completion, TransactionalAppend, Waiter};
use super::classic::{ClassicGroup, PendingJoin, static_member, sync};
use super::group_entry::Group;
use super::group_error::{append_error, to_offset_fetch_error};
use super::runtime::Response;
use super::shard::Shard;
use super::{deletion, offset_fetch, persistence};

impl Shard {
    /// Applies the available append results, in append order.
    pub(super) fn resolve_appends(&mut self) {
        while let Some((append, result)) = self.runtime.appends.pop_done() {
            self.runtime.timers.cancel(append.timer);
            let touched = touched_groups(&append.changes);
            match result {
                Ok(base_offset) => {
                    let count = append.changes.len();
                    for (record_offset, change) in (base_offset..).zip(append.changes) {
                        match append.transaction {
                            Some(TransactionalAppend::Offsets(producer_id)) => {
                                self.apply_pending_offset(producer_id, change, record_offset)
                            }
                            _ => self.apply(change, record_offset),
                        }
                    }
                    if let Some(TransactionalAppend::End(marker)) = append.transaction {
                        self.apply_marker(marker, base_offset);
                    }
                    let end = base_offset.saturating_add(i64::try_from(count).unwrap_or(i64::MAX));
                    self.applied = self.applied.max(end);
                }
                Err(error) => {
                    self.runtime.counters.events.failed_appends.add(1);
                    // The appender has already logged a warning.
                    tracing::debug!(%error, "cannot append to the group's log");
                }
            }
            let result = result.map(|_| ());
            self.run_completion(append.completion, result.map_err(append_error));
            for waiter in append.waiters {
                self.complete_waiter(waiter, result);
            }
            for group_id in touched {
                self.drop_if_unused(&group_id);
            }
        }
    }

    /// Fails the requests that are waiting for an append that has timed out.
    pub(super) fn append_timed_out(&mut self, id: AppendId) {
        let Some(append) = self.runtime.appends.get_mut(id) else {
            return;
        };
        append.timer = None;
        let waiters = std::mem::take(&mut append.waiters);
        let completion = std::mem::replace(&mut append.completion, Completion::Nothing);
        let error = ResponseError::RequestTimedOut;
        match completion {
            // The new member id may or may not be stored. The join gets a retriable error, and the retry stores another
            // id.
            Completion::StaticMember(stored) => {
                if let Some(classic) = self.groups.get_mut(&stored.group).and_then(Group::classic_mut) {
                    static_member::store_timed_out(classic, &mut self.runtime, &stored, append_error(error));
                }
            }
            completion => self.run_completion(completion, Err(append_error(error))),
        }
        for waiter in waiters {
            self.complete_waiter(waiter, Err(error));
        }
    }

    /// Applies a committed change to the state; also used to replay the log.
    pub(super) fn apply(&mut self, change: Change, record_offset: i64) {
        match change {
            Change::Offset(key, Some(mut offset)) => {
                offset.record_offset = record_offset;
                let memory = self.runtime.config.offset_memory.clone();
                let group = self.get_or_create_group(&key.group);
                let is_new = group.offsets.put(&key.topic, key.partition, offset, &memory);
                self.runtime.counters.offsets += usize::from(is_new);
            }
            Change::Offset(key, None) => {
                if let Some(group) = self.groups.get_mut(&key.group) {
                    self.runtime.counters.offsets -= usize::from(group.offsets.remove(&key.topic, key.partition));
                    group.pending.remove(&key.topic, key.partition);
                }
            }
            Change::Metadata {
                group,
                value: Some(value),
            } => {
                let group = self.get_or_create_group(&group);
                group.stored_metadata = Some(value);
                group.update_memory_charge();
            }
            Change::Metadata { group, value: None } => self.apply_group_tombstone(&group),
            Change::Record { group, part, value } => {
                if value.is_some() || self.groups.contains_key(&group) {
                    self.get_or_create_group(&group).apply_record(part, value);
                }
            }
        }
    }

    /// Applies a group's tombstone, resetting it to a group that never had members. Offsets have their own tombstones;
    /// if one of those failed, a simple group remains, as it would after a replay.
    fn apply_group_tombstone(&mut self, group_id: &Arc<str>) {
        let Some(group) = self.groups.get_mut(group_id) else {
            return;
        };
        group.stored_metadata = None;
        let Some(classic) = group.classic_mut() else {
            return;
        };
        for PendingJoin { timer, .. } in std::mem::take(&mut classic.pending_joins).into_values() {
            self.runtime.timers.cancel(Some(timer));
        }
        *classic = ClassicGroup::new(Arc::clone(group_id), self.runtime.now.wall_ms);
        group.update_memory_charge();
    }

    fn run_completion(&mut self, completion: Completion, result: Result<(), ResponseError>) {
        match completion {
            Completion::Nothing => {}
            Completion::Assignment {
                group,
                generation,
                assignment,
            } => {
                if let Some(classic) = self.groups.get_mut(&group).and_then(Group::classic_mut) {
                    sync::assignment_stored(classic, &mut self.runtime, generation, assignment, result);
                }
            }
            Completion::StaticMember(stored) => {
                if let Some(classic) = self.groups.get_mut(&stored.group).and_then(Group::classic_mut) {
                    static_member::on_id_stored(classic, &mut self.runtime, *stored, result);
                }
            }
        }
    }

    pub(super) fn complete_waiter(&mut self, waiter: Waiter, result: Result<(), ResponseError>) {
        match waiter {
            Waiter::OffsetFetch { token, request } => {
                let response = match result.map_err(to_offset_fetch_error) {
                    Err(error) if error.is_retriable() => offset_fetch::error_response(&request, error),
                    // A non-retriable failure of another client's commit does not affect this fetch.
                    _ => self.fetch_offsets(&request, true),
                };
                self.runtime.respond(token, Response::OffsetFetch(response));
            }
            Waiter::Stored { token, response } => {
                let response = match result {
                    Ok(()) => response,
                    Err(error) => persistence::failure_response(response, error),
                };
                self.runtime.respond(token, response);
            }
            Waiter::StateOrder(group) => self.on_intent_stored(&group, result),
            Waiter::Marker(token) => self.runtime.respond(token, Response::Marker(result)),
            Waiter::Deletion(number) => {
                deletion::on_batch_done(&mut self.runtime, number, result.map_err(append_error))
            }
        }
    }
}

/// Returns the groups that these changes may leave unused, without consecutive duplicates.
fn touched_groups(changes: &[Change]) -> Vec<Arc<str>> {
    let mut groups: Vec<Arc<str>> = Vec::new();
    for change in changes {
        // As in Kafka, a group that loses its last offset remains until the next expiry check.
        let group = match change {
            Change::Offset(_, None) => continue,
            Change::Offset(key, Some(_)) => &key.group,
            Change::Metadata { group, .. } | Change::Record { group, .. } => group,
        };
        if groups.last() != Some(group) {
            groups.push(Arc::clone(group));
        }
    }
    groups
}
