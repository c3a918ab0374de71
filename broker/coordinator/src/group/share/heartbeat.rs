//! ShareGroupHeartbeat, version 1.
//!
//! Epoch 0 joins and −1 leaves. Omitted fields keep their values. The response includes the assignment if it changed or
//! if the request lists its topics. A rejected request changes nothing.
//!
//! Deviations from Kafka: a member that is waiting for partitions gets a shorter heartbeat interval. While an admin
//! request is changing the group's share state, joins get COORDINATOR_LOAD_IN_PROGRESS. Names too long for a record get
//! INVALID_REQUEST.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::group::ShareGroup;
use super::member::{NAME_OVERHEAD_BYTES, Profile};
use super::{SHARE_GROUP_TYPE, rebalance, state_requests};
use crate::group::Family;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{JOINING_EPOCH, LEAVING_EPOCH, check_member_epoch};
use crate::group::assigned::heartbeat::is_blank;
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::group_entry::{Kind, names_memory_bytes};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Client, Now, Response, Runtime, Token, str_bytes};
use crate::group::shard::{Shard, names_fit_in_record};
use crate::group::topics::{TopicPartition, group_by_topic};

/// The longest member id, in UTF-16 units: a UUID with its dashes.
const MAX_MEMBER_ID_LEN: usize = 36;

/// A heartbeat that has passed the stateless validation, which needs no coordinator lock.
#[derive(Debug)]
pub struct CheckedShareHeartbeat<'a> {
    request: &'a ShareGroupHeartbeatRequest,
    client: Client<'a>,
}

impl<'a> CheckedShareHeartbeat<'a> {
    /// Validates a request.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn new(request: &'a ShareGroupHeartbeatRequest, client: Client<'a>) -> Result<Self, GroupError> {
        if !(1..=MAX_MEMBER_ID_LEN).contains(&request.member_id.encode_utf16().count()) {
            // Kafka sends no error message here.
            return Err(ResponseError::InvalidRequest.into());
        }
        match validation_error(request, client) {
            Some(fault) => Err(GroupError::new(ResponseError::InvalidRequest, fault)),
            None => Ok(Self { request, client }),
        }
    }

    /// Validates the heartbeat against the group. Returns the member's new profile; `None` if unchanged.
    fn validate(&self, group: &ShareGroup, runtime: &Runtime) -> Result<Option<Profile>, GroupError> {
        let (request, config) = (self.request, &runtime.config);
        let before = group.member(&request.member_id);
        if before.is_none() && group.size() >= config.share.max_size {
            return Err(GroupError::group_full(Family::Share, config.share.max_size));
        }
        if request.member_epoch != JOINING_EPOCH {
            let current = &group.require_member(&request.member_id)?.current;
            let epochs = (current.epoch, current.previous_epoch);
            // Partitions are shared, so there is no ownership to check.
            check_member_epoch(request.member_epoch, epochs, || true, "rejoin")?;
        }
        let before = before.map(|before| &before.profile);
        if before.is_some_and(|before| self.is_unchanged(before)) {
            return Ok(None);
        }
        // Check the size first, because the names are sorted under the coordinator lock.
        let topic_count = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
        let memory = &config.member_memory;
        memory.check_size(topic_count * NAME_OVERHEAD_BYTES)?;
        let profile = self.updated_profile(before.unwrap_or(&Profile::default()));
        let bytes = |profile: &Profile| profile.memory_bytes(&request.member_id);
        memory.check_growth(bytes(&profile), before.map_or(0, bytes))?;
        Ok(Some(profile).filter(|profile| Some(profile) != before))
    }

    /// Whether the heartbeat leaves the profile unchanged. This common case avoids building a new one.
    fn is_unchanged(&self, before: &Profile) -> bool {
        let rack_id = self.request.rack_id.as_deref();
        (rack_id.is_none() || rack_id == before.rack_id.as_deref())
            && self.request.subscribed_topic_names.is_none()
            && (self.client.id, self.client.host) == (&before.client_id, &before.client_host)
    }

    fn updated_profile(&self, before: &Profile) -> Profile {
        let rack_id = self.request.rack_id.as_deref().map(Into::into);
        let topics = self.request.subscribed_topic_names.as_ref().map(|topics| {
            let mut topics: Vec<&str> = topics.iter().map(|topic| topic.as_str()).collect();
            topics.sort_unstable();
            topics.dedup();
            topics.into_iter().map(Into::into).collect()
        });
        Profile {
            rack_id: rack_id.or_else(|| before.rack_id.clone()),
            client_id: self.client.id.into(),
            client_host: self.client.host.into(),
            topics: topics.unwrap_or_else(|| before.topics.clone()),
        }
    }

    fn apply(&self, group: &mut ShareGroup, runtime: &mut Runtime) -> Result<ShareGroupHeartbeatResponse, GroupError> {
        let (request, member_id) = (self.request, self.request.member_id.as_str());
        let response = ShareGroupHeartbeatResponse::default().with_member_id(Some(str_bytes(member_id)));
        if request.member_epoch == LEAVING_EPOCH {
            group.require_member(member_id)?;
            rebalance::remove_member(group, member_id, runtime);
            return Ok(response.with_member_epoch(LEAVING_EPOCH));
        }
        let profile = self.validate(group, runtime)?;
        let image = runtime.image();
        let mut needs_bump = rebalance::targets_are_outdated(group, &image);
        if let Some(profile) = profile {
            let before = group.member(member_id);
            needs_bump |= before.is_none_or(|before| before.profile.topics != profile.topics);
            let id = before.map_or_else(|| member_id.into(), |before| Arc::clone(&before.id));
            group.set_profile(&id, profile);
        }
        let has_new_epoch = rebalance::maybe_bump_epoch(group, needs_bump, &image, runtime);
        rebalance::update_targets(group, &image, runtime);
        let assignment_changed = rebalance::reconcile_member(group, member_id, has_new_epoch, &image);
        state_requests::sync_states(group, &image, runtime);

        let timing = &runtime.config.share.timing;
        let session_ms = timing.session_timeout_ms(&group.id, &image);
        let mut interval_ms = timing.heartbeat_interval_ms(&group.id, &image);
        if group.epoch() != group.target_epoch() || runtime.share_orders.is_pending(&group.id) {
            interval_ms = interval_ms.min(timing.settling_heartbeat_interval_ms);
        }
        let member = group.member_mut(member_id).expect("the member exists");
        member.deadlines.set(DeadlineKind::Heartbeat, session_ms, runtime);
        let current = &member.current;
        let send_assignment = request.subscribed_topic_names.is_some() || assignment_changed;
        Ok(response
            .with_member_epoch(current.epoch)
            .with_heartbeat_interval_ms(interval_ms)
            .with_assignment(send_assignment.then(|| to_wire_assignment(&current.assigned))))
    }
}

impl Shard {
    /// Handles a ShareGroupHeartbeat. Responds after the group's pending records are committed.
    pub fn share_group_heartbeat(&mut self, token: Token, heartbeat: &CheckedShareHeartbeat<'_>, now: Now) {
        self.runtime.now = now;
        let (group_id, epoch) = (heartbeat.request.group_id.as_str(), heartbeat.request.member_epoch);
        let result = match epoch == JOINING_EPOCH && self.runtime.share_orders.has_waiter(group_id) {
            true => Err(ResponseError::CoordinatorLoadInProgress.into()),
            false => self.change_share_group(group_id, epoch == JOINING_EPOCH, |group, runtime| {
                heartbeat.apply(group, runtime)
            }),
        };
        self.finish_heartbeat(group_id, token, result, Response::ShareGroupHeartbeat);
    }

    /// Applies `change` to a group and appends the resulting records. With `may_create`, a missing group is created if
    /// `change` succeeds.
    pub(super) fn change_share_group<T>(
        &mut self,
        group_id: &str,
        may_create: bool,
        change: impl FnOnce(&mut ShareGroup, &mut Runtime) -> Result<T, GroupError>,
    ) -> Result<T, GroupError> {
        let runtime = &mut self.runtime;
        let existing = self.groups.get_mut(group_id);
        let is_being_deleted = existing
            .as_ref()
            .is_some_and(|it| it.is_being_deleted(&runtime.appends));
        if is_being_deleted || runtime.appends.len() >= MAX_PENDING_APPENDS {
            return Err(ResponseError::CoordinatorLoadInProgress.into());
        }
        let outcome = match existing.map(|group| &mut group.kind) {
            Some(Kind::Share(group)) => change(group, runtime)?,
            None if may_create => {
                if !runtime
                    .config
                    .offset_memory
                    .fits(names_memory_bytes(group_id, SHARE_GROUP_TYPE))
                {
                    return Err(GroupError::offset_memory_full());
                }
                let mut new_group = ShareGroup::new(group_id.into(), &runtime.config);
                let outcome = change(&mut new_group, runtime)?;
                let group = self.get_or_create_group(group_id);
                group.kind = Kind::Share(new_group);
                group.update_memory_charge();
                outcome
            }
            other => return Err(GroupError::not_found(Family::Share, group_id, other.is_some())),
        };
        let group = self.groups.get_mut(group_id).expect("the group exists");
        state_requests::append_changes_and_intent(group, &mut self.runtime);
        Ok(outcome)
    }
}

impl From<GroupError> for ShareGroupHeartbeatResponse {
    fn from(error: GroupError) -> Self {
        let (code, message) = error.into_wire();
        Self::default().with_error_code(code).with_error_message(message)
    }
}

fn to_wire_assignment(assigned: &[TopicPartition]) -> Assignment {
    let topics = group_by_topic(assigned.iter().copied()).into_iter();
    let topics =
        topics.map(|(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions));
    Assignment::default().with_topic_partitions(topics.collect())
}

/// Returns the reason if the request is invalid.
fn validation_error(request: &ShareGroupHeartbeatRequest, client: Client<'_>) -> Option<&'static str> {
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let names = [request.group_id.as_str(), client.id, client.host].into_iter();
    let names = names.chain(request.rack_id.as_deref());
    Some(match request.member_epoch {
        _ if is_blank(&request.member_id) => "The member id is empty.",
        _ if is_blank(&request.group_id) => "The group id is empty.",
        _ if request.rack_id.as_deref().is_some_and(is_blank) => "The rack is empty.",
        _ if !names_fit_in_record(names.chain(topics.iter().map(|topic| topic.as_str()))) => {
            "A name is longer than 32767 bytes."
        }
        JOINING_EPOCH if topics.is_empty() => "A joining member must subscribe to topics.",
        epoch if epoch < LEAVING_EPOCH => "The member epoch must be at least -1.",
        _ => return None,
    })
}
