//! Request helpers for share group tests.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, GroupId, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use uuid::Uuid;

use crate::group::records::share_group::ShareValue;
use crate::group::records::{GroupRecordKey, RecordKind};
use crate::group::share::StatePartitions;
use crate::group::tests::consumer::rig::{CLIENT, Topics};
use crate::group::tests::harness::{GROUP, Harness, Record, text, topic_name, uuids};
use crate::group::topics::TopicPartition;
use crate::group::*;
use crate::machine::Machine;

pub(super) fn group_id() -> GroupId {
    text(GROUP).into()
}

/// A heartbeat without optional fields.
pub(super) fn heartbeat(member: &str, epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id())
        .with_member_id(text(member))
        .with_member_epoch(epoch)
}

pub(super) fn subscribe(member: &str, epoch: i32, topics: &[&str]) -> ShareGroupHeartbeatRequest {
    heartbeat(member, epoch).with_subscribed_topic_names(Some(topics.iter().map(|topic| topic_name(topic)).collect()))
}

pub(super) fn alter_request(topic: &str, partition: i32, offset: i64) -> AlterShareGroupOffsetsRequest {
    let partition = AlterShareGroupOffsetsRequestPartition::default()
        .with_partition_index(partition)
        .with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(topic))
        .with_partitions(vec![partition]);
    AlterShareGroupOffsetsRequest::default()
        .with_group_id(group_id())
        .with_topics(vec![topic])
}

pub(super) fn delete_request(topic: &str) -> DeleteShareGroupOffsetsRequest {
    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic));
    DeleteShareGroupOffsetsRequest::default()
        .with_group_id(group_id())
        .with_topics(vec![topic])
}

/// The partitions assigned in a response, if it has an assignment.
pub(super) fn assignment(response: &ShareGroupHeartbeatResponse) -> Option<Vec<TopicPartition>> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index)));
    Some(partitions.collect())
}

/// Decodes the group's latest ShareGroupStatePartitionMetadata record.
pub(super) fn logged_states(log: &[Record]) -> StatePartitions {
    let key = GroupRecordKey::Share(RecordKind::States).encode_key(GROUP);
    let value = log
        .iter()
        .rfind(|record| record.0 == key)
        .and_then(|record| record.1.as_ref());
    match value.map(|value| ShareValue::decode(&RecordKind::States, value)) {
        None => StatePartitions::default(),
        Some(Ok(ShareValue::States(states))) => states,
        Some(other) => panic!("the states are read as {other:?}"),
    }
}

/// A shard with a topic `t` of two partitions.
pub(super) struct Rig {
    pub(super) harness: Harness,
    pub(super) topics: Topics,
    pub(super) config: GroupConfig,
    pub(super) topic: Uuid,
}

impl Rig {
    pub(super) fn with(change: impl FnOnce(&mut GroupConfig)) -> Self {
        let mut config = GroupConfig::default();
        change(&mut config);
        let topics = Topics::new();
        let mut rig = Self {
            harness: Harness::new(),
            topic: topics.grow("t", 2),
            topics,
            config,
        };
        rig.restart();
        rig
    }

    /// Creates a group whose member `a` has both partitions in epoch 3.
    pub(super) fn stable() -> Self {
        let mut rig = Self::with(|_| {});
        rig.send(&subscribe("a", 0, &["t"]));
        rig.execute_order(&[]);
        assert_eq!(rig.send(&heartbeat("a", 2)).member_epoch, 3);
        rig
    }

    pub(super) fn restart(&mut self) {
        let harness = &mut self.harness;
        harness.shard = self.topics.shard(&self.config, uuids(), &harness.log);
        harness.shard.load_finished(harness.now);
        harness.appends.clear();
    }

    pub(super) fn call(&mut self, handle: impl FnOnce(&mut Shard, Token, Now)) -> Token {
        let token = self.harness.token();
        handle(&mut self.harness.shard, token, self.harness.now);
        self.harness.run();
        token
    }

    pub(super) fn submit(&mut self, request: &ShareGroupHeartbeatRequest) -> Token {
        let checked = CheckedShareHeartbeat::new(request, CLIENT).unwrap();
        self.call(|shard, token, now| shard.share_group_heartbeat(token, &checked, now))
    }

    pub(super) fn send(&mut self, request: &ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
        let token = self.submit(request);
        match self.harness.responses.get(&token) {
            Some(Response::ShareGroupHeartbeat(response)) => response.clone(),
            other => panic!("unexpected response to a heartbeat: {other:?}"),
        }
    }

    /// The first error code in a response, at any level; `None` if there is no response yet.
    pub(super) fn error(&self, token: Token) -> Option<i16> {
        let codes = match self.harness.responses.get(&token)? {
            Response::ShareGroupHeartbeat(it) => vec![it.error_code],
            Response::AlterShareGroupOffsets(it) => {
                let partitions = it.responses.iter().flat_map(|topic| &topic.partitions);
                partitions.map(|it| it.error_code).chain([it.error_code]).collect()
            }
            Response::DeleteShareGroupOffsets(it) => it
                .responses
                .iter()
                .map(|it| it.error_code)
                .chain([it.error_code])
                .collect(),
            Response::DeleteGroups(results) => vec![results[0].error_code],
            other => panic!("unexpected response {other:?}"),
        };
        Some(codes.into_iter().find(|code| *code != 0).unwrap_or(0))
    }

    pub(super) fn poll_order(&mut self) -> Option<StateOrder> {
        self.harness.shard.poll_order()
    }

    /// Completes the pending `StateOrder`, failing these partitions of `t`. Returns the requested change per partition.
    pub(super) fn execute_order(&mut self, failing: &[i32]) -> Vec<(i32, StateChange)> {
        let order = self.poll_order().expect("there is an order");
        let failure = |&index| ((self.topic, index), ResponseError::CoordinatorNotAvailable.into());
        let failures: BTreeMap<_, _> = failing.iter().map(failure).collect();
        self.call(|shard, _, now| shard.states_changed(&order.group, &failures, now));
        let changes = order.changes.into_iter();
        changes.map(|((_, index), change)| (index, change)).collect()
    }

    pub(super) fn describe(&self) -> DescribedGroup {
        self.harness.shard.describe_share_group(&group_id())
    }
}
