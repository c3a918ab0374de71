//! LeaveGroup, versions 0–5 (Kafka: `classicGroupLeave`).
//!
//! Versions 0–2 name a single member, whose result is the top-level error. Later versions list members by member id or
//! instance id, each with its own result. Reasons are ignored. If the group becomes empty, the response waits until
//! that is committed.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::{ClassicGroup, State, rebalance};
use crate::group::appends::Waiter;
use crate::group::consumer::classic_members;
use crate::group::group_entry::{Group, Kind};
use crate::group::runtime::{Now, Response, Runtime, Token};
use crate::group::shard::Shard;

/// The first version with a list of members.
const MEMBER_LIST_VERSION: i16 = 3;

impl Shard {
    /// Handles a LeaveGroup of this version.
    pub fn leave_group(&mut self, token: Token, version: i16, request: &LeaveGroupRequest, now: Now) {
        self.runtime.now = now;
        if request.group_id.is_empty() {
            let response = LeaveGroupResponse::default().with_error_code(ResponseError::InvalidGroupId.code());
            return self.runtime.respond(token, Response::LeaveGroup(response));
        }
        let is_single = version < MEMBER_LIST_VERSION;
        let single = [MemberIdentity::default().with_member_id(request.member_id.clone())];
        let identities = if is_single { &single[..] } else { &request.members[..] };

        let group_id: &str = &request.group_id;
        let runtime = &mut self.runtime;
        let mut append = None;
        let results = match self.groups.get_mut(group_id) {
            Some(Group {
                kind: Kind::Classic(classic),
                ..
            }) => {
                let results: Vec<_> = identities.iter().map(|it| remove(classic, runtime, it)).collect();
                if results.iter().any(Result::is_ok) && classic.state() != State::Empty {
                    append = rebalance::prepare_or_complete(classic, runtime, "members left");
                }
                results
            }
            Some(group) if matches!(group.kind, Kind::Consumer(_)) => {
                let before = group.records_append;
                let results = classic_members::leave(group, identities, runtime);
                append = group.records_append.filter(|id| Some(*id) != before);
                results
            }
            _ => vec![Err(ResponseError::UnknownMemberId); identities.len()],
        };
        let members: Vec<_> = identities
            .iter()
            .zip(results)
            .map(|(it, end)| member_response(it, end))
            .collect();
        let response = if is_single {
            LeaveGroupResponse::default().with_error_code(members.first().map_or(0, |member| member.error_code))
        } else {
            LeaveGroupResponse::default().with_members(members)
        };
        let response = Response::LeaveGroup(response);
        match append.and_then(|id| runtime.appends.get_mut(id)) {
            Some(append) => append.waiters.push(Waiter::Stored { token, response }),
            None => runtime.respond(token, response),
        }
        self.drop_if_unused(group_id);
    }
}

fn remove(group: &mut ClassicGroup, runtime: &mut Runtime, identity: &MemberIdentity) -> Result<(), ResponseError> {
    let instance_id = identity.group_instance_id.as_deref();
    let member_id: Arc<str> = if identity.member_id.is_empty() {
        let current = instance_id.and_then(|instance_id| group.static_member_id(instance_id));
        Arc::clone(current.ok_or(ResponseError::UnknownMemberId)?)
    } else {
        identity.member_id.as_str().into()
    };
    if !group.pending_joins.contains_key(&member_id) {
        group.validate_member(&member_id, instance_id)?;
    }
    rebalance::remove_member(group, runtime, &member_id);
    Ok(())
}

fn member_response(identity: &MemberIdentity, result: Result<(), ResponseError>) -> MemberResponse {
    MemberResponse::default()
        .with_member_id(identity.member_id.clone())
        .with_group_instance_id(identity.group_instance_id.clone())
        .with_error_code(result.err().map_or(0, |error| error.code()))
}
