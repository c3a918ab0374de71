//! ConsumerGroupHeartbeat, versions 0–1 (Kafka: `GroupMetadataManager.consumerGroupHeartbeat`).
//!
//! Epoch 0 joins, −1 leaves, and −2 is a static member's temporary leave. Omitted fields keep their values. The
//! response includes the assignment if it changed or if the request was a full one. A rejected request changes nothing.
//!
//! Deviations from Kafka: a member that has just joined, or is waiting for partitions, gets a shorter heartbeat
//! interval. Names too long for a record get INVALID_REQUEST.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use node::metadata::image::Image;

use super::group::ConsumerGroup;
use super::member::{CurrentAssignment, Member, OwnedPartitions, Profile};
use super::rebalance::{self, ProfileChange};
use super::subscriptions::{NAME_OVERHEAD_BYTES, Subscription};
use super::{migration, reconcile, regex};
use crate::group::ConsumerConfig;
use crate::group::Family;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{JOINING_EPOCH, LEAVING_EPOCH, STATIC_LEAVE_EPOCH, check_member_epoch};
use crate::group::assigned::heartbeat::{NO_TIMEOUT, is_blank};
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::consumer_protocol::CONSUMER_PROTOCOL_TYPE;
use crate::group::group_entry::{Kind, names_memory_bytes};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Client, Now, Response, Runtime, Token, non_negative_ms, str_bytes};
use crate::group::shard::{Shard, names_fit_in_record};
use crate::group::topics::{TopicPartition, group_by_topic};

/// The first version in which members generate their own ids.
const CLIENT_MEMBER_ID_VERSION: i16 = 1;

/// A heartbeat that has passed the stateless validation, which needs no coordinator lock.
#[derive(Debug)]
pub struct CheckedHeartbeat<'a> {
    request: &'a ConsumerGroupHeartbeatRequest,
    client: Client<'a>,
    owned: Option<Vec<TopicPartition>>,
    /// The syntax error of the subscribed regex, reported only after the other checks pass.
    regex_error: Option<regex::SyntaxError>,
}

/// The changes that a validated heartbeat makes to its member.
struct MemberUpdate {
    member_id: Arc<str>,
    /// The new profile; `None` if unchanged.
    profile: Option<Profile>,
    /// The id of the static member being replaced.
    replaced: Option<Arc<str>>,
}

impl<'a> CheckedHeartbeat<'a> {
    /// Validates a request.
    ///
    /// # Errors
    /// INVALID_REQUEST, UNSUPPORTED_ASSIGNOR.
    pub fn new(
        request: &'a ConsumerGroupHeartbeatRequest,
        client: Client<'a>,
        config: &ConsumerConfig,
    ) -> Result<Self, GroupError> {
        if let Some(fault) = validation_error(request, client) {
            return Err(GroupError::new(ResponseError::InvalidRequest, fault));
        }
        let supported = || config.assignors.iter().map(|assignor| assignor.name());
        if let Some(name) = request.server_assignor.as_deref()
            && !supported().any(|supported| supported == name)
        {
            let supported = supported().collect::<Vec<_>>().join(", ");
            let message = format!("Assignor {name} is not supported. Supported assignors: {supported}.");
            return Err(GroupError::new(ResponseError::UnsupportedAssignor, message));
        }
        let owned = request.topic_partitions.as_ref().map(|topics| {
            let of_topics = topics.iter().flat_map(|topic| {
                let partitions = topic.partitions.iter();
                partitions.map(|&partition| (topic.topic_id, partition))
            });
            of_topics.collect()
        });
        let regex = request.subscribed_topic_regex.as_deref();
        Ok(Self {
            request,
            client,
            owned,
            regex_error: regex.and_then(|regex| regex::check_syntax(regex).err()),
        })
    }

    fn validate(&self, group: &ConsumerGroup, runtime: &mut Runtime) -> Result<MemberUpdate, GroupError> {
        let request = self.request;
        let instance_id = request.instance_id.as_deref();
        rebalance::check_group_size(group, &request.member_id, instance_id, runtime)?;
        let (member_id, before, replaced);
        if request.member_epoch == JOINING_EPOCH {
            // A static member that joins again with its own id has lost a response or was fenced. It replaces nobody.
            let is_rejoining = |it: &Member| {
                *it.id == *request.member_id && it.current.epoch != STATIC_LEAVE_EPOCH && !it.is_classic()
            };
            let holder = instance_id.and_then(|instance_id| group.static_member(instance_id));
            replaced = holder.filter(|holder| !is_rejoining(holder));
            if let Some(holder) =
                replaced.filter(|holder| holder.current.epoch != STATIC_LEAVE_EPOCH && !holder.is_classic())
            {
                let message = format!("The instance id is still in use by member {}.", holder.id);
                return Err(GroupError::new(ResponseError::UnreleasedInstanceId, message));
            }
            member_id = match request.member_id.as_str() {
                "" => runtime.new_base64_member_id(),
                own => own.into(),
            };
            before = replaced.or_else(|| group.member(&member_id));
        } else {
            let member = group.find_member(&request.member_id, instance_id)?;
            self.check_epoch(&member.current)?;
            (member_id, before, replaced) = (Arc::clone(&member.id), Some(member), None);
        }
        // Check the size first, because the names are sorted under the coordinator lock.
        let topic_count = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
        let memory = &runtime.config.member_memory;
        memory.check_size(topic_count * NAME_OVERHEAD_BYTES)?;
        let profile = match before {
            Some(before) if replaced.is_none() && self.is_unchanged(&before.profile) => None,
            Some(before) => {
                Some(self.updated_profile(&before.profile)).filter(|new| replaced.is_some() || *new != before.profile)
            }
            None => Some(self.updated_profile(&Profile::default())),
        };
        if let Some(profile) = &profile {
            if let Some(fault) = self.regex_error {
                let message = format!("{fault} in the regular expression `{}`", profile.subscription.regex);
                return Err(GroupError::new(ResponseError::InvalidRegularExpression, message));
            }
            rebalance::check_memory(&member_id, profile, before, runtime)?;
        }
        Ok(MemberUpdate {
            member_id,
            profile,
            replaced: replaced.map(|replaced| Arc::clone(&replaced.id)),
        })
    }

    /// Checks the request's member epoch. The previous epoch is accepted too, in case a response was lost, if the
    /// member owns only partitions that are assigned to it.
    fn check_epoch(&self, current: &CurrentAssignment) -> Result<(), GroupError> {
        let is_own = |owned: &Vec<TopicPartition>| owned.iter().all(|&partition| current.assigned.contains(partition));
        check_member_epoch(
            self.request.member_epoch,
            (current.epoch, current.previous_epoch),
            || self.owned.as_ref().is_some_and(is_own),
            "abandon its partitions and rejoin",
        )
    }

    /// Whether the heartbeat leaves the profile unchanged. This common case avoids building a new one.
    fn is_unchanged(&self, before: &Profile) -> bool {
        let request = self.request;
        let keeps = |sent: Option<&str>, before: Option<&str>| sent.is_none() || sent == before;
        keeps(request.instance_id.as_deref(), before.instance_id.as_deref())
            && keeps(request.rack_id.as_deref(), before.rack_id.as_deref())
            && keeps(request.server_assignor.as_deref(), before.assignor.as_deref())
            && [NO_TIMEOUT, before.rebalance_timeout_ms].contains(&request.rebalance_timeout_ms)
            && !self.has_subscription()
            && (self.client.id, self.client.host) == (&before.client_id, &before.client_host)
            && before.classic.is_none()
    }

    fn has_subscription(&self) -> bool {
        self.request.subscribed_topic_names.is_some() || self.request.subscribed_topic_regex.is_some()
    }

    fn updated_profile(&self, before: &Profile) -> Profile {
        let request = self.request;
        let or = |sent: Option<&str>, before: &Option<Arc<str>>| sent.map(Into::into).or_else(|| before.clone());
        let regex = request.subscribed_topic_regex.as_deref();
        let regex = regex.unwrap_or(&before.subscription.regex);
        Profile {
            instance_id: or(request.instance_id.as_deref(), &before.instance_id),
            rack_id: or(request.rack_id.as_deref(), &before.rack_id),
            client_id: self.client.id.into(),
            client_host: self.client.host.into(),
            subscription: match &request.subscribed_topic_names {
                Some(topics) => Subscription::new(topics.iter().map(|topic| topic.as_str()), regex),
                None => Subscription::new(before.subscription.topics.iter().map(|topic| &**topic), regex),
            },
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                NO_TIMEOUT => before.rebalance_timeout_ms,
                timeout_ms => timeout_ms,
            },
            assignor: or(request.server_assignor.as_deref(), &before.assignor),
            classic: None,
        }
    }

    fn apply(
        &self,
        group: &mut ConsumerGroup,
        update: MemberUpdate,
        image: &Image,
        runtime: &mut Runtime,
    ) -> ConsumerGroupHeartbeatResponse {
        let (request, member_id) = (self.request, &update.member_id);
        let change = update.profile.map_or_else(ProfileChange::default, |profile| {
            rebalance::upsert_member(group, member_id, profile, update.replaced.as_deref(), runtime)
        });
        rebalance::maybe_bump_epoch(group, change.needs_bump, image, runtime);
        rebalance::update_targets(group, image, runtime);
        let assignment_changed = group.reconcile(member_id, runtime, |group, member| {
            reconcile::next_assignment(group, member, self.owned.as_deref(), change.has_resubscribed, image)
        });

        let timing = &runtime.config.consumer.timing;
        let session_ms = timing.session_timeout_ms(&group.id, image);
        let mut interval_ms = timing.heartbeat_interval_ms(&group.id, image);
        let (epoch, now_ms) = (group.epoch(), runtime.now.monotonic_ms);
        let member = group.member_mut(member_id).expect("the member exists");
        let is_joining = request.member_epoch == JOINING_EPOCH;
        if is_joining {
            member.transient.new_until_ms = now_ms.saturating_add(non_negative_ms(interval_ms));
        }
        let expects_target = member.current.epoch != epoch || now_ms < member.transient.new_until_ms;
        if member.current.state.expects_assignment(expects_target) {
            interval_ms = interval_ms.min(timing.settling_heartbeat_interval_ms);
        }
        member.deadlines.set(DeadlineKind::Heartbeat, session_ms, runtime);
        // The member may have used the classic protocol until now.
        member.deadlines.clear(DeadlineKind::Join);
        member.deadlines.clear(DeadlineKind::Sync);

        let is_full_request =
            request.rebalance_timeout_ms != NO_TIMEOUT && self.has_subscription() && self.owned.is_some();
        let send_assignment = is_joining || is_full_request || assignment_changed;
        ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(str_bytes(member_id)))
            .with_member_epoch(member.current.epoch)
            .with_heartbeat_interval_ms(interval_ms)
            .with_assignment(send_assignment.then(|| to_wire_assignment(&member.current.assigned)))
    }
}

impl Shard {
    /// Handles a ConsumerGroupHeartbeat. Responds after the group's pending records are committed. Call
    /// [`Shard::take_lookup`] afterwards, because regex subscriptions may need resolving.
    pub fn consumer_group_heartbeat(&mut self, token: Token, heartbeat: &CheckedHeartbeat<'_>, now: Now) {
        self.runtime.now = now;
        let request = heartbeat.request;
        let result = match request.member_epoch {
            _ if self.runtime.appends.len() >= MAX_PENDING_APPENDS => {
                Err(ResponseError::CoordinatorLoadInProgress.into())
            }
            JOINING_EPOCH => self.join_consumer_group(heartbeat),
            LEAVING_EPOCH | STATIC_LEAVE_EPOCH => self.leave_consumer_group(request),
            _ => self.update_consumer_member(heartbeat),
        };
        self.finish_heartbeat(&request.group_id, token, result, Response::ConsumerGroupHeartbeat);
    }

    fn update_consumer_member(
        &mut self,
        heartbeat: &CheckedHeartbeat<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let (group, runtime) = self.consumer_group(&heartbeat.request.group_id)?;
        let update = heartbeat.validate(group, runtime)?;
        Ok(heartbeat.apply(group, update, &runtime.image(), runtime))
    }

    /// Handles a joining member. A new or upgraded group is built separately, and installed only if the member is
    /// accepted.
    fn join_consumer_group(
        &mut self,
        heartbeat: &CheckedHeartbeat<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let group_id: &str = &heartbeat.request.group_id;
        let image = self.runtime.image();
        let config = &self.runtime.config;
        let existing = self.groups.get(group_id);
        if existing.is_some_and(|group| group.is_being_deleted(&self.runtime.appends)) {
            return Err(ResponseError::CoordinatorLoadInProgress.into());
        }
        let mut new_group = match existing.map(|group| &group.kind) {
            Some(Kind::Classic(classic)) => migration::upgrade_classic_group(classic, &image, config)?,
            Some(_) => return self.update_consumer_member(heartbeat),
            None if config
                .offset_memory
                .fits(names_memory_bytes(group_id, CONSUMER_PROTOCOL_TYPE)) =>
            {
                ConsumerGroup::new(group_id.into(), &config.member_memory)
            }
            None => return Err(GroupError::offset_memory_full()),
        };
        let update = heartbeat.validate(&new_group, &mut self.runtime)?;
        rebalance::resume_deadlines(&mut new_group, &mut self.runtime);
        let response = heartbeat.apply(&mut new_group, update, &image, &mut self.runtime);
        self.install_group(group_id, Kind::Consumer(new_group), ResponseError::RebalanceInProgress);
        Ok(response)
    }

    fn leave_consumer_group(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let (group, _) = self.consumer_group(&request.group_id)?;
        let member = group.find_member(&request.member_id, request.instance_id.as_deref())?;
        let member_id = Arc::clone(&member.id);
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(str_bytes(&member_id)))
            .with_member_epoch(request.member_epoch);
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            // The replacement member starts at epoch 0, and must be able to commit for these partitions.
            let assigned = member.current.assigned.partitions();
            let away = CurrentAssignment {
                epoch: STATIC_LEAVE_EPOCH,
                assigned: assigned.map(|partition| (partition, JOINING_EPOCH)).collect(),
                revoking: OwnedPartitions::default(),
                ..member.current
            };
            group.set_current(&member_id, away);
            if let Some(member) = group.member_mut(&member_id) {
                member.deadlines.clear(DeadlineKind::Revoke);
            }
        } else if let Some(group) = self.groups.get_mut(request.group_id.as_str()) {
            rebalance::remove_members(group, &[member_id], &mut self.runtime);
        }
        Ok(response)
    }

    fn consumer_group(&mut self, group_id: &str) -> Result<(&mut ConsumerGroup, &mut Runtime), GroupError> {
        match self.groups.get_mut(group_id).map(|group| &mut group.kind) {
            Some(Kind::Consumer(group)) => Ok((group, &mut self.runtime)),
            other => Err(GroupError::not_found(Family::Consumer, group_id, other.is_some())),
        }
    }
}

impl From<GroupError> for ConsumerGroupHeartbeatResponse {
    fn from(error: GroupError) -> Self {
        let (code, message) = error.into_wire();
        Self::default().with_error_code(code).with_error_message(message)
    }
}

fn to_wire_assignment(assigned: &OwnedPartitions) -> Assignment {
    let topics = group_by_topic(assigned.partitions()).into_iter();
    let topics =
        topics.map(|(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions));
    Assignment::default().with_topic_partitions(topics.collect())
}

/// Returns the reason if the request is invalid.
fn validation_error(request: &ConsumerGroupHeartbeatRequest, client: Client<'_>) -> Option<&'static str> {
    let epoch = request.member_epoch;
    let needs_member_id =
        client.api_version >= CLIENT_MEMBER_ID_VERSION || epoch > JOINING_EPOCH || epoch == LEAVING_EPOCH;
    let optional = [&request.instance_id, &request.rack_id, &request.subscribed_topic_regex];
    let topics = request
        .subscribed_topic_names
        .iter()
        .flatten()
        .map(|topic| topic.as_str());
    let names = [
        request.group_id.as_str(),
        request.member_id.as_str(),
        client.id,
        client.host,
    ];
    let names = names
        .into_iter()
        .chain(optional.into_iter().filter_map(|name| name.as_deref()));
    Some(match epoch {
        _ if needs_member_id && is_blank(&request.member_id) => "The member id is empty.",
        _ if is_blank(&request.group_id) => "The group id is empty.",
        _ if request.instance_id.as_deref().is_some_and(is_blank) => "The instance id is empty.",
        _ if request.rack_id.as_deref().is_some_and(is_blank) => "The rack is empty.",
        _ if !names_fit_in_record(names.chain(topics)) => "A name is longer than 32767 bytes.",
        JOINING_EPOCH if request.rebalance_timeout_ms == NO_TIMEOUT => {
            "A joining member must provide a rebalance timeout."
        }
        JOINING_EPOCH if !request.topic_partitions.as_ref().is_some_and(Vec::is_empty) => {
            "A joining member must send an empty partition list."
        }
        JOINING_EPOCH if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            "A joining member must subscribe to topics or to a regular expression."
        }
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => {
            "Only a member with an instance id can leave with epoch -2."
        }
        ..STATIC_LEAVE_EPOCH => "The member epoch must be at least -2.",
        _ => return None,
    })
}
