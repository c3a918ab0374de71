//! A classic group turns into a consumer group when a member of the new protocol joins, and back when the last one leaves.
//!
//! Members keep their ids and what they hold; a generation is an epoch. The old records' tombstones and the new records are one batch.
//!
//! Deviations: in the classic group members are noted with what they hold, where Kafka notes their targets, so that a second turn
//! before the rebalance has ended gives no partition away that is still read. A rebalance that was running, or is needed, is not
//! forgotten in a turn or a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use node::metadata::image::Image;

use super::group::{ConsumerGroup, State};
use super::member::{ClassicProfile, Current, Held, Member, Profile};
use super::subscriptions::Subscription;
use crate::group::assigned::epochs::{Progress, TargetEpoch};
use crate::group::classic::{self, ClassicGroup, rebalance};
use crate::group::config::GroupConfig;
use crate::group::consumer_protocol::{self, read_assignment, read_subscription};
use crate::group::group_entry::{Group, Kind};
use crate::group::group_error::GroupError;
use crate::group::records::Part;
use crate::group::runtime::Runtime;
use crate::group::topics::{by_id, by_name, metadata_hash};

const LOG_TARGET: &str = "broker::group::consumer::migration";

/// A group whose turn takes a larger batch stays as it is: were that refused, the member that has left would be back.
const MAX_DOWNGRADE_BYTES: usize = crate::machine::MAX_BATCH_BYTES / 2;
/// What a member's tombstone takes beside the group's id, with a usual member id.
const TOMBSTONE_BYTES: usize = 128;

/// The consumer group that a classic one would turn into.
///
/// # Errors
/// GROUP_ID_NOT_FOUND: it may not, or cannot.
pub(super) fn upgraded(
    classic: &ClassicGroup,
    image: &Image,
    config: &GroupConfig,
) -> Result<ConsumerGroup, GroupError> {
    let mut group = ConsumerGroup::new(Arc::clone(&classic.id), &config.member_memory);
    if classic.state() == classic::State::Empty {
        return Ok(group);
    }
    let refused = |why: &str| {
        let message = format!(
            "Cannot upgrade classic group {} to the consumer protocol: {why}.",
            classic.id
        );
        GroupError::new(ResponseError::GroupIdNotFound, message)
    };
    if !config.consumer.may_upgrade {
        return Err(refused("group.consumer.migration.policy does not allow upgrades"));
    } else if !classic.is_consumer_group() {
        return Err(refused("its protocol type is not consumer"));
    } else if classic.size() > config.consumer.max_size {
        return Err(refused("its size exceeds group.consumer.max.size"));
    }
    for member in classic.members() {
        take_over(&mut group, classic, member, image).map_err(refused)?;
    }
    // With a hash that does not fit, the next epoch begins at once.
    let is_rebalancing = classic.state() != classic::State::Stable;
    let hash = metadata_hash(group.subscriptions.topics(), image);
    group.set_epoch(classic.generation, hash ^ i64::from(is_rebalancing));
    group.set_target_epoch(TargetEpoch {
        number: classic.generation,
        made_ms: 0,
    });
    Ok(group)
}

fn take_over(
    group: &mut ConsumerGroup,
    classic: &ClassicGroup,
    member: &classic::member::Member,
    image: &Image,
) -> Result<(), &'static str> {
    let mut protocols = member.protocols.iter();
    let chosen = protocols.find(|protocol| Some(&protocol.name) == classic.protocol_name.as_ref());
    let subscription = chosen
        .or(member.protocols.first())
        .and_then(|protocol| read_subscription(&protocol.metadata))
        .ok_or("a member's subscription is malformed")?;
    let mut held = Vec::new();
    let mut target = Vec::new();
    if member.assignment.is_empty() && classic.state() != classic::State::Stable {
        // A rebalance that was begun anew has dropped the assignments, and a cooperative member reads on.
        held = by_id(&subscription.owned, image);
    } else if !member.assignment.is_empty() {
        let assignment = read_assignment(&member.assignment).ok_or("a member's assignment is malformed")?;
        if assignment.has_user_data {
            return Err("its assignor sends user data, which would be lost");
        }
        held = by_id(&assignment.partitions, image);
        target.clone_from(&held);
    }
    let profile = Profile {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack.map(Into::into),
        client_id: Arc::clone(&member.client_id),
        client_host: Arc::clone(&member.client_host),
        subscription: Subscription::new(subscription.topics, ""),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        assignor: None,
        classic: Some(ClassicProfile {
            session_timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
    };
    let epoch = classic.generation;
    let current = Current {
        epoch,
        previous_epoch: epoch,
        progress: Progress::Stable,
        assigned: held.iter().map(|&partition| (partition, epoch)).collect(),
        revoking: Held::default(),
    };
    group.set_profile(&member.id, profile);
    group.set_target(&member.id, target);
    group.set_current(&member.id, current);
    Ok(())
}

/// Whether a group, as it is, is to turn into a classic one.
pub(super) fn is_to_downgrade(group: &ConsumerGroup, config: &GroupConfig) -> bool {
    config.consumer.may_downgrade
        && group.classic_members() == group.size()
        && (1..=config.max_size).contains(&group.size())
}

/// Turns a consumer group of classic members into a classic group, and writes that; false where it stays as it is.
pub(super) fn downgrade(group: &mut Group, has_lost_members: bool, image: &Image, runtime: &mut Runtime) -> bool {
    let config = &runtime.config;
    let consumer = match &group.kind {
        Kind::Consumer(consumer) if is_to_downgrade(consumer, config) => consumer,
        _ => return false,
    };
    let members = consumer
        .members()
        .filter_map(|member| as_classic(member, image, config));
    let id = Arc::clone(&group.id);
    let Some(classic) = ClassicGroup::of_consumers(id, consumer.epoch(), members, runtime.now.wall_ms) else {
        return false;
    };
    let needs_rebalance = has_lost_members || consumer.state() != State::Stable;
    let assignment = classic
        .members()
        .map(|member| (Arc::clone(&member.id), member.assignment.clone()));
    let mut stored = classic.to_metadata(&assignment.collect::<BTreeMap<_, _>>());
    // Whoever loads a group without a leader has it rebalance.
    stored.leader.take_if(|_| needs_rebalance);
    let mut records: Vec<_> = group.parts().into_iter().map(|part| (part, None)).collect();
    let stored = stored.encode();
    if stored.len() + records.len() * (group.id.len() + TOMBSTONE_BYTES) > MAX_DOWNGRADE_BYTES {
        return false;
    }
    records.push((Part::Classic, Some(stored)));
    tracing::info!(
        target: LOG_TARGET,
        group = &*group.id,
        members = classic.size(),
        "group downgraded to the classic protocol"
    );
    group.turn_into(Kind::Classic(classic), ResponseError::RebalanceInProgress, runtime);
    group.write(records, runtime);
    if let Kind::Classic(classic) = &mut group.kind {
        rebalance::resume(
            classic,
            runtime,
            needs_rebalance.then_some("only classic members are left"),
        );
    }
    true
}

/// Turns a consumer or streams group without members into a new classic group, for a member that is about to join.
pub(crate) fn give_way(group: &mut Group, runtime: &mut Runtime) {
    let tombstones = group.parts().into_iter().map(|part| (part, None)).collect();
    let classic = ClassicGroup::new(Arc::clone(&group.id), runtime.now.wall_ms);
    group.turn_into(Kind::Classic(classic), ResponseError::RebalanceInProgress, runtime);
    group.write(tombstones, runtime);
}

fn as_classic(member: &Member, image: &Image, config: &GroupConfig) -> Option<classic::member::Member> {
    let profile = &member.profile;
    let classic = profile.classic.as_ref()?;
    let held = by_name(member.current.held(), image);
    Some(classic::member::Member {
        id: Arc::clone(&member.id),
        instance_id: profile.instance_id.clone(),
        client_id: Arc::clone(&profile.client_id),
        client_host: Arc::clone(&profile.client_host),
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: classic.protocols.clone(),
        assignment: consumer_protocol::assignment_for(&classic.protocols, held),
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
        session_timer: None,
        charge: config.member_memory.charge(),
    })
}
