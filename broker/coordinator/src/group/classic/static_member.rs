//! Rejoining static members (KIP-345; Kafka: `updateStaticMemberThenRebalanceOrCompleteJoin`).
//!
//! After a restart, a static member joins without a member id. It gets a new id, and a client that still uses the old
//! one gets FENCED_INSTANCE_ID. A Stable group whose protocol does not change skips the rebalance: the new id is stored
//! and the member keeps its assignment. From version 9, a leader that rejoins this way is told to skip the assignment
//! (KIP-814).

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::join::{self, Join, join_response};
use super::{ClassicGroup, State, heartbeat, rebalance, sync};
use crate::group::appends::{Completion, StaticMemberStored};
use crate::group::runtime::{Response, Runtime, str_bytes};

/// The first JoinGroup version with `SkipAssignment` (KIP-814).
const SKIP_ASSIGNMENT_VERSION: i16 = 9;

/// Replaces the member `old_id` with the rejoining static member.
pub(crate) fn replace(
    group: &mut ClassicGroup,
    runtime: &mut Runtime,
    join: Join<'_>,
    old_id: &Arc<str>,
    new_id: &Arc<str>,
) {
    let previous_leader = group.leader.clone();
    fence(group, runtime, old_id);
    let Some(previous) = group.member(old_id).cloned() else {
        return;
    };
    group.rename_member(old_id, new_id);
    let can_skip_assignment = join.client.api_version >= SKIP_ASSIGNMENT_VERSION;
    let token = join.token;
    join::update_member(group, runtime, new_id, join);
    heartbeat::renew_session(group, runtime, new_id);
    match group.state() {
        State::Stable if group.protocol_name == group.select_protocol() => {
            let completion = Completion::StaticMember(Box::new(StaticMemberStored {
                group: Arc::clone(&group.id),
                generation: group.generation,
                token,
                new_member_id: Arc::clone(new_id),
                previous_leader,
                can_skip_assignment,
                previous,
            }));
            rebalance::store_group_metadata(group, runtime, &group.assignment(), completion);
        }
        // Rebalance in CompletingRebalance too: the leader may have received the old id, and partitions assigned to
        // that id would be lost.
        State::Stable | State::CompletingRebalance => {
            rebalance::prepare(group, runtime, "a static member rejoined");
        }
        State::PreparingRebalance | State::Empty => {
            rebalance::maybe_complete_join(group, runtime);
        }
    }
}

/// Fails the old member id's pending requests with FENCED_INSTANCE_ID.
fn fence(group: &mut ClassicGroup, runtime: &mut Runtime, member_id: &str) {
    if let Some(token) = group.set_awaiting_join(member_id, None) {
        join::reject(runtime, token, member_id, ResponseError::FencedInstanceId);
    }
    if let Some(token) = group
        .member_mut(member_id)
        .and_then(|member| member.awaiting_sync.take())
    {
        sync::reject(runtime, token, ResponseError::FencedInstanceId);
    }
}

/// Completes the join after the new member id is stored. If the append failed, restores the old id, which the log still
/// has.
pub(crate) fn on_id_stored(
    group: &mut ClassicGroup,
    runtime: &mut Runtime,
    stored: StaticMemberStored,
    result: Result<(), ResponseError>,
) {
    let member_id = &*stored.new_member_id;
    if !is_join_pending(group, &stored) {
        // Either the member was fenced or removed and already has its response, or a new rebalance will respond to the
        // join.
        return;
    }
    group.set_awaiting_join(member_id, None);
    let previous_id = Arc::clone(&stored.previous.id);
    let response = match result {
        Ok(()) => {
            let is_leader = group.is_leader(member_id);
            let response = join_response(group, member_id, is_leader && stored.can_skip_assignment);
            if stored.can_skip_assignment {
                response.with_skip_assignment(is_leader)
            } else {
                // Report the previous leader, so that this member does not act as leader and compute an assignment.
                response.with_leader(stored.previous_leader.as_deref().map(str_bytes).unwrap_or_default())
            }
        }
        Err(error) => {
            let previous = stored.previous;
            group.set_protocols(member_id, previous.protocols);
            if let Some(member) = group.member_mut(member_id) {
                member.rebalance_timeout_ms = previous.rebalance_timeout_ms;
                member.session_timeout_ms = previous.session_timeout_ms;
            }
            group.rename_member(member_id, &previous.id);
            join_response(group, "", false)
                .with_leader(stored.previous_leader.as_deref().map(str_bytes).unwrap_or_default())
                .with_error_code(error.code())
        }
    };
    runtime.respond(stored.token, Response::JoinGroup(response));
    let current_id = if result.is_ok() {
        stored.new_member_id
    } else {
        previous_id
    };
    heartbeat::renew_session(group, runtime, &current_id);
}

/// Fails the join when it is unknown whether the new id was stored. The member keeps that id until the client's retry
/// replaces it.
pub(crate) fn store_timed_out(
    group: &mut ClassicGroup,
    runtime: &mut Runtime,
    stored: &StaticMemberStored,
    error: ResponseError,
) {
    let member_id = &*stored.new_member_id;
    if is_join_pending(group, stored) {
        group.set_awaiting_join(member_id, None);
        join::reject(runtime, stored.token, "", error);
        heartbeat::renew_session(group, runtime, member_id);
    }
}

/// Whether the join that stored a new member id still waits for that append.
fn is_join_pending(group: &ClassicGroup, stored: &StaticMemberStored) -> bool {
    let token = group.member(&stored.new_member_id).and_then(|it| it.awaiting_join);
    token == Some(stored.token) && group.state() == State::Stable && group.generation == stored.generation
}
