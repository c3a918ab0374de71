//! JoinGroup, versions 0–9 (Kafka: `GroupMetadataManager.classicGroupJoin`).
//!
//! A member without an id is given one. From version 4, a dynamic member must then rejoin with that id (KIP-394). A new
//! member, or one with changed metadata, triggers a rebalance. A member of the current generation that only missed its
//! response receives it again.
//!
//! Deviations from Kafka: a retried join replaces the pending one, which gets REBALANCE_IN_PROGRESS (Kafka never
//! responds to it). A new group is not written to the log until it has state to persist. Names too long for a record
//! get INVALID_REQUEST.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::member::{Member, Protocol, protocols_of};
use super::{ClassicGroup, PendingJoin, State, rebalance, static_member};
use crate::group::config::{MAX_NAME_BYTES, MAX_PENDING_JOINS, NEW_MEMBER_JOIN_TIMEOUT_MS};
use crate::group::consumer::{classic_members, migration};
use crate::group::group_entry::{Kind, names_memory_bytes};
use crate::group::runtime::{Client, Now, Response, Runtime, Token, non_negative_ms, str_bytes};
use crate::group::shard::{Shard, names_fit_in_record};
use crate::group::timers::ClassicTimer;

/// The first version in which a dynamic member must join with a member id (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_VERSION: i16 = 4;
/// Length of the `-<uuid>` that follows the client id in a member id.
const MEMBER_ID_SUFFIX_BYTES: usize = 37;

/// A join request, copied out of its frame.
#[derive(Debug)]
pub(crate) struct Join<'a> {
    pub(crate) token: Token,
    pub(crate) client: Client<'a>,
    pub(crate) member_id: &'a str,
    pub(crate) instance_id: Option<&'a str>,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) protocol_type: &'a str,
    pub(crate) protocols: Vec<Protocol>,
}

impl Shard {
    /// Handles a JoinGroup. Responds immediately, or when the group's next generation begins.
    pub fn join_group(&mut self, token: Token, client: Client<'_>, request: &JoinGroupRequest, now: Now) {
        self.runtime.now = now;
        let group_id: &str = &request.group_id;
        if let Err(error) = self.check_join(client, request) {
            return reject(&mut self.runtime, token, &request.member_id, error);
        }
        let join = Join {
            token,
            client,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            session_timeout_ms: request.session_timeout_ms,
            // Version 0 has no rebalance timeout (−1) and uses the session timeout instead.
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                timeout if timeout < 0 => request.session_timeout_ms,
                timeout => timeout,
            },
            protocol_type: &request.protocol_type,
            protocols: protocols_of(&request.protocols),
        };
        self.get_or_create_group(group_id);
        let group = self.groups.get_mut(group_id).expect("the group exists");
        let runtime = &mut self.runtime;
        if group.is_being_deleted(&runtime.appends) {
            return reject(runtime, token, join.member_id, ResponseError::CoordinatorLoadInProgress);
        }
        if matches!(&group.kind, Kind::Streams(streams) if streams.size() > 0) || matches!(group.kind, Kind::Share(_)) {
            return reject(runtime, token, "", ResponseError::InconsistentGroupProtocol);
        }
        if let Kind::Consumer(_) | Kind::Streams(_) = group.kind {
            if !group.kind.is_empty() {
                return classic_members::join(group, &join, runtime);
            } else if !join.member_id.is_empty() {
                return reject(runtime, token, join.member_id, ResponseError::UnknownMemberId);
            }
            migration::replace_with_classic(group, runtime);
        }
        let classic = group.classic_mut().expect("other group types were handled");
        if !has_capacity(classic, runtime, join.member_id) {
            rebalance::remove_member(classic, runtime, join.member_id);
            reject(runtime, token, "", ResponseError::GroupMaxSizeReached);
            rebalance::maybe_complete_join(classic, runtime);
        } else if !classic.supports_protocols(join.protocol_type, &join.protocols) {
            reject(runtime, token, join.member_id, ResponseError::InconsistentGroupProtocol);
        } else if join.member_id.is_empty() {
            join_new_member(classic, runtime, join);
        } else {
            join_existing_member(classic, runtime, join);
        }
        self.drop_if_unused(group_id);
    }

    /// Checks that the request is valid, and that the member fits within the memory limits.
    fn check_join(&self, client: Client<'_>, request: &JoinGroupRequest) -> Result<(), ResponseError> {
        validate(&self.runtime, client, request).map_or(Ok(()), Err)?;
        if !request.member_id.is_empty() && !self.has_group(&request.group_id) {
            return Err(ResponseError::UnknownMemberId);
        }
        let protocols = request.protocols.iter();
        let bytes: usize = protocols
            .map(|protocol| protocol.name.len() + protocol.metadata.len())
            .sum();
        let kind = self.groups.get(&*request.group_id.0).map(|group| &group.kind);
        if matches!(kind, Some(Kind::Consumer(consumer)) if consumer.size() > 0) {
            // A consumer group does its own memory accounting.
            return Ok(());
        }
        let before = kind.and_then(|kind| {
            let Kind::Classic(classic) = kind else { return None };
            let instance_id = request.group_instance_id.as_deref();
            let replaced = instance_id.and_then(|id| classic.static_member_id(id));
            classic.member(replaced.map_or(&*request.member_id, |id| id))
        });
        let before = before.map_or(0, Member::protocol_bytes);
        let config = &self.runtime.config;
        let names = names_memory_bytes(&request.group_id, &request.protocol_type);
        if !self.groups.contains_key(&*request.group_id.0) && !config.offset_memory.fits(names) {
            return Err(ResponseError::PolicyViolation);
        }
        Ok(config.member_memory.check_growth(bytes, before)?)
    }
}

fn validate(runtime: &Runtime, client: Client<'_>, request: &JoinGroupRequest) -> Option<ResponseError> {
    let sessions = runtime.config.min_session_timeout_ms..=runtime.config.max_session_timeout_ms;
    let names = [
        &*request.group_id.0,
        &*request.member_id,
        &*request.protocol_type,
        client.host,
    ];
    let prefix = request
        .group_instance_id
        .as_deref()
        .unwrap_or_default()
        .len()
        .max(client.id.len());
    if request.group_id.is_empty() {
        Some(ResponseError::InvalidGroupId)
    } else if !sessions.contains(&request.session_timeout_ms) {
        Some(ResponseError::InvalidSessionTimeout)
    } else if !names_fit_in_record(
        names
            .into_iter()
            .chain(request.protocols.iter().map(|protocol| &*protocol.name)),
    ) || prefix + MEMBER_ID_SUFFIX_BYTES > MAX_NAME_BYTES
    {
        Some(ResponseError::InvalidRequest)
    } else {
        None
    }
}

/// Whether `group.max.size` allows the member. During the join phase only rejoined members count, so that the last to
/// rejoin are rejected if the limit was lowered.
fn has_capacity(group: &ClassicGroup, runtime: &Runtime, member_id: &str) -> bool {
    let max_size = runtime.config.max_size;
    match group.state() {
        State::Empty => true,
        State::PreparingRebalance => {
            group.awaiting_join_count() < max_size
                || group
                    .member(member_id)
                    .is_some_and(|member| member.awaiting_join.is_some())
        }
        State::CompletingRebalance | State::Stable => group.has_member(member_id) || group.size() < max_size,
    }
}

fn join_new_member(group: &mut ClassicGroup, runtime: &mut Runtime, join: Join<'_>) {
    let member_id = runtime.new_member_id(join.instance_id.unwrap_or(join.client.id));
    if let Some(instance_id) = join.instance_id {
        match group.static_member_id(instance_id).cloned() {
            Some(current) => static_member::replace(group, runtime, join, &current, &member_id.into()),
            None => add_member(group, runtime, join, member_id.into()),
        }
    } else if join.client.api_version < MEMBER_ID_REQUIRED_VERSION {
        add_member(group, runtime, join, member_id.into());
    } else if group.pending_joins.len() >= MAX_PENDING_JOINS {
        reject(runtime, join.token, "", ResponseError::GroupMaxSizeReached);
    } else if !runtime.config.member_memory.fits(member_id.len()) {
        reject(runtime, join.token, "", ResponseError::PolicyViolation);
    } else {
        reject(runtime, join.token, &member_id, ResponseError::MemberIdRequired);
        let member: Arc<str> = member_id.into();
        let timer = ClassicTimer::Session(Arc::clone(&member)).of(&group.id);
        let key = runtime.schedule(non_negative_ms(join.session_timeout_ms), timer);
        let pending = PendingJoin::new(key, member.len(), &runtime.config.member_memory);
        group.pending_joins.insert(member, pending);
    }
}

fn join_existing_member(group: &mut ClassicGroup, runtime: &mut Runtime, join: Join<'_>) {
    if group.pending_joins.contains_key(join.member_id) && join.instance_id.is_some() {
        // Only dynamic members are issued a pending member id.
        return reject(runtime, join.token, join.member_id, ResponseError::InvalidRequest);
    }
    if let Some((member_id, pending)) = group.pending_joins.remove_entry(join.member_id) {
        runtime.timers.cancel(Some(pending.timer));
        return add_member(group, runtime, join, member_id);
    }
    if let Err(error) = group.validate_member(join.member_id, join.instance_id) {
        return reject(runtime, join.token, join.member_id, error);
    }
    let is_leader = group.is_leader(join.member_id);
    let is_unchanged = group
        .member(join.member_id)
        .is_some_and(|member| member.protocols == join.protocols);
    match group.state() {
        State::PreparingRebalance => rejoin(group, runtime, join, "a member rejoined"),
        // The member missed its JoinGroup response.
        State::CompletingRebalance if is_unchanged => resend_response(group, runtime, &join, is_leader),
        State::CompletingRebalance => rejoin(group, runtime, join, "a member's metadata changed"),
        // The leader rejoins to trigger a rebalance, for example after topics change.
        State::Stable if is_leader => rejoin(group, runtime, join, "the leader rejoined"),
        State::Stable if is_unchanged => resend_response(group, runtime, &join, false),
        State::Stable => rejoin(group, runtime, join, "a member's metadata changed"),
        State::Empty => reject(runtime, join.token, join.member_id, ResponseError::UnknownMemberId),
    }
}

/// Adds a new member, whose join waits for the next generation.
fn add_member(group: &mut ClassicGroup, runtime: &mut Runtime, join: Join<'_>, member_id: Arc<str>) {
    if group.size() == 0 {
        group.protocol_type = Some(join.protocol_type.into());
    }
    if group.is_initial_rebalance() {
        group.new_member_added = true;
    }
    group.add(Member {
        id: Arc::clone(&member_id),
        instance_id: join.instance_id.map(Into::into),
        client_id: join.client.id.into(),
        client_host: join.client.host.into(),
        rebalance_timeout_ms: join.rebalance_timeout_ms,
        session_timeout_ms: join.session_timeout_ms,
        protocols: join.protocols,
        assignment: Bytes::new(),
        awaiting_join: Some(join.token),
        awaiting_sync: None,
        is_new: true,
        session_timer: None,
        charge: runtime.config.member_memory.new_charge(),
    });
    // The member cannot heartbeat until it gets its response, but must still expire if the client has died.
    rebalance::restart_session(group, runtime, &member_id, NEW_MEMBER_JOIN_TIMEOUT_MS);
    rebalance::prepare_or_complete(group, runtime, "a member joined");
}

/// Updates an existing member, whose join waits for the next generation.
fn rejoin(group: &mut ClassicGroup, runtime: &mut Runtime, join: Join<'_>, reason: &str) {
    update_member(group, runtime, join.member_id, join);
    rebalance::prepare_or_complete(group, runtime, reason);
}

/// Updates a member from its JoinGroup request.
pub(crate) fn update_member(group: &mut ClassicGroup, runtime: &mut Runtime, member_id: &str, join: Join<'_>) {
    group.set_protocols(member_id, join.protocols);
    if let Some(member) = group.member_mut(member_id) {
        member.rebalance_timeout_ms = join.rebalance_timeout_ms;
        member.session_timeout_ms = join.session_timeout_ms;
    }
    if let Some(replaced) = group.set_awaiting_join(member_id, Some(join.token)) {
        reject(runtime, replaced, member_id, ResponseError::RebalanceInProgress);
    }
}

fn resend_response(group: &ClassicGroup, runtime: &mut Runtime, join: &Join<'_>, with_members: bool) {
    let response = join_response(group, join.member_id, with_members);
    runtime.respond(join.token, Response::JoinGroup(response));
}

/// Builds the JoinGroup response for a member of the current generation.
pub(crate) fn join_response(group: &ClassicGroup, member_id: &str, with_members: bool) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_generation_id(group.generation)
        .with_protocol_type(group.protocol_type.as_deref().map(str_bytes))
        .with_protocol_name(group.protocol_name.as_deref().map(str_bytes))
        .with_leader(group.leader.as_deref().map(str_bytes).unwrap_or_default())
        .with_member_id(str_bytes(member_id))
        .with_members(if with_members { member_list(group) } else { Vec::new() })
}

fn member_list(group: &ClassicGroup) -> Vec<JoinGroupResponseMember> {
    let describe = |member: &Member| {
        JoinGroupResponseMember::default()
            .with_member_id(str_bytes(&member.id))
            .with_group_instance_id(member.instance_id())
            .with_metadata(member.metadata(group.protocol_name.as_deref()))
    };
    group.members().map(describe).collect()
}

/// Responds to a JoinGroup with an error.
pub(crate) fn reject(runtime: &mut Runtime, token: Token, member_id: &str, error: ResponseError) {
    let response = JoinGroupResponse::default()
        .with_member_id(str_bytes(member_id))
        .with_error_code(error.code());
    runtime.respond(token, Response::JoinGroup(response));
}
