//! Upgrades a classic group when a consumer-protocol member joins, and downgrades it when the last one leaves.
//!
//! Members keep their ids and partitions, and the generation maps to the epoch. The old records' tombstones and the new
//! records form one batch.
//!
//! Deviations from Kafka: a downgrade stores each member's owned partitions instead of its target, so that an upgrade
//! before the rebalance completes cannot reassign a partition that is still being consumed. A running or pending
//! rebalance survives migrations and restarts.

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use node::metadata::image::Image;

use super::group::ConsumerGroup;
use super::member::{ClassicProfile, CurrentAssignment, Member, OwnedPartitions, Profile};
use super::subscriptions::Subscription;
use crate::group::assigned::State;
use crate::group::assigned::epochs::{MemberState, TargetEpoch};
use crate::group::classic::{self, ClassicGroup, rebalance};
use crate::group::config::GroupConfig;
use crate::group::consumer_protocol::{self, read_assignment, read_subscription};
use crate::group::group_entry::{Group, Kind};
use crate::group::group_error::GroupError;
use crate::group::records::GroupRecordKey;
use crate::group::runtime::Runtime;
use crate::group::topics::{TopicPartition, group_by_topic_with_names, metadata_hash, resolve_topic_ids};

/// Maximum size of a downgrade's batch. A group that needs a larger batch is not downgraded: if the append were
/// rejected, the rollback would restore the departed member.
const MAX_DOWNGRADE_BYTES: usize = crate::machine::MAX_BATCH_BYTES / 2;
/// Size of a member's tombstone with a typical member id, excluding the group id.
const TOMBSTONE_BYTES: usize = 128;

/// Builds the consumer group that replaces a classic group.
///
/// # Errors
/// GROUP_ID_NOT_FOUND if the upgrade is disabled or impossible.
pub(super) fn upgrade_classic_group(
    classic: &ClassicGroup,
    image: &Image,
    config: &GroupConfig,
) -> Result<ConsumerGroup, GroupError> {
    let mut group = ConsumerGroup::new(Arc::clone(&classic.id), &config.member_memory);
    if classic.state() == classic::State::Empty {
        return Ok(group);
    }
    let reject = |reason: &str| {
        let message = format!(
            "Cannot upgrade classic group {} to the consumer protocol: {reason}.",
            classic.id
        );
        GroupError::new(ResponseError::GroupIdNotFound, message)
    };
    if !config.consumer.may_upgrade {
        return Err(reject("group.consumer.migration.policy does not allow upgrades"));
    } else if !classic.is_consumer_group() {
        return Err(reject("its protocol type is not consumer"));
    } else if classic.size() > config.consumer.max_size {
        return Err(reject("its size exceeds group.consumer.max.size"));
    }
    let members = classic.members().map(|member| read_member(classic, member, image));
    let members = members.collect::<Result<Vec<_>, _>>().map_err(reject)?;
    let mut first_owners = HashMap::new();
    for (index, member) in members.iter().enumerate() {
        for &partition in &member.assigned {
            first_owners.entry(partition).or_insert(index);
        }
    }
    let (epoch, mut needs_assignment) = (classic.generation, classic.state() != classic::State::Stable);
    for (index, member) in members.into_iter().enumerate() {
        // A partition that the leader assigned twice stays with its first owner. A cooperative member still consumes the partitions that
        // it reported and that the leader took away, until it rejoins. In both cases the member must revoke before anyone else may start.
        let (target, duplicates): (Vec<TopicPartition>, Vec<TopicPartition>) =
            member.assigned.iter().partition(|it| first_owners[*it] == index);
        let moving = member.reported.into_iter().filter(|it| !first_owners.contains_key(it));
        let revoking: OwnedPartitions = duplicates.into_iter().chain(moving).map(|it| (it, epoch)).collect();
        needs_assignment |= !revoking.is_empty();
        let current = CurrentAssignment {
            epoch,
            previous_epoch: epoch,
            state: match revoking.is_empty() {
                true => MemberState::Stable,
                false => MemberState::Revoking,
            },
            assigned: target.iter().map(|&partition| (partition, epoch)).collect(),
            revoking,
        };
        group.set_profile(&member.id, member.profile);
        group.set_target(&member.id, target);
        group.set_current(&member.id, current);
    }
    let topics = group.data.subscriptions.topics().filter_map(|name| image.topic(name));
    needs_assignment |= topics
        .flat_map(|topic| (0..topic.partitions.len() as i32).map(|index| (topic.id, index)))
        .any(|partition| !first_owners.contains_key(&partition));
    // A wrong metadata hash forces an immediate epoch bump.
    let hash = metadata_hash(group.data.subscriptions.topics(), image);
    group.set_epoch(epoch, hash ^ i64::from(needs_assignment));
    group.set_target_epoch(TargetEpoch::new(epoch, 0));
    Ok(group)
}

/// A classic member's metadata in the terms of a consumer group.
struct UpgradedMember {
    id: Arc<str>,
    profile: Profile,
    /// The leader's last assignment.
    assigned: Vec<TopicPartition>,
    /// The partitions that the member owned at its last JoinGroup.
    reported: Vec<TopicPartition>,
}

fn read_member(
    classic: &ClassicGroup,
    member: &classic::member::Member,
    image: &Image,
) -> Result<UpgradedMember, &'static str> {
    // A SyncGroup that is on its way names the selected protocol, and a consumer group expects the member's first.
    let mut protocols = member.protocols.clone();
    protocols.sort_by_key(|protocol| Some(&protocol.name) != classic.protocol_name.as_ref());
    let metadata = protocols.first().map(|it| it.metadata.clone()).unwrap_or_default();
    let subscription = read_subscription(&metadata).ok_or("a member's subscription is malformed")?;
    let mut assigned = Vec::new();
    if !member.assignment.is_empty() {
        let assignment = read_assignment(&member.assignment).ok_or("a member's assignment is malformed")?;
        if assignment.has_user_data {
            return Err("its assignor sends user data, which would be lost");
        }
        assigned = resolve_topic_ids(&assignment.partitions, image);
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
            protocols,
        }),
    };
    Ok(UpgradedMember {
        id: Arc::clone(&member.id),
        profile,
        assigned,
        reported: resolve_topic_ids(&subscription.owned, image),
    })
}

pub(super) fn should_downgrade(group: &ConsumerGroup, config: &GroupConfig) -> bool {
    config.consumer.may_downgrade
        && group.classic_member_count() == group.size()
        && (1..=config.max_size).contains(&group.size())
}

/// Downgrades a consumer group that has only classic members, and appends the records. Returns false if the group is
/// unchanged.
pub(super) fn downgrade(group: &mut Group, has_lost_members: bool, image: &Image, runtime: &mut Runtime) -> bool {
    let config = &runtime.config;
    let consumer = match &group.kind {
        Kind::Consumer(consumer) if should_downgrade(consumer, config) => consumer,
        _ => return false,
    };
    let members = consumer
        .members()
        .filter_map(|member| as_classic(member, image, config));
    let id = Arc::clone(&group.id);
    let Some(classic) = ClassicGroup::from_consumers(id, consumer.epoch(), members, runtime.now.wall_ms) else {
        return false;
    };
    let needs_rebalance = has_lost_members || consumer.state() != State::Stable;
    let mut stored = classic.to_metadata(&classic.assignment());
    // A record without a leader triggers a rebalance when it is loaded.
    stored.leader.take_if(|_| needs_rebalance);
    let mut records: Vec<_> = group.record_keys().into_iter().map(|part| (part, None)).collect();
    let stored = stored.encode();
    if stored.len() + records.len() * (group.id.len() + TOMBSTONE_BYTES) > MAX_DOWNGRADE_BYTES {
        return false;
    }
    records.push((GroupRecordKey::Classic, Some(stored)));
    tracing::info!(
        group = &*group.id,
        members = classic.size(),
        "group downgraded to the classic protocol"
    );
    group.replace_kind(Kind::Classic(classic), ResponseError::RebalanceInProgress, runtime);
    group.append_changes(records, runtime);
    if let Kind::Classic(classic) = &mut group.kind {
        rebalance::resume_group(
            classic,
            runtime,
            needs_rebalance.then_some("only classic members are left"),
        );
    }
    true
}

/// Replaces an empty consumer or streams group with a new classic group, for a classic member that is about to join.
pub(crate) fn replace_with_classic(group: &mut Group, runtime: &mut Runtime) {
    let tombstones = group.record_keys().into_iter().map(|part| (part, None)).collect();
    let classic = ClassicGroup::new(Arc::clone(&group.id), runtime.now.wall_ms);
    group.replace_kind(Kind::Classic(classic), ResponseError::RebalanceInProgress, runtime);
    group.append_changes(tombstones, runtime);
}

fn as_classic(member: &Member, image: &Image, config: &GroupConfig) -> Option<classic::member::Member> {
    let profile = &member.profile;
    let classic = profile.classic.as_ref()?;
    let owned = group_by_topic_with_names(member.current.owned(), image);
    Some(classic::member::Member {
        id: Arc::clone(&member.id),
        instance_id: profile.instance_id.clone(),
        client_id: Arc::clone(&profile.client_id),
        client_host: Arc::clone(&profile.client_host),
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: classic.protocols.clone(),
        assignment: consumer_protocol::encode_assignment(&classic.protocols, owned),
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
        session_timer: None,
        charge: config.member_memory.new_charge(),
    })
}
