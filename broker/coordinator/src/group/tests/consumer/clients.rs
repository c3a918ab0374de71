//! Simulated consumers of both protocols for the randomized test. Like real ones, they send one request at a time, and
//! a full request after a lost response. Classic consumers revoke all partitions before joining.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest};
use node::metadata::image::Image;

use super::rig::{CLIENT, assignment, heartbeat, heartbeat_owning, join_request};
use crate::group::consumer_protocol::{encode_assignment, read_assignment, read_subscription};
use crate::group::tests::harness::{GROUP, Harness, subscription, text};
use crate::group::topics::{TopicPartition, group_by_topic_with_names, resolve_topic_ids};
use crate::group::*;

pub(super) const TOPICS: [&str; 5] = ["a1", "a2", "b1", "b2", "b3"];

#[derive(Debug, Clone, Default)]
pub(super) struct Consumer {
    pub(super) is_running: bool,
    pub(super) is_classic: bool,
    pub(super) instance: Option<String>,
    pub(super) id: String,
    pub(super) topics: Vec<&'static str>,
    /// Also subscribes to topics that start with this character.
    pub(super) prefix: Option<char>,
    pub(super) assignor: Option<&'static str>,
    pub(super) epoch: i32,
    /// The last assignment received.
    pub(super) assigned: Vec<TopicPartition>,
    /// The partitions being consumed; lags behind `assigned`.
    pub(super) reading: Vec<TopicPartition>,
    /// An assignment was received but not acknowledged yet.
    pub(super) needs_ack: bool,
    pub(super) sends_full: bool,
    pub(super) next: NextRequest,
    /// The metadata offset at a classic consumer's last join.
    pub(super) joined_at: i64,
    pub(super) in_flight: Option<Token>,
}

#[derive(Debug, Clone, Default)]
pub(super) enum NextRequest {
    #[default]
    Join,
    Sync(Vec<SyncGroupRequestAssignment>),
    Heartbeat,
}

impl Consumer {
    pub(super) fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.contains(&topic) || self.prefix.is_some_and(|prefix| topic.starts_with(prefix))
    }

    /// Sends the next request. With `reconciles`, first applies the last assignment.
    pub(super) fn send(&mut self, shard: &mut Shard, token: Token, reconciles: bool, image: &Image, now: Now) {
        self.in_flight = Some(token);
        if self.is_classic {
            return self.send_classic(shard, token, image, now);
        }
        let acks = reconciles && std::mem::take(&mut self.needs_ack);
        if acks {
            self.reading = self.assigned.clone();
        }
        let owned = heartbeat_owning(&self.id, self.epoch, &self.reading);
        let request = match (self.sends_full || self.epoch == 0, acks) {
            (true, _) => join_request(&self.id, &self.topics)
                .with_member_epoch(self.epoch)
                .with_topic_partitions(owned.topic_partitions)
                .with_server_assignor(self.assignor.map(text))
                .with_subscribed_topic_regex(Some(text(&self.prefix.map_or(String::new(), |it| format!("{it}.*"))))),
            (false, true) => owned,
            (false, false) => heartbeat(&self.id, self.epoch),
        };
        self.sends_full = false;
        let request = request.with_instance_id(self.instance.as_deref().map(text));
        let checked = CheckedHeartbeat::new(&request, CLIENT, &ConsumerConfig::default()).unwrap();
        shard.consumer_group_heartbeat(token, &checked, now);
    }

    fn send_classic(&mut self, shard: &mut Shard, token: Token, image: &Image, now: Now) {
        let instance = self.instance.as_deref();
        match &self.next {
            NextRequest::Sync(assignments) => {
                let request = SyncGroupRequest::default()
                    .with_group_id(text(GROUP).into())
                    .with_generation_id(self.epoch)
                    .with_member_id(text(&self.id))
                    .with_group_instance_id(instance.map(text))
                    .with_assignments(assignments.clone());
                shard.sync_group(token, &request, now);
            }
            NextRequest::Heartbeat if self.joined_at == image.offset() => {
                let request = HeartbeatRequest::default()
                    .with_group_id(text(GROUP).into())
                    .with_generation_id(self.epoch)
                    .with_member_id(text(&self.id))
                    .with_group_instance_id(instance.map(text));
                shard.heartbeat(token, &request, now);
            }
            NextRequest::Join | NextRequest::Heartbeat => {
                self.reading.clear();
                self.next = NextRequest::Join;
                // A returning static member triggers no rebalance.
                self.joined_at = if self.id.is_empty() { i64::MIN } else { image.offset() };
                let topics: Vec<&str> = TOPICS.into_iter().filter(|topic| self.subscribes_to(topic)).collect();
                let request = Harness::join_request(&self.id, instance, &[("range", &subscription(&topics))]);
                let client = Client {
                    api_version: 9,
                    ..CLIENT
                };
                shard.join_group(token, client, &request.with_rebalance_timeout_ms(15_000), now);
            }
        }
    }

    /// Sends a leave request without waiting for the response.
    pub(super) fn leave(&self, shard: &mut Shard, token: Token, now: Now) {
        let instance = self.instance.as_deref().map(text);
        if self.is_classic {
            let member = MemberIdentity::default().with_member_id(text(&self.id));
            let request = LeaveGroupRequest::default()
                .with_group_id(text(GROUP).into())
                .with_members(vec![member.with_group_instance_id(instance)]);
            return shard.leave_group(token, 5, &request, now);
        }
        let request = heartbeat(&self.id, if instance.is_some() { -2 } else { -1 }).with_instance_id(instance);
        let checked = CheckedHeartbeat::new(&request, CLIENT, &ConsumerConfig::default()).unwrap();
        shard.consumer_group_heartbeat(token, &checked, now);
    }

    /// Simulates a lost response.
    pub(super) fn abandon_request(&mut self) {
        self.in_flight = None;
        self.sends_full = true;
        if let NextRequest::Sync(_) = self.next {
            self.next = NextRequest::Join;
        }
    }

    pub(super) fn receive(&mut self, response: Response, image: &Image) {
        self.in_flight = None;
        let error_code = match response {
            Response::ConsumerGroupHeartbeat(body) if body.error_code == 0 => {
                self.epoch = body.member_epoch;
                if let Some(assigned) = assignment(&body) {
                    (self.assigned, self.needs_ack) = (assigned, true);
                }
                // New partitions are consumed immediately; revocation takes time.
                self.reading.extend(&self.assigned);
                self.reading.sort_unstable();
                self.reading.dedup();
                return;
            }
            Response::JoinGroup(body) if body.error_code == 0 => {
                (self.id, self.epoch) = (body.member_id.to_string(), body.generation_id);
                self.next = NextRequest::Sync(assign(&body, image));
                return;
            }
            Response::JoinGroup(body) if body.error_code == ResponseError::MemberIdRequired.code() => {
                self.id = body.member_id.to_string();
                return;
            }
            Response::SyncGroup(body) if body.error_code == 0 => {
                let assignment = read_assignment(&body.assignment);
                self.reading = assignment.map_or(Vec::new(), |it| resolve_topic_ids(&it.partitions, image));
                self.next = NextRequest::Heartbeat;
                return;
            }
            Response::Heartbeat(body) if body.error_code == 0 => return,
            Response::ConsumerGroupHeartbeat(body) => body.error_code,
            Response::JoinGroup(body) => body.error_code,
            Response::SyncGroup(body) => body.error_code,
            Response::Heartbeat(body) => body.error_code,
            other => panic!("unexpected response to a consumer: {other:?}"),
        };
        self.handle_error(ResponseError::try_from_code(error_code).unwrap());
    }

    fn handle_error(&mut self, error: ResponseError) {
        use ResponseError::*;
        self.abandon_request();
        match error {
            CoordinatorNotAvailable | CoordinatorLoadInProgress | NotCoordinator | UnreleasedInstanceId => {}
            RebalanceInProgress | IllegalGeneration => self.next = NextRequest::Join,
            UnknownMemberId | FencedMemberEpoch | FencedInstanceId | GroupIdNotFound => {
                (self.epoch, self.next) = (0, NextRequest::Join);
                self.assigned.clear();
                self.reading.clear();
                if self.is_classic {
                    self.id.clear();
                }
            }
            other => panic!("{self:?} was refused with {other:?}"),
        }
    }
}

/// A classic group leader's assignment: each topic's partitions go round-robin to its subscribers.
fn assign(joined: &JoinGroupResponse, image: &Image) -> Vec<SyncGroupRequestAssignment> {
    let mut shares = vec![Vec::new(); joined.members.len()];
    for topic in image.topics() {
        let subscribes = |&member: &usize| {
            let subscription = read_subscription(&joined.members[member].metadata).unwrap();
            subscription.topics.contains(&&*topic.name)
        };
        let subscribers = (0..shares.len()).filter(subscribes).cycle();
        for (index, member) in (0..topic.partitions.len() as i32).zip(subscribers) {
            shares[member].push((topic.id, index));
        }
    }
    let given = joined.members.iter().zip(shares).map(|(member, share)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(encode_assignment(&[], group_by_topic_with_names(share, image)))
    });
    given.collect()
}
