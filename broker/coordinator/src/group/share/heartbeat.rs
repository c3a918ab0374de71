//! ShareGroupHeartbeat, version 1.
//!
//! Epoch 0 joins, −1 leaves. What a request leaves out is as it was. The answer has the member's partitions where they have changed, or
//! where the request names its topics. A refused request changes nothing.
//!
//! Deviations: a member that waits for partitions is asked to come back sooner than the others. While an administrator's change of the
//! group's states is under way nobody joins: COORDINATOR_LOAD_IN_PROGRESS. Names longer than a record can hold: INVALID_REQUEST.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::group::ShareGroup;
use super::member::{Member, NAME_BYTES, Profile};
use super::{SHARE, rebalance, state_requests};
use crate::group::assigned::Family;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{JOINING_EPOCH, LEAVING_EPOCH, check_member_epoch};
use crate::group::assigned::heartbeat::is_blank;
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::group_entry::{Kind, names_bytes};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Client, Now, Response, Runtime, Token, millis, str_bytes};
use crate::group::shard::{Shard, are_storable};
use crate::group::topics::{TopicPartition, by_topic};

/// The longest member id, in UTF-16 units: a UUID with its dashes.
const MAX_MEMBER_ID: usize = 36;

/// A heartbeat that makes sense by itself. Checking needs no coordinator, and no lock.
#[derive(Debug)]
pub struct CheckedShareHeartbeat<'a> {
    request: &'a ShareGroupHeartbeatRequest,
    client: Client<'a>,
}

impl<'a> CheckedShareHeartbeat<'a> {
    /// Checks a request.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn new(request: &'a ShareGroupHeartbeatRequest, client: Client<'a>) -> Result<Self, GroupError> {
        if !(1..=MAX_MEMBER_ID).contains(&request.member_id.encode_utf16().count()) {
            // Kafka has no words for this one.
            return Err(ResponseError::InvalidRequest.into());
        }
        match fault(request, client) {
            Some(fault) => Err(GroupError::new(ResponseError::InvalidRequest, fault)),
            None => Ok(Self { request, client }),
        }
    }

    /// Whether the member is let in, and who it is from now on; `None` where it is as it was.
    fn admit(&self, group: &ShareGroup, runtime: &Runtime) -> Result<Option<Profile>, GroupError> {
        let (request, config) = (self.request, &runtime.config);
        let before = group.member(&request.member_id);
        if before.is_none() && group.size() >= config.share.max_size {
            return Err(GroupError::full(Family::Share, config.share.max_size));
        }
        if request.member_epoch != JOINING_EPOCH {
            let current = &identify(group, &request.member_id)?.current;
            let epochs = (current.epoch, current.previous_epoch);
            // Partitions are shared, so it cannot claim another's.
            check_member_epoch(request.member_epoch, epochs, || true, "rejoin")?;
        }
        let before = before.map(|before| &before.profile);
        if before.is_some_and(|before| self.says_nothing_new(before)) {
            return Ok(None);
        }
        // Before the names are sorted, for which the coordinator is held.
        let named = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
        let memory = &config.member_memory;
        memory.admit_size(named * NAME_BYTES).map_err(GroupError::too_large)?;
        let profile = self.profile(before.unwrap_or(&Profile::default()));
        let bytes = |profile: &Profile| profile.bytes(&request.member_id);
        let admitted = memory.admit(bytes(&profile), before.map_or(0, bytes));
        admitted.map_err(GroupError::too_large)?;
        Ok(Some(profile).filter(|profile| Some(profile) != before))
    }

    /// Whether it is the usual heartbeat, for which nothing has to be built.
    fn says_nothing_new(&self, before: &Profile) -> bool {
        let rack_id = self.request.rack_id.as_deref();
        (rack_id.is_none() || rack_id == before.rack_id.as_deref())
            && self.request.subscribed_topic_names.is_none()
            && (self.client.id, self.client.host) == (&before.client_id, &before.client_host)
    }

    fn profile(&self, before: &Profile) -> Profile {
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

    fn carry_out(
        &self,
        group: &mut ShareGroup,
        runtime: &mut Runtime,
    ) -> Result<ShareGroupHeartbeatResponse, GroupError> {
        let (request, member_id) = (self.request, self.request.member_id.as_str());
        let response = ShareGroupHeartbeatResponse::default().with_member_id(Some(str_bytes(member_id)));
        if request.member_epoch == LEAVING_EPOCH {
            identify(group, member_id)?;
            rebalance::remove_member(group, member_id, runtime);
            return Ok(response.with_member_epoch(LEAVING_EPOCH));
        }
        let profile = self.admit(group, runtime)?;
        let image = runtime.image();
        let mut needs_epoch = rebalance::targets_are_outdated(group, &image);
        if let Some(profile) = profile {
            let before = group.member(member_id);
            needs_epoch |= before.is_none_or(|before| before.profile.topics != profile.topics);
            let id = before.map_or_else(|| member_id.into(), |before| Arc::clone(&before.id));
            group.set_profile(&id, profile);
        }
        let has_new_epoch = rebalance::follow_topics(group, needs_epoch, &image, runtime);
        rebalance::assign(group, &image, runtime);
        let has_other_partitions = rebalance::step(group, member_id, has_new_epoch, &image);
        state_requests::tend(group, &image, runtime);

        let timing = &runtime.config.share.timing;
        let session_ms = timing.session_timeout_ms(&group.id, &image);
        let mut interval_ms = timing.heartbeat_interval_ms(&group.id, &image);
        if group.epoch() != group.target_epoch() || runtime.share_orders.is_under_way(&group.id) {
            interval_ms = interval_ms.min(timing.settling_heartbeat_interval_ms);
        }
        let deadlines = group.deadlines(member_id).expect("it was there, or has entered");
        deadlines.set(DeadlineKind::Heartbeat, millis(session_ms), runtime);
        let current = &identify(group, member_id)?.current;
        let tells_partitions = request.subscribed_topic_names.is_some() || has_other_partitions;
        Ok(response
            .with_member_epoch(current.epoch)
            .with_heartbeat_interval_ms(interval_ms)
            .with_assignment(tells_partitions.then(|| assignment(&current.assigned))))
    }
}

impl Shard {
    /// Handles a ShareGroupHeartbeat. Answered once all that the answer rests on is committed.
    pub fn share_group_heartbeat(&mut self, token: Token, heartbeat: &CheckedShareHeartbeat<'_>, now: Now) {
        self.runtime.now = now;
        let (group_id, epoch) = (heartbeat.request.group_id.as_str(), heartbeat.request.member_epoch);
        let result = match epoch == JOINING_EPOCH && self.runtime.share_orders.is_awaited(group_id) {
            true => Err(ResponseError::CoordinatorLoadInProgress.into()),
            false => self.change_share_group(group_id, epoch == JOINING_EPOCH, |group, runtime| {
                heartbeat.carry_out(group, runtime)
            }),
        };
        self.answer_heartbeat(group_id, token, result, Response::ShareGroupHeartbeat);
    }

    /// Changes a group, and appends what has changed. One that `may_make` is made aside, and takes its place unless the change is refused.
    pub(super) fn change_share_group<T>(
        &mut self,
        group_id: &str,
        may_make: bool,
        change: impl FnOnce(&mut ShareGroup, &mut Runtime) -> Result<T, GroupError>,
    ) -> Result<T, GroupError> {
        let runtime = &mut self.runtime;
        let known = self.groups.get_mut(group_id);
        let is_being_deleted = known.as_ref().is_some_and(|it| it.is_being_deleted(&runtime.appends));
        if is_being_deleted || runtime.appends.len() >= MAX_PENDING_APPENDS {
            return Err(ResponseError::CoordinatorLoadInProgress.into());
        }
        let outcome = match known.map(|group| &mut group.kind) {
            Some(Kind::Share(group)) => change(group, runtime)?,
            None if may_make => {
                if !runtime.config.offset_memory.has_room(names_bytes(group_id, SHARE)) {
                    return Err(GroupError::no_room());
                }
                let mut made = ShareGroup::new(group_id.into(), &runtime.config);
                let outcome = change(&mut made, runtime)?;
                let group = self.group_or_new(group_id);
                group.kind = Kind::Share(made);
                group.weigh();
                outcome
            }
            other => return Err(GroupError::no_group(Family::Share, group_id, other.is_some())),
        };
        let group = self.groups.get_mut(group_id).expect("it was there, or is made");
        state_requests::write(group, &mut self.runtime);
        Ok(outcome)
    }

    /// Answers once all that the group has written is committed.
    pub(super) fn answer_for_share_group(&mut self, group_id: &str, token: Token, response: Response) {
        match self.groups.get(group_id) {
            Some(group) => group.answer_when_stored(token, response, &mut self.runtime),
            None => self.runtime.respond(token, response),
        }
    }
}

impl From<GroupError> for ShareGroupHeartbeatResponse {
    fn from(refusal: GroupError) -> Self {
        let (code, message) = refusal.into_wire();
        Self::default().with_error_code(code).with_error_message(message)
    }
}

fn identify<'a>(group: &'a ShareGroup, member_id: &str) -> Result<&'a Member, GroupError> {
    group
        .member(member_id)
        .ok_or_else(|| GroupError::no_member(&group.id, member_id))
}

fn assignment(assigned: &[TopicPartition]) -> Assignment {
    let topics = by_topic(assigned.iter().copied()).into_iter();
    let topics =
        topics.map(|(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions));
    Assignment::default().with_topic_partitions(topics.collect())
}

/// Why a request is no valid one.
fn fault(request: &ShareGroupHeartbeatRequest, client: Client<'_>) -> Option<&'static str> {
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let names = [request.group_id.as_str(), client.id, client.host].into_iter();
    let names = names.chain(request.rack_id.as_deref());
    Some(match request.member_epoch {
        _ if is_blank(&request.member_id) => "The member id is empty.",
        _ if is_blank(&request.group_id) => "The group id is empty.",
        _ if request.rack_id.as_deref().is_some_and(is_blank) => "The rack is empty.",
        _ if !are_storable(names.chain(topics.iter().map(|topic| topic.as_str()))) => {
            "A name is longer than 32767 bytes."
        }
        JOINING_EPOCH if topics.is_empty() => "A joining member must subscribe to topics.",
        epoch if epoch < LEAVING_EPOCH => "The member epoch must be at least -1.",
        _ => return None,
    })
}
