//! A word count topology and request helpers for streams group tests.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::streams_group_describe_response::DescribedGroup;
use kafka_protocol::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use kafka_protocol::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, streams_group_heartbeat_response,
};
use node::metadata::image::ResourceType;

use crate::group::tests::consumer::rig::{CLIENT, Topics};
use crate::group::tests::harness::{GROUP, Harness, text, topic_name, uuids};
use crate::group::*;

/// Tasks, by subtopology and partition.
pub(super) type TaskSet = BTreeSet<(Arc<str>, i32)>;

pub(super) const INTERNAL: [&str; 2] = ["counts", "words"];

pub(super) fn internal(name: &str) -> TopicInfo {
    TopicInfo::default().with_name(topic_name(name))
}

/// Subtopology 0 reads `lines` and writes `words`. Subtopology 1 reads `words` and has the changelog `counts`.
pub(super) fn word_count() -> Topology {
    let split = Subtopology::default()
        .with_subtopology_id("0".into())
        .with_source_topics(vec![topic_name("lines")])
        .with_repartition_sink_topics(vec![topic_name("words")]);
    let count = Subtopology::default()
        .with_subtopology_id("1".into())
        .with_repartition_source_topics(vec![internal("words")])
        .with_state_changelog_topics(vec![internal("counts")]);
    Topology::default().with_epoch(0).with_subtopologies(vec![count, split])
}

/// A heartbeat without optional fields.
pub(super) fn heartbeat(member: &str, epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text(member))
        .with_member_epoch(epoch)
}

/// A heartbeat that reports the owned active and standby tasks.
pub(super) fn heartbeat_owning(
    member: &str,
    epoch: i32,
    [active, standby]: &[TaskSet; 2],
) -> StreamsGroupHeartbeatRequest {
    let list = |(id, partition): &(Arc<str>, i32)| {
        TaskIds::default()
            .with_subtopology_id(text(id))
            .with_partitions(vec![*partition])
    };
    heartbeat(member, epoch)
        .with_active_tasks(Some(active.iter().map(list).collect()))
        .with_standby_tasks(Some(standby.iter().map(list).collect()))
        .with_warmup_tasks(Some(Vec::new()))
}

pub(super) fn join_request(member: &str, process: &str) -> StreamsGroupHeartbeatRequest {
    heartbeat_owning(member, 0, &Default::default())
        .with_rebalance_timeout_ms(15_000)
        .with_topology(Some(word_count()))
        .with_process_id(Some(text(process)))
}

/// The active and standby tasks in a response, if it has an assignment.
pub(super) fn assignment(response: &StreamsGroupHeartbeatResponse) -> Option<[TaskSet; 2]> {
    let set = |lists: &Vec<streams_group_heartbeat_response::TaskIds>| {
        let tasks = lists.iter().map(|it| (&it.subtopology_id, &it.partitions));
        let tasks = tasks.flat_map(|(id, partitions)| partitions.iter().map(|&it| (Arc::<str>::from(id.as_str()), it)));
        tasks.collect()
    };
    Some([
        set(response.active_tasks.as_ref()?),
        set(response.standby_tasks.as_ref()?),
    ])
}

pub(super) fn statuses(response: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    response.status.iter().flatten().map(|it| it.status_code).collect()
}

pub(super) fn describe(shard: &Shard) -> DescribedGroup {
    shard.describe_streams_group(GROUP, false)
}

pub(super) fn submit(shard: &mut Shard, token: Token, request: &StreamsGroupHeartbeatRequest, now: Now) {
    let checked = CheckedStreamsHeartbeat::new(request, CLIENT).unwrap();
    shard.streams_group_heartbeat(token, &checked, now);
}

/// Creates the group's missing internal topics. Returns their names and partition counts.
pub(super) fn create_missing_topics(shard: &mut Shard, topics: &Topics, now: Now) -> Vec<(String, i32)> {
    let missing = shard.take_missing_topics(GROUP, now).into_iter();
    let missing: Vec<_> = missing.map(|it| (it.name.to_string(), it.num_partitions)).collect();
    for (name, partitions) in &missing {
        topics.grow(name, *partitions);
    }
    missing
}

/// A shard with no assignment interval or initial rebalance delay.
pub(super) struct Rig {
    pub(super) harness: Harness,
    pub(super) topics: Topics,
    pub(super) config: GroupConfig,
}

impl Rig {
    /// Creates a rig with the word count's topics, of two partitions each.
    pub(super) fn ready() -> Self {
        let rig = Self::with(|_| {});
        for name in ["lines", "words", "counts"] {
            rig.topics.grow(name, 2);
        }
        rig
    }

    /// Creates a rig without topics.
    pub(super) fn with(change: impl FnOnce(&mut GroupConfig)) -> Self {
        let mut config = GroupConfig::default();
        config.streams.timing.assignment_interval.default_ms = 0;
        config.streams.initial_rebalance_delay_ms = 0;
        change(&mut config);
        let mut rig = Self {
            harness: Harness::new(),
            topics: Topics::new(),
            config,
        };
        rig.restart();
        rig
    }

    pub(super) fn restart(&mut self) {
        let harness = &mut self.harness;
        harness.shard = self.topics.shard(&self.config, uuids(), &harness.log);
        harness.shard.load_finished(harness.now);
    }

    pub(super) fn set(&self, name: &str, value: &str) {
        self.topics.configure(ResourceType::Group, GROUP, name, value);
    }

    pub(super) fn send(&mut self, request: &StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatResponse {
        let token = self.harness.token();
        submit(&mut self.harness.shard, token, request, self.harness.now);
        self.harness.run();
        match &self.harness.responses[&token] {
            Response::StreamsGroupHeartbeat(response) => response.clone(),
            other => panic!("unexpected response to a heartbeat: {other:?}"),
        }
    }

    /// Acknowledges the assignment in `response`.
    pub(super) fn confirm(&mut self, response: &StreamsGroupHeartbeatResponse) -> StreamsGroupHeartbeatResponse {
        self.send(&heartbeat_owning(
            &response.member_id,
            response.member_epoch,
            &assignment(response).unwrap(),
        ))
    }

    pub(super) fn create_missing_topics(&mut self) -> Vec<(String, i32)> {
        create_missing_topics(&mut self.harness.shard, &self.topics, self.harness.now)
    }

    pub(super) fn state(&self) -> String {
        describe(&self.harness.shard).group_state.to_string()
    }
}
