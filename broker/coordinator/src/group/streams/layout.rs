//! Derives a topology's task counts and internal topic partition counts from the cluster's topics.
//!
//! A subtopology has one task per partition of its largest input. Its changelogs and the repartition topics that it
//! writes have the same partition count, unless the application fixes a count or they are copartitioned with other
//! topics.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::streams_group_heartbeat_request::{CopartitionGroup, Subtopology, TopicInfo};
use kafka_protocol::messages::streams_group_heartbeat_response::Status;
use node::metadata::image::Image;

use super::status_code;
use super::topology::{Topology, input_topics};
use crate::group::group_error::GroupError;

/// Maximum number of topics listed in a status message.
const MAX_LISTED_TOPICS: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Layout {
    /// Task count per subtopology; empty while `problem` is set.
    pub(super) tasks: Vec<i32>,
    /// Required partition count of each internal topic.
    pub(super) partitions: BTreeMap<TopicName, i32>,
    /// Why the group is not ready.
    pub(super) problem: Option<Status>,
}

/// Why there is no layout.
enum Failure {
    /// A status code and detail for a problem that changing the topics can fix.
    Problem(i8, String),
    /// The topology is invalid regardless of the topics.
    Invalid(String),
}

/// A layout being computed.
struct LayoutBuilder<'a> {
    topology: &'a Topology,
    image: &'a Image,
    needed: BTreeMap<TopicName, i32>,
}

impl Layout {
    /// Computes the layout for the topics in `image`. Linear in the size of the topology.
    ///
    /// # Errors
    /// STREAMS_INVALID_TOPOLOGY.
    pub(super) fn new(topology: &Topology, image: &Image) -> Result<Self, GroupError> {
        let mut builder = LayoutBuilder {
            topology,
            image,
            needed: BTreeMap::new(),
        };
        let (tasks, problem) = match builder.compute_task_counts() {
            Ok(tasks) => (tasks, None),
            Err(Failure::Invalid(reason)) => {
                return Err(GroupError::new(ResponseError::StreamsInvalidTopology, reason));
            }
            Err(Failure::Problem(code, detail)) => (Vec::new(), Some(status(code, detail))),
        };
        Ok(Self {
            tasks,
            partitions: builder.needed,
            problem,
        })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.problem.is_none()
    }

    pub(super) fn has_problem(&self, code: i8) -> bool {
        self.problem.as_ref().is_some_and(|it| it.status_code == code)
    }
}

impl LayoutBuilder<'_> {
    /// Returns the task count of each subtopology, if all topics exist with valid partition counts.
    fn compute_task_counts(&mut self) -> Result<Vec<i32>, Failure> {
        let subtopologies = self.topology.subtopologies();
        let sources = subtopologies.iter().flat_map(|it| &it.source_topics);
        if let Some(missing) = self.format_missing_topics(sources) {
            let detail = format!("Source topics {missing} are missing.");
            return Err(Failure::Problem(status_code::MISSING_SOURCE_TOPICS, detail));
        }
        self.size_repartition_topics()?;
        for subtopology in subtopologies {
            for group in &subtopology.copartition_groups {
                self.enforce_copartitioning(subtopology, group)?;
            }
        }
        let tasks = subtopologies.iter().map(|it| {
            let max = input_topics(it).map(|topic| self.partition_count(topic)).max();
            max.ok_or_else(|| Failure::Invalid(format!("Subtopology {} has no source topics.", it.subtopology_id)))
        });
        let tasks = tasks.collect::<Result<Vec<_>, _>>()?;
        for (subtopology, &count) in subtopologies.iter().zip(&tasks) {
            let changelogs = subtopology.state_changelog_topics.iter();
            self.needed.extend(changelogs.map(|topic| (topic.name.clone(), count)));
        }
        self.check_internal_topics()?;
        Ok(tasks)
    }

    /// Iterates over the subtopologies in order until nothing changes, as classic-protocol clients do, so that topics
    /// they created still match. A subtopology is revisited only after one of its inputs gets a partition count.
    fn size_repartition_topics(&mut self) -> Result<(), Failure> {
        let subtopologies = self.topology.subtopologies();
        let repartitioned = || subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
        let fixed = repartitioned().filter(|topic| topic.partitions > 0);
        self.needed
            .extend(fixed.map(|topic| (topic.name.clone(), topic.partitions)));
        let mut worklist: BTreeSet<(usize, usize)> = (0..subtopologies.len()).map(|index| (0, index)).collect();
        let mut is_done = vec![false; subtopologies.len()];
        while let Some((round, index)) = worklist.pop_first() {
            if is_done[index] {
                continue;
            }
            let subtopology = &subtopologies[index];
            let sources = subtopology
                .source_topics
                .iter()
                .filter_map(|name| self.existing_partitions(name));
            let known = subtopology.repartition_source_topics.iter();
            let known = known.filter_map(|topic| self.needed.get(&topic.name).copied());
            let Some(max) = sources.chain(known).max() else {
                continue;
            };
            is_done[index] = true;
            for sink in &subtopology.repartition_sink_topics {
                self.needed.entry(sink.clone()).or_insert(max);
                let reader = self.topology.subtopology_for_topic(sink);
                worklist.extend(reader.map(|reader| (round + usize::from(reader <= index), reader)));
            }
        }
        let sinks = subtopologies.iter().flat_map(|it| &it.repartition_sink_topics);
        let mut all = repartitioned().map(|topic| &topic.name).chain(sinks);
        match all.find(|name| !self.needed.contains_key(*name)) {
            None => Ok(()),
            Some(name) => Err(Failure::Invalid(format!(
                "Cannot determine the partition count of repartition topic {}: no source topic feeds it.",
                name.0
            ))),
        }
    }

    /// Topics with a fixed partition count must agree, and the other topics adopt that count. If none is fixed, the
    /// largest count is used.
    fn enforce_copartitioning(&mut self, subtopology: &Subtopology, group: &CopartitionGroup) -> Result<(), Failure> {
        let repartitioned =
            || select_by_indexes(&group.repartition_source_topics, &subtopology.repartition_source_topics);
        let fixed = repartitioned().filter(|it| it.partitions > 0).map(|it| &it.name);
        let given = select_by_indexes(&group.source_topics, &subtopology.source_topics).chain(fixed);
        let mut given = given.map(|name| (name.as_str(), self.partition_count(name)));
        let first = given.next();
        if let Some((one, count)) = first
            && let Some((other, differing)) = given.find(|(_, of_other)| *of_other != count)
        {
            let detail =
                format!("{one} has {count} partitions and {other} has {differing}, but they must be copartitioned.");
            return Err(Failure::Problem(status_code::INCORRECTLY_PARTITIONED_TOPICS, detail));
        }
        let largest = || repartitioned().map(|topic| self.partition_count(&topic.name)).max();
        if let Some(count) = first.map(|(_, count)| count).or_else(largest) {
            let free = repartitioned().filter(|topic| topic.partitions <= 0);
            self.needed.extend(free.map(|topic| (topic.name.clone(), count)));
        }
        Ok(())
    }

    fn check_internal_topics(&self) -> Result<(), Failure> {
        let names = || internal_topics(self.topology).map(|topic| &topic.name);
        for name in names() {
            if let (Some(found), Some(&needed)) = (self.existing_partitions(name), self.needed.get(name))
                && found != needed
            {
                let detail = format!(
                    "Internal topic {} has {found} partitions, but requires {needed}.",
                    name.0
                );
                return Err(Failure::Problem(status_code::INCORRECTLY_PARTITIONED_TOPICS, detail));
            }
        }
        self.format_missing_topics(names()).map_or(Ok(()), |missing| {
            let detail = format!("Internal topics are missing: {missing}");
            Err(Failure::Problem(status_code::MISSING_INTERNAL_TOPICS, detail))
        })
    }

    fn existing_partitions(&self, topic: &str) -> Option<i32> {
        i32::try_from(self.image.topic(topic)?.partitions.len()).ok()
    }

    /// Returns a topic's actual partition count, or the planned one if it does not exist.
    fn partition_count(&self, topic: &TopicName) -> i32 {
        let count = self
            .existing_partitions(topic)
            .or_else(|| self.needed.get(topic).copied());
        count.unwrap_or(0)
    }

    /// Formats the names of the topics that do not exist; `None` if all exist.
    fn format_missing_topics<'a>(&self, names: impl Iterator<Item = &'a TopicName>) -> Option<String> {
        let names = names.map(|name| name.as_str());
        let missing: BTreeSet<&str> = names.filter(|name| self.existing_partitions(name).is_none()).collect();
        let named = missing.iter().take(MAX_LISTED_TOPICS).copied().collect::<Vec<_>>();
        match missing.len() - named.len() {
            _ if missing.is_empty() => None,
            0 => Some(named.join(", ")),
            more => Some(format!("{} and {more} more", named.join(", "))),
        }
    }
}

/// The repartition and changelog topics, which the broker creates.
pub(super) fn internal_topics(topology: &Topology) -> impl Iterator<Item = &TopicInfo> {
    let subtopologies = topology.subtopologies().iter();
    subtopologies.flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics))
}

pub(super) fn status(code: i8, detail: impl Into<String>) -> Status {
    let detail: String = detail.into();
    Status::default()
        .with_status_code(code)
        .with_status_detail(detail.into())
}

fn select_by_indexes<'a, T>(indexes: &'a [i16], list: &'a [T]) -> impl Iterator<Item = &'a T> {
    indexes
        .iter()
        .filter_map(|&index| list.get(usize::try_from(index).ok()?))
}
