//! StreamsGroupDescribe, and the mapping from interactive query endpoints to partitions.
//!
//! Members are sorted by id.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::streams::{
    DescribedGroup, DescribedGroupV1, DescribedMember, DescribedSubtopology, DescribedTopology, Endpoint,
    EndpointPartitions, TopicInfo, TopicPartitions,
};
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
use crate::group::shard::Shard;

impl Shard {
    /// Describes one group for StreamsGroupDescribe.
    pub fn describe_streams_group(&self, group_id: &Arc<str>) -> DescribedGroup {
        let group = match self.groups.get(group_id).map(|group| &group.kind) {
            Some(Kind::Streams(group)) => group,
            other => {
                let (code, message) = GroupError::not_found(Family::Streams, group_id, other.is_some()).into_wire();
                return DescribedGroup::refused(group_id, code, message.as_deref());
            }
        };
        let topology = group.topology().cloned().unwrap_or_default();
        DescribedGroup {
            group_state: group.state().name().into(),
            group_epoch: group.epoch(),
            assignment_epoch: group.target_epoch(),
            topology: Some(describe_topology(group, &topology, &self.runtime.image())),
            members: group.members().map(|it| describe_member(it, &topology)).collect(),
            ..DescribedGroup::refused(group_id, 0, None)
        }
    }

    /// Describes one group for version 1, which adds the assignor and the topology description.
    pub fn describe_streams_group_v1(&self, group_id: &Arc<str>, with_description: bool) -> DescribedGroupV1 {
        let mut described = DescribedGroupV1::from(self.describe_streams_group(group_id));
        if let Some(Kind::Streams(group)) = self.groups.get(group_id).map(|group| &group.kind) {
            described.assignor_name = Some(assignor::NAME.into());
            if with_description {
                described.topology_description = group.data.transient.description.get().cloned();
                described.topology_description_status = match described.topology_description {
                    Some(_) => DescribedGroupV1::AVAILABLE,
                    None => DescribedGroupV1::NOT_STORED,
                };
            }
        }
        described
    }
}

/// For each endpoint, the partitions that the tasks of its members read.
///
/// Deviation: Kafka sends one entry per member. Kafka Streams before 4.4 keeps only one entry per endpoint, and so
/// would miss the other threads' tasks.
pub(super) fn endpoints(group: &StreamsGroup, topology: &Topology, image: &Image) -> Vec<EndpointPartitions> {
    let mut by_endpoint: BTreeMap<(&Arc<str>, u16), Tasks> = BTreeMap::new();
    for member in group.members() {
        if let Some(Endpoint { host, port }) = &member.profile.endpoint {
            let tasks = by_endpoint.entry((host, *port)).or_default();
            tasks.extend(member.current.assigned.keys());
        }
    }
    let entry = |((host, port), tasks): ((&Arc<str>, u16), Tasks)| EndpointPartitions {
        user_endpoint: Endpoint {
            host: Arc::clone(host),
            port,
        },
        active_partitions: partitions_of(&tasks, Role::Active, topology, image),
        standby_partitions: partitions_of(&tasks, Role::Standby, topology, image),
    };
    by_endpoint.into_iter().map(entry).collect()
}

fn partitions_of(tasks: &Tasks, role: Role, topology: &Topology, image: &Image) -> Vec<TopicPartitions> {
    let tasks: Vec<Task> = tasks.iter().filter(|it| it.0 == role).map(|it| it.1).collect();
    let mut topics = Vec::new();
    for tasks in tasks.chunk_by(|one, next| one.subtopology == next.subtopology) {
        for name in input_topics(&topology.subtopologies()[tasks[0].subtopology]) {
            // A subtopology's input topics may have different partition counts.
            let count = image.topic(name).map_or(0, |topic| topic.partitions.len());
            let partitions = tasks.iter().map(|task| task.partition);
            let partitions: Vec<i32> = partitions.take_while(|it| (*it as usize) < count).collect();
            if !partitions.is_empty() {
                let topic = Arc::clone(name);
                topics.push(TopicPartitions { topic, partitions });
            }
        }
    }
    topics
}

fn describe_topology(group: &StreamsGroup, topology: &Topology, image: &Image) -> DescribedTopology {
    let cached = rebalance::current_layout(group, topology, image).ok();
    let ready = cached.filter(|cached| cached.layout.is_ready() && group.state() != State::NotReady);
    let names = |names: &[Arc<str>]| {
        let mut names = names.to_vec();
        names.sort_unstable();
        names
    };
    let internal = |topics: &[TopicInfo]| {
        let mut topics = topics.to_vec();
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        for topic in &mut topics {
            let decided = ready
                .as_ref()
                .and_then(|cached| cached.layout.partitions.get(&topic.name));
            topic.partitions = decided.copied().unwrap_or(topic.partitions);
        }
        topics
    };
    let subtopologies = topology.subtopologies().iter().map(|it| DescribedSubtopology {
        subtopology_id: Arc::clone(&it.subtopology_id),
        source_topics: names(&it.source_topics),
        repartition_sink_topics: names(&it.repartition_sink_topics),
        state_changelog_topics: internal(&it.state_changelog_topics),
        repartition_source_topics: internal(&it.repartition_source_topics),
    });
    DescribedTopology {
        epoch: topology.epoch(),
        subtopologies: Some(subtopologies.collect()),
    }
}

fn describe_member(member: &Member, topology: &Topology) -> DescribedMember {
    let profile = member.profile.clone();
    // A member is responsible for a task until it has acknowledged the revocation.
    let owned: Tasks = member.current.owned().collect();
    DescribedMember {
        member_id: Arc::clone(&member.id),
        member_epoch: member.current.epoch,
        instance_id: profile.instance_id,
        rack_id: profile.rack_id,
        client_id: profile.client_id,
        client_host: profile.client_host,
        topology_epoch: profile.topology_epoch,
        process_id: profile.process_id,
        user_endpoint: profile.endpoint,
        client_tags: profile.tags,
        task_offsets: member.transient.task_offsets.clone(),
        task_end_offsets: member.transient.task_end_offsets.clone(),
        assignment: to_wire_assignment(owned.iter(), topology),
        target_assignment: to_wire_assignment(member.target.iter(), topology),
        ..DescribedMember::default()
    }
}
