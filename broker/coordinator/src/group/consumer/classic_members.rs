//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup in a consumer group (Kafka: `classicGroupJoinToConsumerGroup` and
//! related methods).
//!
//! A classic member is never the leader. Its JoinGroup acts as a consumer-protocol heartbeat and returns the member
//! epoch as the generation. Its SyncGroup returns its partitions, and its Heartbeat asks it to rejoin whenever it has
//! to reconcile.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse};

use super::group::ConsumerGroup;
use super::member::{ClassicProfile, Member, Profile};
use super::subscriptions::Subscription;
use super::{migration, rebalance, reconcile};
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::MemberState;
use crate::group::classic::join::{Join, MEMBER_ID_REQUIRED_VERSION, reject};
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::consumer_protocol::{CONSUMER_PROTOCOL_TYPE, encode_assignment, read_subscription};
use crate::group::group_entry::{Group, Kind};
use crate::group::runtime::{Response, Runtime, str_bytes};
use crate::group::topics::{group_by_topic_with_names, resolve_topic_ids};

/// Handles a JoinGroup.
pub(crate) fn join(group: &mut Group, join: &Join<'_>, runtime: &mut Runtime) {
    let member_id = match join.member_id {
        "" => runtime.new_base64_member_id(),
        own => own.into(),
    };
    match try_join(group, join, &member_id, runtime) {
        Ok(response) => group.respond_after_commit(join.token, Response::JoinGroup(response), runtime),
        Err(error @ ResponseError::MemberIdRequired) => reject(runtime, join.token, &member_id, error),
        Err(error) => reject(runtime, join.token, "", error),
    }
}

fn try_join(
    group: &mut Group,
    join: &Join<'_>,
    member_id: &Arc<str>,
    runtime: &mut Runtime,
) -> Result<JoinGroupResponse, ResponseError> {
    let Kind::Consumer(consumer) = &mut group.kind else {
        unreachable!("the caller checked the group type");
    };
    let before = validate_join(consumer, join, member_id, runtime)?;
    let protocol = &join.protocols[0];
    // Check before parsing: the parsed lists take several times the encoded size.
    runtime.config.member_memory.check_size(protocol.metadata.len())?;
    let subscription = read_subscription(&protocol.metadata).ok_or(ResponseError::InconsistentGroupProtocol)?;
    let old = before.map(|before| before.profile.clone()).unwrap_or_default();
    let profile = Profile {
        instance_id: join.instance_id.map(Into::into).or(old.instance_id),
        rack_id: subscription.rack.map(Into::into).or(old.rack_id),
        client_id: join.client.id.into(),
        client_host: join.client.host.into(),
        subscription: Subscription::new(subscription.topics, ""),
        rebalance_timeout_ms: join.rebalance_timeout_ms,
        assignor: old.assignor,
        classic: Some(ClassicProfile {
            session_timeout_ms: join.session_timeout_ms,
            protocols: join.protocols.clone(),
        }),
    };
    rebalance::check_memory(member_id, &profile, before, runtime)?;
    let was_classic = before.is_none_or(Member::is_classic);
    let replaced = before.filter(|before| before.id != *member_id);
    let replaced = replaced.map(|replaced| Arc::clone(&replaced.id));
    let change = if replaced.is_none() && before.is_some_and(|before| before.profile == profile) {
        rebalance::ProfileChange::default()
    } else {
        rebalance::upsert_member(consumer, member_id, profile, replaced.as_deref(), runtime)
    };

    let image = runtime.image();
    rebalance::maybe_bump_epoch(consumer, change.has_resubscribed, &image, runtime);
    // The last consumer-protocol member has rejoined with the classic protocol.
    let is_last = !was_classic && migration::should_downgrade(consumer, &runtime.config);
    if !is_last {
        rebalance::update_targets(consumer, &image, runtime);
    }
    if !is_last || consumer.epoch() == consumer.target_epoch() {
        let owned = resolve_topic_ids(&subscription.owned, &image);
        consumer.reconcile(member_id, runtime, |group, member| {
            reconcile::next_assignment(group, member, Some(&owned), change.has_resubscribed, &image)
        });
    }
    let member = consumer.member_mut(member_id).expect("the member exists");
    let deadlines = &mut member.deadlines;
    deadlines.clear(DeadlineKind::Join);
    deadlines.clear(DeadlineKind::Revoke);
    deadlines.set(DeadlineKind::Heartbeat, join.session_timeout_ms, runtime);
    deadlines.set(DeadlineKind::Sync, join.rebalance_timeout_ms, runtime);
    let response = JoinGroupResponse::default()
        .with_member_id(str_bytes(member_id))
        .with_generation_id(member.current.epoch)
        .with_protocol_type(Some(str_bytes(CONSUMER_PROTOCOL_TYPE)))
        .with_protocol_name(Some(str_bytes(&protocol.name)));
    if !(is_last && migration::downgrade(group, false, &image, runtime)) {
        group.append_changes(Vec::new(), runtime);
    }
    Ok(response)
}

/// Validates a join. Returns the existing member that rejoins or is replaced, if any.
fn validate_join<'a>(
    group: &'a ConsumerGroup,
    join: &Join<'_>,
    member_id: &str,
    runtime: &Runtime,
) -> Result<Option<&'a Member>, ResponseError> {
    if runtime.appends.len() >= MAX_PENDING_APPENDS {
        return Err(ResponseError::CoordinatorLoadInProgress);
    }
    rebalance::check_group_size(group, member_id, join.instance_id, runtime)?;
    let may_migrate = runtime.config.consumer.may_upgrade || runtime.config.consumer.may_downgrade;
    if !may_migrate || join.protocol_type != CONSUMER_PROTOCOL_TYPE || !group.supports_protocols(&join.protocols) {
        return Err(ResponseError::InconsistentGroupProtocol);
    }
    match (join.member_id, join.instance_id) {
        ("", None) if join.client.api_version >= MEMBER_ID_REQUIRED_VERSION => Err(ResponseError::MemberIdRequired),
        (_, None) => Ok(group.member(member_id)),
        ("", Some(instance_id)) => Ok(group.static_member(instance_id)),
        (_, instance_id) => Ok(Some(group.find_member(member_id, instance_id)?)),
    }
}

/// Handles a SyncGroup.
pub(crate) fn sync(
    group: &mut ConsumerGroup,
    request: &SyncGroupRequest,
    runtime: &mut Runtime,
) -> Result<SyncGroupResponse, ResponseError> {
    let instance_id = request.group_instance_id.as_deref();
    let (member, classic) = find_classic_member(group, &request.member_id, instance_id, request.generation_id)?;
    let differs = |sent: Option<&str>, own: &str| sent.is_some_and(|sent| sent != own);
    let own_protocol = classic.protocols.first().map_or("", |protocol| &protocol.name);
    if differs(request.protocol_type.as_deref(), CONSUMER_PROTOCOL_TYPE)
        || differs(request.protocol_name.as_deref(), own_protocol)
    {
        return Err(ResponseError::InconsistentGroupProtocol);
    }
    // A revoking member needs the response to learn which partitions it keeps.
    if member.current.epoch != group.target_epoch() && member.current.state != MemberState::Revoking {
        return Err(request_rejoin(group, &request.member_id, runtime));
    }
    let image = runtime.image();
    let assignment = encode_assignment(
        &classic.protocols,
        group_by_topic_with_names(member.current.assigned.partitions(), &image),
    );
    let session_ms = classic.session_timeout_ms;
    if let Some(member) = group.member_mut(&request.member_id) {
        member.deadlines.clear(DeadlineKind::Sync);
        member.deadlines.set(DeadlineKind::Heartbeat, session_ms, runtime);
    }
    Ok(SyncGroupResponse::default()
        .with_protocol_type(request.protocol_type.as_deref().map(str_bytes))
        .with_protocol_name(request.protocol_name.as_deref().map(str_bytes))
        .with_assignment(assignment))
}

/// Handles a Heartbeat.
///
/// Deviation from Kafka: this also updates the target assignment if it is due. Kafka does so only in joins and
/// consumer-protocol heartbeats, so in a group of only classic members that cannot be downgraded, a departed member's
/// partitions would stay unassigned.
pub(crate) fn heartbeat(
    group: &mut Group,
    request: &HeartbeatRequest,
    runtime: &mut Runtime,
) -> Result<(), ResponseError> {
    let Kind::Consumer(consumer) = &mut group.kind else {
        unreachable!("the caller checked the group type");
    };
    let (member_id, instance_id) = (request.member_id.as_str(), request.group_instance_id.as_deref());
    let (_, classic) = find_classic_member(consumer, member_id, instance_id, request.generation_id)?;
    let session_ms = classic.session_timeout_ms;
    if consumer.classic_member_count() == consumer.size() {
        let image = runtime.image();
        rebalance::maybe_bump_epoch(consumer, false, &image, runtime);
        rebalance::update_targets(consumer, &image, runtime);
    }
    let member = consumer.member_mut(member_id).expect("the member exists");
    member.deadlines.set(DeadlineKind::Heartbeat, session_ms, runtime);
    let member = consumer.member(member_id).expect("the member exists");
    let must_rejoin = member.current.epoch != consumer.target_epoch()
        || match member.current.state {
            MemberState::Stable => false,
            MemberState::Revoking => true,
            MemberState::Waiting => !reconcile::has_unreleased_partitions(consumer, member),
        };
    let result = match must_rejoin {
        true => Err(request_rejoin(consumer, member_id, runtime)),
        false => Ok(()),
    };
    group.append_changes(Vec::new(), runtime);
    result
}

/// Handles a LeaveGroup, which can remove members of either protocol. Returns one result per member.
pub(crate) fn leave(
    group: &mut Group,
    identities: &[MemberIdentity],
    runtime: &mut Runtime,
) -> Vec<Result<(), ResponseError>> {
    let Kind::Consumer(consumer) = &group.kind else {
        unreachable!("the caller checked the group type");
    };
    let mut leaving = Vec::new();
    let find = |identity: &MemberIdentity| {
        let member = match (identity.member_id.as_str(), identity.group_instance_id.as_deref()) {
            ("", Some(instance_id)) => consumer
                .static_member(instance_id)
                .ok_or(ResponseError::UnknownMemberId)?,
            (member_id, instance_id) => consumer.find_member(member_id, instance_id)?,
        };
        leaving.push(Arc::clone(&member.id));
        Ok(())
    };
    let results = identities.iter().map(find).collect();
    if !leaving.is_empty() {
        rebalance::remove_members(group, &leaving, runtime);
    }
    results
}

fn find_classic_member<'a>(
    group: &'a ConsumerGroup,
    member_id: &str,
    instance_id: Option<&str>,
    generation: i32,
) -> Result<(&'a Member, &'a ClassicProfile), ResponseError> {
    let member = group.find_member(member_id, instance_id)?;
    let classic = member.profile.classic.as_ref().ok_or(ResponseError::UnknownMemberId)?;
    if generation != member.current.epoch {
        return Err(ResponseError::IllegalGeneration);
    }
    Ok((member, classic))
}

/// Returns REBALANCE_IN_PROGRESS. The first call starts the member's rebalance timeout.
fn request_rejoin(group: &mut ConsumerGroup, member_id: &str, runtime: &mut Runtime) -> ResponseError {
    if let Some(member) = group.member_mut(member_id) {
        let timeout_ms = member.profile.rebalance_timeout_ms;
        member.deadlines.set_if_absent(DeadlineKind::Join, timeout_ms, runtime);
    }
    ResponseError::RebalanceInProgress
}
