//! Consumers of both protocols for the random test, as real ones behave: one request at a time, and everything is said again
//! after an answer was lost. Classic ones give up all partitions before they join.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest};
use node::metadata::image::Image;

use super::rig::{CLIENT, beat, joining, owning, told};
use crate::group::consumer_protocol::{assignment_for, read_assignment, read_subscription};
use crate::group::tests::harness::{GROUP, Harness, subscription, text};
use crate::group::topics::{TopicPartition, by_id, by_name};
use crate::group::*;

pub(super) const TOPICS: [&str; 5] = ["a1", "a2", "b1", "b2", "b3"];

#[derive(Debug, Clone, Default)]
pub(super) struct Consumer {
    pub(super) is_running: bool,
    pub(super) is_classic: bool,
    pub(super) instance: Option<String>,
    pub(super) id: String,
    pub(super) topics: Vec<&'static str>,
    /// It subscribes to the topics that begin so, too.
    pub(super) prefix: Option<char>,
    pub(super) assignor: Option<&'static str>,
    pub(super) epoch: i32,
    /// What it was last told to read.
    pub(super) assigned: Vec<TopicPartition>,
    /// It follows `assigned` a little later.
    pub(super) reading: Vec<TopicPartition>,
    /// It was told its partitions, and has not said since what it reads.
    pub(super) has_news: bool,
    pub(super) says_all: bool,
    pub(super) next: Next,
    /// The offset of the metadata with which a classic one last joined.
    pub(super) joined_with: i64,
    pub(super) waits_for: Option<Token>,
}

/// What a classic consumer sends next.
#[derive(Debug, Clone, Default)]
pub(super) enum Next {
    #[default]
    Join,
    Sync(Vec<SyncGroupRequestAssignment>),
    Heartbeat,
}

impl Consumer {
    pub(super) fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.contains(&topic) || self.prefix.is_some_and(|prefix| topic.starts_with(prefix))
    }

    /// Sends its next request. `follows`: it has got round to what it was told.
    pub(super) fn send(&mut self, shard: &mut Shard, token: Token, follows: bool, image: &Image, now: Now) {
        self.waits_for = Some(token);
        if self.is_classic {
            return self.send_classic(shard, token, image, now);
        }
        let has_followed = follows && std::mem::take(&mut self.has_news);
        if has_followed {
            self.reading = self.assigned.clone();
        }
        let owned = owning(&self.id, self.epoch, &self.reading);
        let request = match (self.says_all || self.epoch == 0, has_followed) {
            (true, _) => joining(&self.id, &self.topics)
                .with_member_epoch(self.epoch)
                .with_topic_partitions(owned.topic_partitions)
                .with_server_assignor(self.assignor.map(text))
                .with_subscribed_topic_regex(Some(text(&self.prefix.map_or(String::new(), |it| format!("{it}.*"))))),
            (false, true) => owned,
            (false, false) => beat(&self.id, self.epoch),
        };
        self.says_all = false;
        let request = request.with_instance_id(self.instance.as_deref().map(text));
        let checked = CheckedHeartbeat::new(&request, CLIENT, &ConsumerConfig::default()).unwrap();
        shard.consumer_group_heartbeat(token, &checked, now);
    }

    fn send_classic(&mut self, shard: &mut Shard, token: Token, image: &Image, now: Now) {
        let instance = self.instance.as_deref();
        match &self.next {
            Next::Sync(assignments) => {
                let request = SyncGroupRequest::default()
                    .with_group_id(text(GROUP).into())
                    .with_generation_id(self.epoch)
                    .with_member_id(text(&self.id))
                    .with_group_instance_id(instance.map(text))
                    .with_assignments(assignments.clone());
                shard.sync_group(token, &request, now);
            }
            Next::Heartbeat if self.joined_with == image.offset() => {
                let request = HeartbeatRequest::default()
                    .with_group_id(text(GROUP).into())
                    .with_generation_id(self.epoch)
                    .with_member_id(text(&self.id))
                    .with_group_instance_id(instance.map(text));
                shard.heartbeat(token, &request, now);
            }
            Next::Join | Next::Heartbeat => {
                self.reading.clear();
                self.next = Next::Join;
                // A static member that comes back begins no rebalance.
                self.joined_with = if self.id.is_empty() { i64::MIN } else { image.offset() };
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

    /// Says that it goes, and does not wait for the answer.
    pub(super) fn leave(&self, shard: &mut Shard, token: Token, now: Now) {
        let instance = self.instance.as_deref().map(text);
        if self.is_classic {
            let member = MemberIdentity::default().with_member_id(text(&self.id));
            let request = LeaveGroupRequest::default()
                .with_group_id(text(GROUP).into())
                .with_members(vec![member.with_group_instance_id(instance)]);
            return shard.leave_group(token, 5, &request, now);
        }
        let request = beat(&self.id, if instance.is_some() { -2 } else { -1 }).with_instance_id(instance);
        let checked = CheckedHeartbeat::new(&request, CLIENT, &ConsumerConfig::default()).unwrap();
        shard.consumer_group_heartbeat(token, &checked, now);
    }

    /// Its request gets no answer.
    pub(super) fn give_up(&mut self) {
        self.waits_for = None;
        self.says_all = true;
        if let Next::Sync(_) = self.next {
            self.next = Next::Join;
        }
    }

    pub(super) fn receive(&mut self, response: Response, image: &Image) {
        self.waits_for = None;
        let error_code = match response {
            Response::ConsumerGroupHeartbeat(answer) if answer.error_code == 0 => {
                self.epoch = answer.member_epoch;
                if let Some(assigned) = told(&answer) {
                    (self.assigned, self.has_news) = (assigned, true);
                }
                // What is new is read at once; to give something up takes time.
                self.reading.extend(&self.assigned);
                self.reading.sort_unstable();
                self.reading.dedup();
                return;
            }
            Response::JoinGroup(answer) if answer.error_code == 0 => {
                (self.id, self.epoch) = (answer.member_id.to_string(), answer.generation_id);
                self.next = Next::Sync(assign(&answer, image));
                return;
            }
            Response::JoinGroup(answer) if answer.error_code == ResponseError::MemberIdRequired.code() => {
                self.id = answer.member_id.to_string();
                return;
            }
            Response::SyncGroup(answer) if answer.error_code == 0 => {
                let assignment = read_assignment(&answer.assignment);
                self.reading = assignment.map_or(Vec::new(), |it| by_id(&it.partitions, image));
                self.next = Next::Heartbeat;
                return;
            }
            Response::Heartbeat(answer) if answer.error_code == 0 => return,
            Response::ConsumerGroupHeartbeat(answer) => answer.error_code,
            Response::JoinGroup(answer) => answer.error_code,
            Response::SyncGroup(answer) => answer.error_code,
            Response::Heartbeat(answer) => answer.error_code,
            other => panic!("a consumer was answered {other:?}"),
        };
        self.refused(ResponseError::try_from_code(error_code).unwrap());
    }

    fn refused(&mut self, error: ResponseError) {
        use ResponseError::*;
        self.give_up();
        match error {
            CoordinatorNotAvailable | CoordinatorLoadInProgress | NotCoordinator | UnreleasedInstanceId => {}
            RebalanceInProgress | IllegalGeneration => self.next = Next::Join,
            UnknownMemberId | FencedMemberEpoch | FencedInstanceId | GroupIdNotFound => {
                (self.epoch, self.next) = (0, Next::Join);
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

/// What the leader of a classic group gives out: each topic's partitions to its subscribers in turn.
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
            .with_assignment(assignment_for(&[], by_name(share, image)))
    });
    given.collect()
}
