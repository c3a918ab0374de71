//! StreamsGroupDescribe, and the mapping from interactive query endpoints to partitions.
//!
//! Members are sorted by id.

use std::collections::BTreeMap;

use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::streams_group_describe_response::{self as described, DescribedGroup, KeyValue};
use kafka_protocol::messages::streams_group_heartbeat_request::TopicInfo;
use kafka_protocol::messages::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::Image;

use super::assignor;
use super::group::StreamsGroup;
use super::member::{Member, Role, Task, Tasks};
use super::rebalance;
use super::records::to_wire_assignment;
use super::topology::{Topology, input_topics};
use crate::group::Family;
use crate::group::assigned::State;
use crate::group::group_entry::Kind;
use crate::group::group_error::GroupError;
use crate::group::runtime::str_bytes;
use crate::group::shard::Shard;

// Whether a response has the topology description that was requested.
const DESCRIPTION_NOT_STORED: i8 = 1;
const DESCRIPTION_AVAILABLE: i8 = 3;

impl Shard {
    /// Describes one group for StreamsGroupDescribe. `with_description` adds its topology description.
    pub fn describe_streams_group(&self, group_id: &str, with_description: bool) -> DescribedGroup {
        let mut entry = DescribedGroup::default().with_group_id(str_bytes(group_id).into());
        let group = match self.groups.get(group_id).map(|group| &group.kind) {
            Some(Kind::Streams(group)) => group,
            other => {
                let (code, message) = GroupError::not_found(Family::Streams, group_id, other.is_some()).into_wire();
                return entry.with_error_code(code).with_error_message(message);
            }
        };
        if with_description {
            entry.topology_description = group.data.transient.description.get();
            entry.topology_description_status = match entry.topology_description {
                Some(_) => DESCRIPTION_AVAILABLE,
                None => DESCRIPTION_NOT_STORED,
            };
        }
        let topology = group.topology().cloned().unwrap_or_default();
        entry
            .with_group_state(str_bytes(group.state().name()))
            .with_group_epoch(group.epoch())
            .with_assignment_epoch(group.target_epoch())
            .with_topology(Some(describe_topology(group, &topology, &self.runtime.image())))
            .with_members(group.members().map(|it| describe_member(it, &topology)).collect())
            .with_assignor_name(Some(str_bytes(assignor::NAME)))
    }
}

/// For each endpoint, the partitions that the tasks of its members read.
///
/// Deviation: Kafka sends one entry per member. Kafka Streams before 4.4 keeps only one entry per endpoint, and so
/// would miss the other threads' tasks.
pub(super) fn endpoints(group: &StreamsGroup, topology: &Topology, image: &Image) -> Vec<EndpointToPartitions> {
    let mut by_endpoint: BTreeMap<(&StrBytes, u16), Tasks> = BTreeMap::new();
    for member in group.members() {
        if let Some(endpoint) = &member.profile.endpoint {
            let tasks = by_endpoint.entry((&endpoint.host, endpoint.port)).or_default();
            tasks.extend(member.current.assigned.keys());
        }
    }
    let entry = |((host, port), tasks): ((&StrBytes, u16), Tasks)| {
        EndpointToPartitions::default()
            .with_user_endpoint(Endpoint::default().with_host(host.clone()).with_port(port))
            .with_active_partitions(partitions_of(&tasks, Role::Active, topology, image))
            .with_standby_partitions(partitions_of(&tasks, Role::Standby, topology, image))
    };
    by_endpoint.into_iter().map(entry).collect()
}

fn partitions_of(tasks: &Tasks, role: Role, topology: &Topology, image: &Image) -> Vec<TopicPartition> {
    let tasks: Vec<Task> = tasks.iter().filter(|it| it.0 == role).map(|it| it.1).collect();
    let mut topics = Vec::new();
    for tasks in tasks.chunk_by(|one, next| one.subtopology == next.subtopology) {
        for name in input_topics(&topology.subtopologies()[tasks[0].subtopology]) {
            // A subtopology's input topics may have different partition counts.
            let count = image.topic(name).map_or(0, |topic| topic.partitions.len());
            let partitions = tasks.iter().map(|task| task.partition);
            let partitions: Vec<i32> = partitions.take_while(|it| (*it as usize) < count).collect();
            if !partitions.is_empty() {
                topics.push(
                    TopicPartition::default()
                        .with_topic(name.clone())
                        .with_partitions(partitions),
                );
            }
        }
    }
    topics
}

fn describe_topology(group: &StreamsGroup, topology: &Topology, image: &Image) -> described::Topology {
    let cached = rebalance::current_layout(group, topology, image).ok();
    let ready = cached.filter(|cached| cached.layout.is_ready() && group.state() != State::NotReady);
    let names = |names: &[TopicName]| {
        let mut names = names.to_vec();
        names.sort_unstable();
        names
    };
    let internal = |topics: &[TopicInfo]| {
        let topics = topics.iter().map(|topic| {
            let decided = ready
                .as_ref()
                .and_then(|cached| cached.layout.partitions.get(&topic.name));
            describe_topic(topic).with_partitions(decided.copied().unwrap_or(topic.partitions))
        });
        let mut topics: Vec<_> = topics.collect();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        topics
    };
    let subtopologies = topology.subtopologies().iter().map(|it| {
        described::Subtopology::default()
            .with_subtopology_id(it.subtopology_id.clone())
            .with_source_topics(names(&it.source_topics))
            .with_repartition_sink_topics(names(&it.repartition_sink_topics))
            .with_state_changelog_topics(internal(&it.state_changelog_topics))
            .with_repartition_source_topics(internal(&it.repartition_source_topics))
    });
    described::Topology::default()
        .with_epoch(topology.epoch())
        .with_subtopologies(Some(subtopologies.collect()))
}

fn describe_topic(topic: &TopicInfo) -> described::TopicInfo {
    let configs = topic.topic_configs.iter();
    let configs = configs.map(|it| {
        KeyValue::default()
            .with_key(it.key.clone())
            .with_value(it.value.clone())
    });
    described::TopicInfo::default()
        .with_name(topic.name.clone())
        .with_replication_factor(topic.replication_factor)
        .with_topic_configs(configs.collect())
}

fn describe_member(member: &Member, topology: &Topology) -> described::Member {
    let profile = &member.profile;
    // A member is responsible for a task until it has acknowledged the revocation.
    let owned: Tasks = member.current.owned().collect();
    described::Member::default()
        .with_member_id(str_bytes(&member.id))
        .with_member_epoch(member.current.epoch)
        .with_instance_id(profile.instance_id.as_deref().map(str_bytes))
        .with_rack_id(profile.rack_id.as_deref().map(str_bytes))
        .with_client_id(str_bytes(&profile.client_id))
        .with_client_host(str_bytes(&profile.client_host))
        .with_topology_epoch(profile.topology_epoch)
        .with_process_id(str_bytes(&profile.process_id))
        .with_user_endpoint(profile.endpoint.clone())
        .with_client_tags(profile.tags.clone())
        .with_task_offsets(member.transient.task_offsets.clone())
        .with_task_end_offsets(member.transient.task_end_offsets.clone())
        .with_assignment(to_wire_assignment(owned.iter(), topology))
        .with_target_assignment(to_wire_assignment(member.target.iter(), topology))
}
