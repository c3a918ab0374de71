//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup in a consumer group (Kafka: `classicGroupJoinToConsumerGroup` and its kin).
//!
//! A classic member sees a group in which it is never the leader. Its join is a heartbeat of the new protocol, and is answered with
//! its epoch as the generation; its sync brings its partitions; its heartbeats tell it to join again when it has a step to take.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse};

use super::group::ConsumerGroup;
use super::member::{ClassicProfile, Member, Profile};
use super::subscriptions::Subscription;
use super::{migration, rebalance, reconcile};
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::Progress;
use crate::group::classic::join::{Join, MEMBER_ID_REQUIRED_VERSION, refuse};
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::consumer_protocol::{CONSUMER, assignment_for, read_subscription};
use crate::group::group_entry::{Group, Kind};
use crate::group::runtime::{Response, Runtime, millis, str_bytes};
use crate::group::topics::{by_id, by_name};

/// Handles a JoinGroup.
pub(crate) fn join(group: &mut Group, join: &Join<'_>, runtime: &mut Runtime) {
    let member_id = match join.member_id {
        "" => runtime.new_plain_member_id(),
        own => own.into(),
    };
    match joined(group, join, &member_id, runtime) {
        Ok(response) => group.answer_when_stored(join.token, Response::JoinGroup(response), runtime),
        Err(error @ ResponseError::MemberIdRequired) => refuse(runtime, join.token, &member_id, error),
        Err(error) => refuse(runtime, join.token, "", error),
    }
}

fn joined(
    group: &mut Group,
    join: &Join<'_>,
    member_id: &Arc<str>,
    runtime: &mut Runtime,
) -> Result<JoinGroupResponse, ResponseError> {
    let Kind::Consumer(consumer) = &mut group.kind else {
        unreachable!("only joins of consumer groups come here");
    };
    let before = admit(consumer, join, member_id, runtime)?;
    let protocol = &join.protocols[0];
    // Its lists take several times their bytes once they are read.
    runtime.config.member_memory.admit_size(protocol.metadata.len())?;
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
    let news = if replaced.is_none() && before.is_some_and(|before| before.profile == profile) {
        rebalance::ProfileChange::default()
    } else {
        rebalance::enter(consumer, member_id, profile, replaced.as_deref(), runtime)
    };

    let image = runtime.image();
    rebalance::follow_topics(consumer, news.has_resubscribed, &image, runtime);
    // The last member of the new protocol has come back with the old one.
    let is_last = !was_classic && migration::is_to_downgrade(consumer, &runtime.config);
    if !is_last {
        rebalance::assign(consumer, &image, runtime);
    }
    if !is_last || consumer.epoch() == consumer.target_epoch() {
        let owned = by_id(&subscription.owned, &image);
        rebalance::step(consumer, member_id, Some(&owned), news, &image, runtime);
    }
    let member = consumer.member_mut(member_id).expect("it was there, or has entered");
    let deadlines = &mut member.deadlines;
    deadlines.clear(DeadlineKind::Join);
    deadlines.clear(DeadlineKind::Revoke);
    deadlines.set(DeadlineKind::Heartbeat, millis(join.session_timeout_ms), runtime);
    deadlines.set(DeadlineKind::Sync, millis(join.rebalance_timeout_ms), runtime);
    let response = JoinGroupResponse::default()
        .with_member_id(str_bytes(member_id))
        .with_generation_id(member.current.epoch)
        .with_protocol_type(Some(str_bytes(CONSUMER)))
        .with_protocol_name(Some(str_bytes(&protocol.name)));
    if !(is_last && migration::downgrade(group, false, &image, runtime)) {
        group.write(Vec::new(), runtime);
    }
    Ok(response)
}

/// The member that joins again, or whose place is taken.
fn admit<'a>(
    group: &'a ConsumerGroup,
    join: &Join<'_>,
    member_id: &str,
    runtime: &Runtime,
) -> Result<Option<&'a Member>, ResponseError> {
    if runtime.appends.len() >= MAX_PENDING_APPENDS {
        return Err(ResponseError::CoordinatorLoadInProgress);
    }
    rebalance::check_size(group, member_id, join.instance_id, runtime)?;
    let may_migrate = runtime.config.consumer.may_upgrade || runtime.config.consumer.may_downgrade;
    if !may_migrate || join.protocol_type != CONSUMER || !group.supports(&join.protocols) {
        return Err(ResponseError::InconsistentGroupProtocol);
    }
    match (join.member_id, join.instance_id) {
        ("", None) if join.client.api_version >= MEMBER_ID_REQUIRED_VERSION => Err(ResponseError::MemberIdRequired),
        (_, None) => Ok(group.member(member_id)),
        ("", Some(instance_id)) => Ok(group.static_member(instance_id)),
        (_, instance_id) => Ok(Some(group.identify(member_id, instance_id)?)),
    }
}

/// Handles a SyncGroup.
pub(crate) fn sync(
    group: &mut ConsumerGroup,
    request: &SyncGroupRequest,
    runtime: &mut Runtime,
) -> Result<SyncGroupResponse, ResponseError> {
    let instance_id = request.group_instance_id.as_deref();
    let (member, classic) = identify(group, &request.member_id, instance_id, request.generation_id)?;
    let differs = |asked: Option<&str>, own: &str| asked.is_some_and(|asked| asked != own);
    let own_protocol = classic.protocols.first().map_or("", |protocol| &protocol.name);
    if differs(request.protocol_type.as_deref(), CONSUMER) || differs(request.protocol_name.as_deref(), own_protocol) {
        return Err(ResponseError::InconsistentGroupProtocol);
    }
    // One that has to revoke learns from the answer what it keeps.
    if member.current.epoch != group.target_epoch() && member.current.progress != Progress::Revoking {
        return Err(ask_to_join(group, &request.member_id, runtime));
    }
    let image = runtime.image();
    let assignment = assignment_for(
        &classic.protocols,
        by_name(member.current.assigned.partitions(), &image),
    );
    let session_ms = millis(classic.session_timeout_ms);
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
/// Deviation: the group is assigned here, too, if it is due. Kafka does that only in joins and in heartbeats of the new protocol, so
/// a group of classic members alone, which may not turn into a classic one, would leave the partitions of one that left unread.
pub(crate) fn heartbeat(
    group: &mut Group,
    request: &HeartbeatRequest,
    runtime: &mut Runtime,
) -> Result<(), ResponseError> {
    let Kind::Consumer(consumer) = &mut group.kind else {
        unreachable!("only heartbeats of consumer groups come here");
    };
    let (member_id, instance_id) = (request.member_id.as_str(), request.group_instance_id.as_deref());
    let (_, classic) = identify(consumer, member_id, instance_id, request.generation_id)?;
    let session_ms = millis(classic.session_timeout_ms);
    if consumer.classic_members() == consumer.size() {
        let image = runtime.image();
        rebalance::follow_topics(consumer, false, &image, runtime);
        rebalance::assign(consumer, &image, runtime);
    }
    let member = consumer.member_mut(member_id).expect("it has just been identified");
    member.deadlines.set(DeadlineKind::Heartbeat, session_ms, runtime);
    let member = consumer.member(member_id).expect("it has just been identified");
    let has_step = member.current.epoch != consumer.target_epoch()
        || match member.current.progress {
            Progress::Stable => false,
            Progress::Revoking => true,
            Progress::Waiting => !reconcile::waits_for_others(consumer, member),
        };
    let result = match has_step {
        true => Err(ask_to_join(consumer, member_id, runtime)),
        false => Ok(()),
    };
    group.write(Vec::new(), runtime);
    result
}

/// Handles a LeaveGroup, by which members of both protocols can be removed: the result for each.
pub(crate) fn leave(
    group: &mut Group,
    identities: &[MemberIdentity],
    runtime: &mut Runtime,
) -> Vec<Result<(), ResponseError>> {
    let Kind::Consumer(consumer) = &group.kind else {
        unreachable!("only those who leave consumer groups come here");
    };
    let mut leaving = Vec::new();
    let find = |identity: &MemberIdentity| {
        let member = match (identity.member_id.as_str(), identity.group_instance_id.as_deref()) {
            ("", Some(instance_id)) => consumer
                .static_member(instance_id)
                .ok_or(ResponseError::UnknownMemberId)?,
            (member_id, instance_id) => consumer.identify(member_id, instance_id)?,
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

fn identify<'a>(
    group: &'a ConsumerGroup,
    member_id: &str,
    instance_id: Option<&str>,
    generation: i32,
) -> Result<(&'a Member, &'a ClassicProfile), ResponseError> {
    let member = group.identify(member_id, instance_id)?;
    let classic = member.profile.classic.as_ref().ok_or(ResponseError::UnknownMemberId)?;
    if generation != member.current.epoch {
        return Err(ResponseError::IllegalGeneration);
    }
    Ok((member, classic))
}

/// The member has its rebalance timeout to join again, from when it is first told.
fn ask_to_join(group: &mut ConsumerGroup, member_id: &str, runtime: &mut Runtime) -> ResponseError {
    if let Some(member) = group.member_mut(member_id) {
        let timeout_ms = millis(member.profile.rebalance_timeout_ms);
        member.deadlines.set_once(DeadlineKind::Join, timeout_ms, runtime);
    }
    ResponseError::RebalanceInProgress
}
