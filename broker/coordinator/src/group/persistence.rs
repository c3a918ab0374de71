//! Persists groups that are stored in many records, and whose state in memory is ahead of the log.
//!
//! Such a group changes in memory first, and its records follow in one batch. Invariants:
//! - No member sees a change until it and all of the group's earlier changes are committed.
//! - If a batch fails, the group's later batches are discarded, and the group is rolled back to its committed and still
//!   pending records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupResponse, LeaveGroupResponse, SyncGroupResponse};

use super::appends::{AppendId, Change, Completion, Waiter};
use super::classic::{ClassicGroup, rebalance};
use super::config::GroupConfig;
use super::consumer::{self, ConsumerGroup};
use super::group_entry::{Group, Kind};
use super::group_error::{GroupError, append_error};
use super::offset_commit;
use super::records::{GroupMetadata, GroupRecordKey};
use super::runtime::{Effect, Response, Runtime, Token};
use super::shard::Shard;
use super::share::{self, ShareGroup};
use super::streams::{self, StreamsGroup};

/// The values of a group's records.
pub(crate) type StoredRecords = BTreeMap<GroupRecordKey, Bytes>;

impl Group {
    /// Appends `records` and the group's unwritten changes as one batch.
    pub(crate) fn append_changes(&mut self, mut records: Vec<(GroupRecordKey, Option<Bytes>)>, runtime: &mut Runtime) {
        let changes = match &mut self.kind {
            Kind::Classic(_) => Vec::new(),
            Kind::Share(share) => share.take_changes(ShareGroup::record_value),
            Kind::Consumer(consumer) => consumer.take_changes(ConsumerGroup::record_value),
            Kind::Streams(streams) => streams.take_changes(StreamsGroup::record_value),
        };
        // Kafka's replay expects tombstones in key order, and values in reverse order.
        let (tombstones, values): (Vec<_>, Vec<_>) = changes.into_iter().partition(|(_, value)| value.is_none());
        records.extend(tombstones.into_iter().chain(values.into_iter().rev()));
        if records.is_empty() {
            return;
        }
        let change = |(part, value)| Change::Record {
            group: Arc::clone(&self.id),
            part,
            value,
        };
        let changes = records.into_iter().map(change).collect();
        self.records_append = Some(runtime.append(changes, Completion::Nothing, Vec::new()));
    }

    /// Sends the response after all of the group's pending records are committed.
    pub(crate) fn respond_after_commit(&self, token: Token, response: Response, runtime: &mut Runtime) {
        let has_changes = match &self.kind {
            Kind::Classic(_) => false,
            Kind::Share(share) => share.has_changes(),
            Kind::Consumer(consumer) => consumer.has_changes(),
            Kind::Streams(streams) => streams.has_changes(),
        };
        debug_assert!(!has_changes, "a member would learn of a change that is not appended");
        match self.records_append.and_then(|id| runtime.appends.get_mut(id)) {
            None => runtime.respond(token, response),
            Some(append) if append.timer.is_some() => append.waiters.push(Waiter::Stored { token, response }),
            Some(_) => runtime.respond(token, failure_response(response, ResponseError::RequestTimedOut)),
        }
    }

    /// Returns the keys of all records that the log may have for the group, in tombstone order.
    pub(crate) fn record_keys(&self) -> BTreeSet<GroupRecordKey> {
        let mut parts: BTreeSet<GroupRecordKey> = self.stored.keys().cloned().collect();
        match &self.kind {
            Kind::Classic(_) => {}
            Kind::Share(share) => parts.extend(share.record_keys()),
            Kind::Consumer(consumer) => parts.extend(consumer.record_keys()),
            Kind::Streams(streams) => parts.extend(streams.record_keys()),
        }
        parts
    }

    /// Applies a committed record.
    pub(crate) fn apply_record(&mut self, part: GroupRecordKey, value: Option<Bytes>) {
        apply_stored_record(&mut self.stored, &mut self.stored_metadata, part, value);
    }

    /// Replaces the group's state, cancelling the old timers and failing the old waiting requests with `error`.
    pub(crate) fn replace_kind(&mut self, kind: Kind, error: ResponseError, runtime: &mut Runtime) {
        match &mut std::mem::replace(&mut self.kind, kind) {
            Kind::Classic(classic) => rebalance::shut_down(classic, runtime, error),
            Kind::Share(share) => share.shut_down(runtime),
            Kind::Consumer(consumer) => consumer.cancel_deadlines(runtime),
            Kind::Streams(streams) => streams.cancel_deadlines(runtime),
        }
        self.update_memory_charge();
    }

    /// Rebuilds the group from its committed records and the pending appends that have not failed.
    fn roll_back(&mut self, runtime: &mut Runtime) {
        let (mut stored, mut metadata) = (self.stored.clone(), self.stored_metadata.clone());
        for change in runtime.appends.changes_except_failed() {
            match change {
                Change::Record { group, part, value } if *group == self.id => {
                    apply_stored_record(&mut stored, &mut metadata, part.clone(), value.clone());
                }
                Change::Metadata { group, value } if *group == self.id => metadata.clone_from(value),
                _ => {}
            }
        }
        let memory = &runtime.config.member_memory;
        let id = Arc::clone(&self.id);
        let mut kind = if let Some(kind) = Kind::from_records(&id, &stored, &runtime.config) {
            kind
        } else if let Some(Ok(metadata)) = metadata.as_deref().map(GroupMetadata::decode) {
            Kind::Classic(ClassicGroup::from_metadata(id, &metadata, memory))
        } else {
            Kind::Classic(ClassicGroup::new(id, runtime.now.wall_ms))
        };
        match (&mut kind, &mut self.kind) {
            (Kind::Share(share), Kind::Share(before)) => share.carry_over_from(before),
            (Kind::Consumer(consumer), Kind::Consumer(before)) => consumer.carry_over_deadlines(before),
            (Kind::Streams(streams), Kind::Streams(before)) => streams.carry_over_from(before),
            _ => {}
        }
        self.replace_kind(kind, ResponseError::CoordinatorNotAvailable, runtime);
        self.kind.resume_group(runtime, Some("cannot store a group change"));
    }
}

impl Kind {
    /// Builds a consumer, share or streams group from its records; `None` if there are none.
    pub(super) fn from_records(id: &Arc<str>, stored: &StoredRecords, config: &GroupConfig) -> Option<Self> {
        if stored.is_empty() {
            None
        } else if let Some(share) = ShareGroup::from_records(id, stored, config) {
            Some(Kind::Share(share))
        } else if let Some(streams) = StreamsGroup::from_records(id, stored, config) {
            Some(Kind::Streams(streams))
        } else {
            let consumer = ConsumerGroup::from_records(Arc::clone(id), stored, &config.member_memory);
            Some(Kind::Consumer(consumer))
        }
    }

    /// Starts the timers of a group that was rebuilt from its records. A classic group rebalances if `reason` is set.
    pub(super) fn resume_group(&mut self, runtime: &mut Runtime, reason: Option<&str>) {
        match self {
            Kind::Classic(classic) => rebalance::resume_group(classic, runtime, reason),
            Kind::Share(share) => share::resume_timers(share, runtime),
            Kind::Consumer(consumer) => consumer::resume_deadlines(consumer, runtime),
            Kind::Streams(streams) => streams::resume_deadlines(streams, runtime),
        }
    }
}

impl Shard {
    /// Rolls back the groups changed by a failed append, whose result must already be recorded. Their appends still in
    /// the effect queue depend on it, and fail too.
    pub(super) fn roll_back_append(&mut self, failed: AppendId, error: ResponseError) {
        let Runtime { appends, effects, .. } = &mut self.runtime;
        let mut groups: BTreeSet<Arc<str>> = changed_groups(appends.changes_of(failed)).collect();
        if groups.is_empty() {
            return;
        }
        effects.retain(|effect| {
            let Effect::Append { id, .. } = effect else {
                return true;
            };
            let changes = appends.changes_of(*id);
            let is_dependent = changes.iter().any(|change| match change {
                Change::Record { group, .. } | Change::Metadata { group, .. } => groups.contains(group),
                Change::Offset(..) => false,
            });
            if is_dependent {
                groups.extend(changed_groups(changes));
                appends.set_result(*id, Err(error));
            }
            !is_dependent
        });
        for group_id in groups {
            if let Some(group) = self.groups.get_mut(&group_id) {
                group.roll_back(&mut self.runtime);
            }
        }
    }
}

/// Converts a response into an error response, because the append that it waited for has failed.
pub(crate) fn failure_response(response: Response, error: ResponseError) -> Response {
    let error = match (error, &response) {
        (ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge, Response::OffsetCommit(_)) => {
            ResponseError::InvalidCommitOffsetSize
        }
        _ => append_error(error),
    };
    let code = error.code();
    match response {
        Response::JoinGroup(_) => Response::JoinGroup(JoinGroupResponse::default().with_error_code(code)),
        Response::SyncGroup(_) => Response::SyncGroup(SyncGroupResponse::default().with_error_code(code)),
        Response::OffsetCommit(it) => Response::OffsetCommit(offset_commit::error_response(it, error)),
        Response::LeaveGroup(_) => Response::LeaveGroup(LeaveGroupResponse::default().with_error_code(code)),
        Response::ShareGroupHeartbeat(_) => Response::ShareGroupHeartbeat(GroupError::from(error).into()),
        Response::AlterShareGroupOffsets(_) => Response::AlterShareGroupOffsets(GroupError::from(error).into()),
        Response::DeleteShareGroupOffsets(_) => Response::DeleteShareGroupOffsets(GroupError::from(error).into()),
        Response::DeleteGroups(mut results) => {
            results.iter_mut().for_each(|result| result.error_code = code);
            Response::DeleteGroups(results)
        }
        Response::ConsumerGroupHeartbeat(_) => Response::ConsumerGroupHeartbeat(GroupError::from(error).into()),
        Response::StreamsGroupHeartbeat(_) => Response::StreamsGroupHeartbeat(GroupError::from(error).into()),
        other => unreachable!("{other:?} does not wait for a group's records"),
    }
}

fn apply_stored_record(
    stored: &mut StoredRecords,
    metadata: &mut Option<Bytes>,
    part: GroupRecordKey,
    value: Option<Bytes>,
) {
    match (part, value) {
        (GroupRecordKey::Classic, value) => *metadata = value,
        (part, Some(value)) => drop(stored.insert(part, value)),
        (part, None) => drop(stored.remove(&part)),
    }
}

fn changed_groups(changes: &[Change]) -> impl Iterator<Item = Arc<str>> {
    changes.iter().filter_map(|change| match change {
        Change::Record { group, .. } => Some(Arc::clone(group)),
        _ => None,
    })
}
