//! Persists groups that are stored in many records, a [`Part`] each, and whose state in memory is ahead of the log.
//!
//! Such a group changes at once, and its records follow in one batch. Invariants:
//! - No member is told of a change before that is committed, with all the group's changes before it.
//! - When a batch fails, the group's later ones are not written either, and the group is again what the log has and will have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse, SyncGroupResponse};
use storage::planted::{Bug, is_planted};

use super::appends::{AppendId, Change, Completion, Waiter};
use super::classic::{ClassicGroup, rebalance};
use super::config::GroupConfig;
use super::consumer::{self, ConsumerGroup};
use super::errors::append_error;
use super::group_entry::{Group, Kind};
use super::group_error::GroupError;
use super::records::{GroupMetadata, Part};
use super::runtime::{Effect, Response, Runtime, Token};
use super::shard::Shard;
use super::share::{self, ShareGroup};
use super::streams::{self, StreamsGroup};

/// The values of a group's records.
pub(crate) type Stored = BTreeMap<Part, Bytes>;

impl Group {
    /// Appends these records and what has changed in the group, as one batch.
    pub(crate) fn write(&mut self, mut records: Vec<(Part, Option<Bytes>)>, runtime: &mut Runtime) {
        let changes = match &mut self.kind {
            Kind::Classic(_) => Vec::new(),
            Kind::Share(share) => share.take_changes(),
            Kind::Consumer(consumer) => consumer.take_changes(),
            Kind::Streams(streams) => streams.take_changes(),
        };
        // Kafka replays tombstones in the order of their parts, and values in the opposite one.
        let (tombstones, values): (Vec<_>, Vec<_>) = changes.into_iter().partition(|(_, value)| value.is_none());
        records.extend(tombstones.into_iter().chain(values.into_iter().rev()));
        if records.is_empty() {
            return;
        }
        let change = |(part, value)| Change::Part {
            group: Arc::clone(&self.id),
            part,
            value,
        };
        let changes = records.into_iter().map(change).collect();
        self.parts_append = Some(runtime.append(changes, Completion::Nothing, Vec::new()));
    }

    /// Gives an answer once all that the group has written is committed.
    pub(crate) fn answer_when_stored(&self, token: Token, response: Response, runtime: &mut Runtime) {
        match self.parts_append.and_then(|id| runtime.appends.get_mut(id)) {
            None => runtime.respond(token, response),
            Some(_) if is_planted(Bug::MemberToldEarly) => runtime.respond(token, response),
            Some(append) if append.timer.is_some() => append.waiters.push(Waiter::Stored { token, response }),
            Some(_) => runtime.respond(token, unstored(response, ResponseError::RequestTimedOut)),
        }
    }

    /// Every part that the log may have of the group, in the order in which they are to be removed.
    pub(crate) fn parts(&self) -> BTreeSet<Part> {
        let mut parts: BTreeSet<Part> = self.stored.keys().cloned().collect();
        match &self.kind {
            Kind::Classic(_) => {}
            Kind::Share(share) => parts.extend(share.parts()),
            Kind::Consumer(consumer) => parts.extend(consumer.parts()),
            Kind::Streams(streams) => parts.extend(streams.parts()),
        }
        parts
    }

    /// Takes in a record that is committed.
    pub(crate) fn store(&mut self, part: Part, value: Option<Bytes>) {
        put(&mut self.stored, &mut self.stored_metadata, part, value);
    }

    /// The group is of another kind from now on. Nobody waits for what it was any more.
    pub(crate) fn turn_into(&mut self, kind: Kind, error: ResponseError, runtime: &mut Runtime) {
        match &mut std::mem::replace(&mut self.kind, kind) {
            Kind::Classic(classic) => rebalance::dissolve(classic, runtime, error),
            Kind::Share(share) => share.dissolve(runtime),
            Kind::Consumer(consumer) => consumer.dissolve(runtime),
            Kind::Streams(streams) => streams.dissolve(runtime),
        }
        self.weigh();
    }

    /// Makes the group what the log has, with the appends that are under way and have not failed.
    fn roll_back(&mut self, runtime: &mut Runtime) {
        let (mut stored, mut metadata) = (self.stored.clone(), self.stored_metadata.clone());
        for change in runtime.appends.hopeful_changes() {
            match change {
                Change::Part { group, part, value } if *group == self.id => {
                    put(&mut stored, &mut metadata, part.clone(), value.clone());
                }
                Change::Metadata { group, value } if *group == self.id => metadata.clone_from(value),
                _ => {}
            }
        }
        let memory = &runtime.config.member_memory;
        let id = Arc::clone(&self.id);
        let mut kind = if let Some(kind) = Kind::of_parts(&id, &stored, &runtime.config) {
            kind
        } else if let Some(Ok(metadata)) = metadata.as_deref().map(GroupMetadata::decode) {
            Kind::Classic(ClassicGroup::from_metadata(id, &metadata, memory))
        } else {
            Kind::Classic(ClassicGroup::new(id, runtime.now.wall_ms))
        };
        match (&mut kind, &mut self.kind) {
            (Kind::Share(share), Kind::Share(before)) => share.take_deadlines(before),
            (Kind::Consumer(consumer), Kind::Consumer(before)) => consumer.take_deadlines(before),
            (Kind::Streams(streams), Kind::Streams(before)) => streams.go_on_from(before),
            _ => {}
        }
        self.turn_into(kind, ResponseError::CoordinatorNotAvailable, runtime);
        self.kind.resume(runtime, Some("cannot store a group change"));
    }
}

impl Kind {
    /// The group that these records make; `None` where there are none.
    pub(super) fn of_parts(id: &Arc<str>, stored: &Stored, config: &GroupConfig) -> Option<Self> {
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

    /// The group was made of its records, and goes on. A classic one rebalances where there is a reason.
    pub(super) fn resume(&mut self, runtime: &mut Runtime, reason: Option<&str>) {
        match self {
            Kind::Classic(classic) => rebalance::resume(classic, runtime, reason),
            Kind::Share(share) => share::resume(share, runtime),
            Kind::Consumer(consumer) => consumer::resume(consumer, runtime),
            Kind::Streams(streams) => streams::resume(streams, runtime),
        }
    }
}

impl Shard {
    /// An append has failed, and that is noted: takes back what groups have made of it. Their appends that still wait among the
    /// effects rest on it, and fail as well.
    pub(super) fn take_back(&mut self, failed: AppendId, error: ResponseError) {
        let Runtime { appends, effects, .. } = &mut self.runtime;
        let mut groups: BTreeSet<Arc<str>> = groups_with_parts(appends.changes_of(failed)).collect();
        if groups.is_empty() {
            return;
        }
        effects.retain(|effect| {
            let Effect::Append { id, .. } = effect else {
                return true;
            };
            let changes = appends.changes_of(*id);
            let rests_on_it = changes.iter().any(|change| {
                matches!(change, Change::Part { group, .. } | Change::Metadata { group, .. } if groups.contains(group))
            });
            if rests_on_it {
                groups.extend(groups_with_parts(changes));
                appends.set_result(*id, Err(error));
            }
            !rests_on_it
        });
        for group_id in groups {
            if let Some(group) = self.groups.get_mut(&group_id) {
                group.roll_back(&mut self.runtime);
            }
        }
    }
}

/// What is answered instead, where the append that an answer waited for has ended with this error.
pub(crate) fn unstored(response: Response, error: ResponseError) -> Response {
    let error = append_error(error);
    let code = error.code();
    match response {
        Response::JoinGroup(_) => Response::JoinGroup(JoinGroupResponse::default().with_error_code(code)),
        Response::SyncGroup(_) => Response::SyncGroup(SyncGroupResponse::default().with_error_code(code)),
        Response::Heartbeat(_) => Response::Heartbeat(HeartbeatResponse::default().with_error_code(code)),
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

fn put(stored: &mut Stored, metadata: &mut Option<Bytes>, part: Part, value: Option<Bytes>) {
    match (part, value) {
        (Part::Classic, value) => *metadata = value,
        (part, Some(value)) => drop(stored.insert(part, value)),
        (part, None) => drop(stored.remove(&part)),
    }
}

fn groups_with_parts(changes: &[Change]) -> impl Iterator<Item = Arc<str>> {
    changes.iter().filter_map(|change| match change {
        Change::Part { group, .. } => Some(Arc::clone(group)),
        _ => None,
    })
}
