//! SyncGroup, versions 0–5 (Kafka: `GroupMetadataManager.classicGroupSync`).
//!
//! The leader sends the assignment, and members receive their part only after it is committed. If the append fails,
//! they get an error and rebalance.
//!
//! Deviation from Kafka: while the leader's assignment is being stored, a second one for the same generation is
//! ignored, so that the log always matches what the members received.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::{ClassicGroup, State, heartbeat, rebalance};
use crate::group::appends::Completion;
use crate::group::consumer::classic_members;
use crate::group::group_entry::Kind;
use crate::group::runtime::{Now, Response, Runtime, Token, str_bytes};
use crate::group::shard::Shard;

impl Shard {
    /// Handles a SyncGroup. Responds immediately, or after the generation's assignment is committed.
    pub fn sync_group(&mut self, token: Token, request: &SyncGroupRequest, now: Now) {
        self.runtime.now = now;
        let runtime = &mut self.runtime;
        if request.group_id.is_empty() {
            return reject(runtime, token, ResponseError::InvalidGroupId);
        }
        let group_id: &str = &request.group_id;
        let Some(group) = self.groups.get_mut(group_id) else {
            return reject(runtime, token, ResponseError::UnknownMemberId);
        };
        let classic = match &mut group.kind {
            Kind::Classic(classic) => classic,
            Kind::Share(_) | Kind::Streams(_) => return reject(runtime, token, ResponseError::UnknownMemberId),
            Kind::Consumer(consumer) => {
                return match classic_members::sync(consumer, request, runtime) {
                    Ok(response) => group.respond_after_commit(token, Response::SyncGroup(response), runtime),
                    Err(error) => reject(runtime, token, error),
                };
            }
        };
        if let Err(error) = validate(classic, request) {
            return reject(runtime, token, error);
        }
        let member_id: &str = &request.member_id;
        match classic.state() {
            State::Empty => reject(runtime, token, ResponseError::UnknownMemberId),
            State::PreparingRebalance => reject(runtime, token, ResponseError::RebalanceInProgress),
            State::CompletingRebalance if !assignment_fits(classic, runtime, request) => {
                reject(runtime, token, ResponseError::PolicyViolation);
            }
            State::CompletingRebalance => {
                mark_synced(classic, runtime, member_id);
                if let Some(replaced) = set_awaiting_sync(classic, member_id, token) {
                    reject(runtime, replaced, ResponseError::RebalanceInProgress);
                }
                if classic.is_leader(member_id) && classic.assignment_append.is_none() {
                    store_assignment(classic, runtime, &request.assignments);
                }
            }
            State::Stable => {
                mark_synced(classic, runtime, member_id);
                runtime.respond(token, Response::SyncGroup(sync_response(classic, member_id)));
            }
        }
    }
}

/// Whether the leader's assignment fits within `weir.max.group.memory.bytes`.
fn assignment_fits(group: &ClassicGroup, runtime: &Runtime, request: &SyncGroupRequest) -> bool {
    let bytes = request.assignments.iter().map(|part| part.assignment.len()).sum();
    !group.is_leader(&request.member_id) || runtime.config.member_memory.fits(bytes)
}

fn validate(group: &ClassicGroup, request: &SyncGroupRequest) -> Result<(), ResponseError> {
    group.validate_member(&request.member_id, request.group_instance_id.as_deref())?;
    let differs = |requested: Option<&str>, current: Option<&str>| {
        requested.is_some() && current.is_some() && requested != current
    };
    if request.generation_id != group.generation {
        Err(ResponseError::IllegalGeneration)
    } else if differs(request.protocol_type.as_deref(), group.protocol_type.as_deref())
        || differs(request.protocol_name.as_deref(), group.protocol_name.as_deref())
    {
        Err(ResponseError::InconsistentGroupProtocol)
    } else {
        Ok(())
    }
}

fn mark_synced(group: &mut ClassicGroup, runtime: &mut Runtime, member_id: &str) {
    group.pending_syncs.remove(member_id);
    if group.pending_syncs.is_empty() {
        runtime.timers.cancel(group.sync_timer.take());
    }
}

fn set_awaiting_sync(group: &mut ClassicGroup, member_id: &str, token: Token) -> Option<Token> {
    group.member_mut(member_id)?.awaiting_sync.replace(token)
}

fn store_assignment(group: &mut ClassicGroup, runtime: &mut Runtime, given: &[SyncGroupRequestAssignment]) {
    let mut assignment: BTreeMap<Arc<str>, Bytes> = group
        .members()
        .map(|member| (Arc::clone(&member.id), Bytes::new()))
        .collect();
    for part in given {
        if let Some(slot) = assignment.get_mut(part.member_id.as_str()) {
            *slot = Bytes::copy_from_slice(&part.assignment);
        }
    }
    let completion = Completion::Assignment {
        group: Arc::clone(&group.id),
        generation: group.generation,
        assignment: assignment.clone(),
    };
    group.assignment_append = Some(rebalance::store_group_metadata(group, runtime, &assignment, completion));
}

/// Handles the result of storing a generation's assignment. Ignored if another rebalance has started since.
pub(crate) fn assignment_stored(
    group: &mut ClassicGroup,
    runtime: &mut Runtime,
    generation: i32,
    mut assignment: BTreeMap<Arc<str>, Bytes>,
    result: Result<(), ResponseError>,
) {
    if group.state() != State::CompletingRebalance || group.generation != generation {
        return;
    }
    match result {
        Err(error) => {
            fail_syncs(group, runtime, error);
            rebalance::prepare(group, runtime, "the assignment could not be stored");
            group.store_failed = true;
        }
        Ok(()) => {
            group.store_failed = false;
            for member_id in group.member_ids() {
                if let Some(member) = group.member_mut(&member_id) {
                    member.assignment = assignment.remove(&member_id).unwrap_or_default();
                    member.update_memory_charge();
                }
                complete_sync(group, runtime, &member_id, sync_response(group, &member_id));
            }
            group.transition(State::Stable, runtime.now.wall_ms);
            runtime.counters.events.completed_rebalances.add(1);
        }
    }
}

/// Fails the pending SyncGroup requests with `error`. Members keep their last assignments, which cooperative ones still consume.
pub(crate) fn fail_syncs(group: &mut ClassicGroup, runtime: &mut Runtime, error: ResponseError) {
    for member_id in group.member_ids() {
        complete_sync(group, runtime, &member_id, error_response(error));
    }
}

/// Responds to the member's pending SyncGroup, if any. Restarts its session, because expiry was suppressed while it
/// waited.
fn complete_sync(group: &mut ClassicGroup, runtime: &mut Runtime, member_id: &str, response: SyncGroupResponse) {
    if let Some(token) = group.member_mut(member_id).and_then(|it| it.awaiting_sync.take()) {
        runtime.respond(token, Response::SyncGroup(response));
        heartbeat::renew_session(group, runtime, member_id);
    }
}

fn sync_response(group: &ClassicGroup, member_id: &str) -> SyncGroupResponse {
    let assignment = group.member(member_id).map(|member| member.assignment.clone());
    SyncGroupResponse::default()
        .with_protocol_type(group.protocol_type.as_deref().map(str_bytes))
        .with_protocol_name(group.protocol_name.as_deref().map(str_bytes))
        .with_assignment(assignment.unwrap_or_default())
}

fn error_response(error: ResponseError) -> SyncGroupResponse {
    SyncGroupResponse::default().with_error_code(error.code())
}

/// Responds to a SyncGroup with an error.
pub(crate) fn reject(runtime: &mut Runtime, token: Token, error: ResponseError) {
    runtime.respond(token, Response::SyncGroup(error_response(error)));
}
