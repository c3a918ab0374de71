//! Mutable topic metadata and request helpers for consumer group tests.

use std::sync::Arc;

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId};
use node::metadata::image::{Image, ImageBuilder, Partition, ResourceType};
use node::metadata::record::{ConfigRecord, Record as Metadata, RemoveTopicRecord, TopicRecord};
use parking_lot::Mutex;
use uuid::Uuid;

use crate::group::tests::harness::{GROUP, Harness, Record, text, topic_name};
use crate::group::topics::{TopicPartition, group_by_topic};
use crate::group::*;

pub(in crate::group::tests) const CLIENT: Client<'static> = Client {
    id: "app",
    host: "/127.0.0.1",
    api_version: 1,
};

/// The cluster metadata, shared between clones.
#[derive(Clone)]
pub(in crate::group::tests) struct Topics(Arc<Mutex<Arc<Image>>>);

impl Topics {
    pub(in crate::group::tests) fn new() -> Self {
        Self(Arc::new(Mutex::new(Arc::new(Image::empty("test")))))
    }

    pub(in crate::group::tests) fn image(&self) -> Arc<Image> {
        self.0.lock().clone()
    }

    /// Adds partitions to a topic, creating it if necessary.
    pub(in crate::group::tests) fn grow(&self, name: &str, more: i32) -> Uuid {
        let image = self.image();
        let known = image.topic(name);
        let topic_id = known.map_or(Uuid::from_u128((image.offset() + 100) as u128), |topic| topic.id);
        let first = known.map_or(0, |topic| topic.partitions.len() as i32);
        let name = name.to_owned();
        let made = known
            .is_none()
            .then_some(Metadata::Topic(TopicRecord { name, topic_id }));
        let partition = |index| Metadata::Partition(Partition::created(&[1], &[1]).record(topic_id, index));
        self.apply(made.into_iter().chain((first..first + more).map(partition)));
        topic_id
    }

    pub(in crate::group::tests) fn delete(&self, name: &str) {
        let topic_id = self.image().topic(name).map(|topic| topic.id);
        self.apply(topic_id.map(|topic_id| Metadata::RemoveTopic(RemoveTopicRecord { topic_id })));
    }

    pub(in crate::group::tests) fn configure(&self, kind: ResourceType, resource: &str, name: &str, value: &str) {
        self.apply([Metadata::Config(ConfigRecord {
            resource_type: kind as i8,
            resource_name: resource.to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        })]);
    }

    /// A shard that sees these topics, and has loaded this log.
    pub(in crate::group::tests) fn shard(&self, config: &GroupConfig, uuids: UuidSource, log: &[Record]) -> Shard {
        let topics = self.clone();
        let mut shard = Shard::new(config.clone(), uuids).with_metadata(Box::new(move || Some(topics.image())));
        for (offset, (key, value)) in log.iter().enumerate() {
            shard.load_record(key, value.as_deref(), offset as i64).unwrap();
        }
        shard
    }

    pub(in crate::group::tests) fn apply(&self, records: impl IntoIterator<Item = Metadata>) {
        let image = self.image();
        let mut builder = ImageBuilder::after(&image);
        records.into_iter().for_each(|record| builder.apply(&record).unwrap());
        *self.0.lock() = Arc::new(builder.finish(image.offset() + 1, 0));
    }
}

/// A heartbeat without optional fields.
pub(super) fn heartbeat(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text(member))
        .with_member_epoch(epoch)
}

/// A heartbeat that reports the owned partitions.
pub(super) fn heartbeat_owning(member: &str, epoch: i32, owned: &[TopicPartition]) -> ConsumerGroupHeartbeatRequest {
    let topics = group_by_topic(owned.iter().copied()).into_iter();
    let topics = topics.map(|(id, indexes)| TopicPartitions::default().with_topic_id(id).with_partitions(indexes));
    heartbeat(member, epoch).with_topic_partitions(Some(topics.collect()))
}

pub(super) fn join_request(member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    heartbeat_owning(member, 0, &[])
        .with_rebalance_timeout_ms(15_000)
        .with_subscribed_topic_names(Some(topics.iter().map(|topic| topic_name(topic)).collect()))
}

/// The partitions assigned in a response, if it has an assignment.
pub(super) fn assignment(response: &ConsumerGroupHeartbeatResponse) -> Option<Vec<TopicPartition>> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index)));
    Some(partitions.collect())
}

pub(super) fn describe(shard: &Shard) -> DescribedGroup {
    shard.describe_consumer_group(&GroupId(text(GROUP)))
}

/// A shard with a topic `t` of four partitions and no assignment interval.
pub(super) struct Rig {
    pub(super) harness: Harness,
    pub(super) topics: Topics,
    pub(super) config: GroupConfig,
    pub(super) topic: Uuid,
}

impl Rig {
    pub(super) fn new() -> Self {
        Self::with(|_| {})
    }

    pub(super) fn with(change: impl FnOnce(&mut GroupConfig)) -> Self {
        let mut config = GroupConfig::default();
        config.consumer.timing.assignment_interval.default_ms = 0;
        change(&mut config);
        let topics = Topics::new();
        let mut rig = Self {
            harness: Harness::new(),
            topic: topics.grow("t", 4),
            topics,
            config,
        };
        rig.restart();
        rig
    }

    pub(super) fn restart(&mut self) {
        let harness = &mut self.harness;
        harness.shard = self.topics.shard(&self.config, tests::harness::uuids(), &harness.log);
        harness.shard.load_finished(harness.now);
        harness.appends.clear();
    }

    /// Submits a heartbeat without executing the effects.
    pub(super) fn submit(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Token {
        let token = self.harness.token();
        let checked = CheckedHeartbeat::new(request, CLIENT, &self.config.consumer).unwrap();
        self.harness
            .shard
            .consumer_group_heartbeat(token, &checked, self.harness.now);
        token
    }

    pub(super) fn response(&mut self, token: Token) -> Option<ConsumerGroupHeartbeatResponse> {
        self.harness.run();
        match self.harness.responses.get(&token)? {
            Response::ConsumerGroupHeartbeat(response) => Some(response.clone()),
            other => panic!("unexpected response to a heartbeat: {other:?}"),
        }
    }

    pub(super) fn send(&mut self, request: &ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        let token = self.submit(request);
        self.response(token).expect("a response was sent")
    }

    /// Runs the group's regex lookup. Returns false if none is due.
    pub(super) fn run_regex_lookup(&mut self) -> bool {
        let Harness { shard, now, .. } = &mut self.harness;
        let lookup = shard.take_lookup(GROUP, *now);
        let has_run = lookup
            .map(|lookup| shard.apply_lookup(lookup.run(|_| true), *now))
            .is_some();
        self.harness.run();
        has_run
    }

    pub(super) fn members(&self) -> Vec<String> {
        let members = describe(&self.harness.shard).members;
        members.iter().map(|member| member.member_id.to_string()).collect()
    }

    /// Returns the given partitions of topic `t`.
    pub(super) fn partitions(&self, indexes: std::ops::Range<i32>) -> Vec<TopicPartition> {
        indexes.map(|index| (self.topic, index)).collect()
    }
}
