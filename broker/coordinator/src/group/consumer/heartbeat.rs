//! ConsumerGroupHeartbeat, versions 0–1 (Kafka: `GroupMetadataManager.consumerGroupHeartbeat`).
//!
//! Epoch 0 joins, −1 leaves, −2 leaves a static member's place open. What a request leaves out is as it was. The answer has the
//! member's partitions where they have changed, or where the request said everything. A refused request changes nothing.
//!
//! Deviations: a member that has just joined, or waits for partitions, is asked to come back sooner than the others. Names longer
//! than a record can hold: INVALID_REQUEST.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use node::metadata::image::Image;

use super::config::ConsumerConfig;
use super::group::ConsumerGroup;
use super::member::{Current, Held, Profile};
use super::rebalance::{self, ProfileChange};
use super::subscriptions::{NAME_BYTES, Subscription};
use super::{migration, regex};
use crate::group::assigned::Family;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{AWAY_EPOCH, JOINING_EPOCH, LEAVING_EPOCH, check_member_epoch};
use crate::group::assigned::heartbeat::{NO_TIMEOUT, is_blank};
use crate::group::config::MAX_PENDING_APPENDS;
use crate::group::consumer_protocol::CONSUMER;
use crate::group::group_entry::{Kind, names_bytes};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Client, Now, Response, Runtime, Token, millis, str_bytes};
use crate::group::shard::{Shard, are_storable};
use crate::group::topics::{TopicPartition, by_topic};

/// The version from which on members choose their ids.
const OWN_MEMBER_ID_VERSION: i16 = 1;

/// A heartbeat that makes sense by itself. Checking needs no coordinator, and no lock.
#[derive(Debug)]
pub struct CheckedHeartbeat<'a> {
    request: &'a ConsumerGroupHeartbeatRequest,
    client: Client<'a>,
    owned: Option<Vec<TopicPartition>>,
    /// What is wrong with its regular expression; that counts last.
    regex_fault: Option<regex::SyntaxError>,
}

/// What a heartbeat that is let in does to its member.
struct Admitted {
    member_id: Arc<str>,
    /// `None` where it is as it was.
    profile: Option<Profile>,
    /// The static member whose place it takes.
    replaced: Option<Arc<str>>,
}

impl<'a> CheckedHeartbeat<'a> {
    /// Checks a request.
    ///
    /// # Errors
    /// INVALID_REQUEST, UNSUPPORTED_ASSIGNOR.
    pub fn new(
        request: &'a ConsumerGroupHeartbeatRequest,
        client: Client<'a>,
        config: &ConsumerConfig,
    ) -> Result<Self, GroupError> {
        if let Some(fault) = fault(request, client) {
            return Err(GroupError::new(ResponseError::InvalidRequest, fault));
        }
        let served = || config.assignors.iter().map(|assignor| assignor.name());
        if let Some(name) = request.server_assignor.as_deref()
            && !served().any(|served| served == name)
        {
            let served = served().collect::<Vec<_>>().join(", ");
            let message = format!("Assignor {name} is not supported. Supported assignors: {served}.");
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
            regex_fault: regex.and_then(|regex| regex::check(regex).err()),
        })
    }

    fn admit(&self, group: &ConsumerGroup, runtime: &mut Runtime) -> Result<Admitted, GroupError> {
        let request = self.request;
        let instance_id = request.instance_id.as_deref();
        rebalance::check_size(group, &request.member_id, instance_id, runtime)?;
        let (member_id, before, replaced);
        if request.member_epoch == JOINING_EPOCH {
            replaced = instance_id.and_then(|instance_id| group.static_member(instance_id));
            if let Some(holder) = replaced.filter(|holder| holder.current.epoch != AWAY_EPOCH && !holder.is_classic()) {
                let message = format!("The instance id is still in use by member {}.", holder.id);
                return Err(GroupError::new(ResponseError::UnreleasedInstanceId, message));
            }
            member_id = match request.member_id.as_str() {
                "" => runtime.new_plain_member_id(),
                own => own.into(),
            };
            before = replaced.or_else(|| group.member(&member_id));
        } else {
            let member = group.identify(&request.member_id, instance_id)?;
            self.check_epoch(&member.current)?;
            (member_id, before, replaced) = (Arc::clone(&member.id), Some(member), None);
        }
        // Before the names are sorted, for which the coordinator is held.
        let named = request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
        let memory = &runtime.config.member_memory;
        memory.admit_size(named * NAME_BYTES).map_err(GroupError::too_large)?;
        let profile = match before {
            Some(before) if replaced.is_none() && self.says_nothing_new(&before.profile) => None,
            Some(before) => {
                Some(self.profile(&before.profile)).filter(|new| replaced.is_some() || *new != before.profile)
            }
            None => Some(self.profile(&Profile::default())),
        };
        if let Some(profile) = &profile {
            if let Some(fault) = self.regex_fault {
                let message = format!("{fault} in the regular expression `{}`", profile.subscription.regex);
                return Err(GroupError::new(ResponseError::InvalidRegularExpression, message));
            }
            rebalance::check_memory(&member_id, profile, before, runtime)?;
        }
        Ok(Admitted {
            member_id,
            profile,
            replaced: replaced.map(|replaced| Arc::clone(&replaced.id)),
        })
    }

    /// A member that has missed the answer with its epoch is let through, if it reads nothing that is not its own.
    fn check_epoch(&self, current: &Current) -> Result<(), GroupError> {
        let is_own = |owned: &Vec<TopicPartition>| owned.iter().all(|&partition| current.assigned.contains(partition));
        check_member_epoch(
            self.request.member_epoch,
            (current.epoch, current.previous_epoch),
            || self.owned.as_ref().is_some_and(is_own),
            "abandon its partitions and rejoin",
        )
    }

    /// Whether it is the usual heartbeat, for which nothing has to be built.
    fn says_nothing_new(&self, before: &Profile) -> bool {
        let request = self.request;
        let keeps = |said: Option<&str>, before: Option<&str>| said.is_none() || said == before;
        keeps(request.instance_id.as_deref(), before.instance_id.as_deref())
            && keeps(request.rack_id.as_deref(), before.rack_id.as_deref())
            && keeps(request.server_assignor.as_deref(), before.assignor.as_deref())
            && [NO_TIMEOUT, before.rebalance_timeout_ms].contains(&request.rebalance_timeout_ms)
            && !self.says_subscription()
            && (self.client.id, self.client.host) == (&before.client_id, &before.client_host)
            && before.classic.is_none()
    }

    fn says_subscription(&self) -> bool {
        self.request.subscribed_topic_names.is_some() || self.request.subscribed_topic_regex.is_some()
    }

    fn profile(&self, before: &Profile) -> Profile {
        let request = self.request;
        let or = |said: Option<&str>, before: &Option<Arc<str>>| said.map(Into::into).or_else(|| before.clone());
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

    fn carry_out(
        &self,
        group: &mut ConsumerGroup,
        admitted: Admitted,
        image: &Image,
        runtime: &mut Runtime,
    ) -> ConsumerGroupHeartbeatResponse {
        let (request, member_id) = (self.request, &admitted.member_id);
        let news = admitted.profile.map_or_else(ProfileChange::default, |profile| {
            rebalance::enter(group, member_id, profile, admitted.replaced.as_deref(), runtime)
        });
        rebalance::follow_topics(group, news.needs_epoch, image, runtime);
        rebalance::assign(group, image, runtime);
        let has_other_partitions = rebalance::step(group, member_id, self.owned.as_deref(), news, image, runtime);

        let timing = &runtime.config.consumer.timing;
        let session_ms = timing.session_timeout_ms(&group.id, image);
        let mut interval_ms = timing.heartbeat_interval_ms(&group.id, image);
        let (epoch, now_ms) = (group.epoch(), runtime.now.monotonic_ms);
        let member = group.member_mut(member_id).expect("it was there, or has entered");
        let is_joining = request.member_epoch == JOINING_EPOCH;
        if is_joining {
            member.new_until_ms = now_ms.saturating_add(millis(interval_ms));
        }
        let expects_another = member.current.epoch != epoch || now_ms < member.new_until_ms;
        if member.current.progress.is_settling(expects_another) {
            interval_ms = interval_ms.min(timing.settling_heartbeat_interval_ms);
        }
        member
            .deadlines
            .set(DeadlineKind::Heartbeat, millis(session_ms), runtime);
        // It may have spoken the classic protocol until now.
        member.deadlines.clear(DeadlineKind::Join);
        member.deadlines.clear(DeadlineKind::Sync);

        let says_all = request.rebalance_timeout_ms != NO_TIMEOUT && self.says_subscription() && self.owned.is_some();
        let tells_partitions = is_joining || says_all || has_other_partitions;
        ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(str_bytes(member_id)))
            .with_member_epoch(member.current.epoch)
            .with_heartbeat_interval_ms(interval_ms)
            .with_assignment(tells_partitions.then(|| assignment(&member.current.assigned)))
    }
}

impl Shard {
    /// Handles a ConsumerGroupHeartbeat. Answered once all that the answer rests on is committed. Afterwards the group may want
    /// its regular expressions looked up: [`Shard::take_lookup`].
    pub fn consumer_group_heartbeat(&mut self, token: Token, heartbeat: &CheckedHeartbeat<'_>, now: Now) {
        self.runtime.now = now;
        let request = heartbeat.request;
        let result = match request.member_epoch {
            _ if self.runtime.appends.len() >= MAX_PENDING_APPENDS => {
                Err(ResponseError::CoordinatorLoadInProgress.into())
            }
            JOINING_EPOCH => self.join_consumer_group(heartbeat),
            LEAVING_EPOCH | AWAY_EPOCH => self.leave_consumer_group(request),
            _ => self.go_on(heartbeat),
        };
        self.answer_heartbeat(&request.group_id, token, result, Response::ConsumerGroupHeartbeat);
    }

    fn go_on(&mut self, heartbeat: &CheckedHeartbeat<'_>) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let (group, runtime) = self.consumer_group(&heartbeat.request.group_id)?;
        let admitted = heartbeat.admit(group, runtime)?;
        Ok(heartbeat.carry_out(group, admitted, &runtime.image(), runtime))
    }

    /// Where there is no consumer group, one is made aside, and takes its place once the member is let in.
    fn join_consumer_group(
        &mut self,
        heartbeat: &CheckedHeartbeat<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let group_id: &str = &heartbeat.request.group_id;
        let image = self.runtime.image();
        let config = &self.runtime.config;
        let known = self.groups.get(group_id);
        if known.is_some_and(|group| group.is_being_deleted(&self.runtime.appends)) {
            return Err(ResponseError::CoordinatorLoadInProgress.into());
        }
        let mut made = match known.map(|group| &group.kind) {
            Some(Kind::Classic(classic)) => migration::upgraded(classic, &image, config)?,
            Some(_) => return self.go_on(heartbeat),
            None if config.offset_memory.has_room(names_bytes(group_id, CONSUMER)) => {
                ConsumerGroup::new(group_id.into(), &config.member_memory)
            }
            None => return Err(GroupError::no_room()),
        };
        let admitted = heartbeat.admit(&made, &mut self.runtime)?;
        rebalance::resume(&mut made, &mut self.runtime);
        let response = heartbeat.carry_out(&mut made, admitted, &image, &mut self.runtime);
        self.install_group(group_id, Kind::Consumer(made), ResponseError::RebalanceInProgress);
        Ok(response)
    }

    fn leave_consumer_group(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let (group, _) = self.consumer_group(&request.group_id)?;
        let member = group.identify(&request.member_id, request.instance_id.as_deref())?;
        let member_id = Arc::clone(&member.id);
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(str_bytes(&member_id)))
            .with_member_epoch(request.member_epoch);
        if request.member_epoch == AWAY_EPOCH {
            // Whoever takes its place begins at epoch 0, and may commit for these partitions from then on.
            let assigned = member.current.assigned.partitions();
            let away = Current {
                epoch: AWAY_EPOCH,
                assigned: assigned.map(|partition| (partition, JOINING_EPOCH)).collect(),
                revoking: Held::default(),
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
            other => Err(GroupError::no_group(Family::Consumer, group_id, other.is_some())),
        }
    }
}

impl From<GroupError> for ConsumerGroupHeartbeatResponse {
    fn from(refusal: GroupError) -> Self {
        let (code, message) = refusal.into_wire();
        Self::default().with_error_code(code).with_error_message(message)
    }
}

fn assignment(assigned: &Held) -> Assignment {
    let topics = by_topic(assigned.partitions()).into_iter();
    let topics =
        topics.map(|(id, partitions)| TopicPartitions::default().with_topic_id(id).with_partitions(partitions));
    Assignment::default().with_topic_partitions(topics.collect())
}

/// Why a request is no valid one.
fn fault(request: &ConsumerGroupHeartbeatRequest, client: Client<'_>) -> Option<&'static str> {
    let epoch = request.member_epoch;
    let needs_member_id =
        client.api_version >= OWN_MEMBER_ID_VERSION || epoch > JOINING_EPOCH || epoch == LEAVING_EPOCH;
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
        _ if !are_storable(names.chain(topics)) => "A name is longer than 32767 bytes.",
        JOINING_EPOCH if request.rebalance_timeout_ms == NO_TIMEOUT => {
            "A joining member must provide a rebalance timeout."
        }
        JOINING_EPOCH if !request.topic_partitions.as_ref().is_some_and(Vec::is_empty) => {
            "A joining member must send an empty partition list."
        }
        JOINING_EPOCH if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            "A joining member must subscribe to topics or to a regular expression."
        }
        AWAY_EPOCH if request.instance_id.is_none() => "Only a member with an instance id can leave with epoch -2.",
        ..AWAY_EPOCH => "The member epoch must be at least -2.",
        _ => return None,
    })
}
