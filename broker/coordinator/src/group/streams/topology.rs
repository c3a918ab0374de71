//! A Kafka Streams application's topology: its subtopologies and their topics.
//!
//! Invariant: subtopologies are sorted by id, shorter ids first, and a group's topology never changes. A task can
//! therefore refer to its subtopology by index.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::streams_group_heartbeat_request::{self as wire, Subtopology, TaskIds};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};

use super::member::{Role, Task};

/// Approximate memory overhead per name or list, including its map entries here and in the layout.
const ITEM_OVERHEAD_BYTES: usize = 96;
/// The index used for an unknown subtopology id.
const UNKNOWN_SUBTOPOLOGY: usize = usize::MAX;
const ENCODABLE: &str = "all versions of a topology have the same fields";

#[derive(Debug, PartialEq, Default)]
pub(crate) struct Topology {
    spec: wire::Topology,
    /// Maps each input topic to the index of the subtopology that reads it.
    readers: BTreeMap<StrBytes, usize>,
}

impl Topology {
    /// Sorts and indexes a topology from a heartbeat or a record.
    pub(super) fn new(spec: wire::Topology) -> Self {
        let mut spec = detach(spec);
        spec.subtopologies
            .sort_by(|one, other| sort_key(&one.subtopology_id).cmp(&sort_key(&other.subtopology_id)));
        // Instances of one application can list the same copartition groups in different orders.
        for groups in spec.subtopologies.iter_mut().map(|it| &mut it.copartition_groups) {
            for group in groups.iter_mut() {
                group.source_topics.sort_unstable();
                group.repartition_source_topics.sort_unstable();
            }
            groups.sort_by_cached_key(|it| (it.source_topics.clone(), it.repartition_source_topics.clone()));
        }
        let indexes = spec.subtopologies.iter().enumerate();
        let readers = indexes.flat_map(|(index, it)| input_topics(it).map(move |topic| (topic.0.clone(), index)));
        Self {
            readers: readers.collect(),
            spec,
        }
    }

    /// The wire form, which is also the stored form.
    pub(super) fn spec(&self) -> &wire::Topology {
        &self.spec
    }

    pub(super) fn epoch(&self) -> i32 {
        self.spec.epoch
    }

    pub(super) fn subtopologies(&self) -> &[Subtopology] {
        &self.spec.subtopologies
    }

    /// Returns the index of the subtopology that reads a topic.
    pub(super) fn subtopology_for_topic(&self, topic: &str) -> Option<usize> {
        self.readers.get(topic.as_bytes()).copied()
    }

    /// The topics that have to exist.
    pub(super) fn required_topics(&self) -> impl Iterator<Item = &str> {
        let changelogs = self.subtopologies().iter().flat_map(|it| &it.state_changelog_topics);
        let changelogs: BTreeSet<_> = changelogs.map(|topic| topic.name.as_str()).collect();
        self.readers.keys().map(StrBytes::as_str).chain(changelogs)
    }

    /// Resolves a request's task lists. Unknown subtopology ids map to `UNKNOWN_SUBTOPOLOGY`.
    pub(super) fn resolve_tasks<'a>(&'a self, lists: &'a [TaskIds]) -> impl Iterator<Item = Task> + 'a {
        lists
            .iter()
            .flat_map(|list| self.resolve_list(&list.subtopology_id, &list.partitions))
    }

    /// Resolves the tasks of one subtopology.
    pub(super) fn resolve_list<'a>(
        &self,
        subtopology_id: &str,
        partitions: &'a [i32],
    ) -> impl Iterator<Item = Task> + use<'a> {
        let subtopology = self.resolve_task(subtopology_id, 0).subtopology;
        partitions.iter().map(move |&partition| Task { subtopology, partition })
    }

    /// Resolves one task. An unknown subtopology id maps to `UNKNOWN_SUBTOPOLOGY`.
    pub(super) fn resolve_task(&self, subtopology_id: &str, partition: i32) -> Task {
        let wanted = sort_key(subtopology_id);
        let index = self
            .subtopologies()
            .binary_search_by(|it| sort_key(&it.subtopology_id).cmp(&wanted));
        let subtopology = index.unwrap_or(UNKNOWN_SUBTOPOLOGY);
        Task { subtopology, partition }
    }

    /// Whether the task's subtopology exists.
    pub(super) fn contains(&self, task: Task) -> bool {
        task.subtopology < self.subtopologies().len()
    }

    /// Groups the tasks with this role by subtopology. `tasks` must be sorted and belong to this topology. `new_list`
    /// takes a subtopology id and its partitions.
    pub(super) fn task_lists<'a, L>(
        &self,
        tasks: impl IntoIterator<Item = &'a (Role, Task)>,
        role: Role,
        new_list: fn(StrBytes, Vec<i32>) -> L,
    ) -> Vec<L> {
        let tasks: Vec<Task> = tasks.into_iter().filter(|it| it.0 == role).map(|it| it.1).collect();
        let list = |tasks: &[Task]| {
            let id = self.subtopologies()[tasks[0].subtopology].subtopology_id.clone();
            new_list(id, tasks.iter().map(|task| task.partition).collect())
        };
        tasks
            .chunk_by(|one, next| one.subtopology == next.subtopology)
            .map(list)
            .collect()
    }
}

/// Copies a topology without its unknown tagged fields, so that it does not keep a request's frame alive.
fn detach(mut spec: wire::Topology) -> wire::Topology {
    spec.unknown_tagged_fields.clear();
    for it in &mut spec.subtopologies {
        it.unknown_tagged_fields.clear();
        for group in &mut it.copartition_groups {
            group.unknown_tagged_fields.clear();
        }
        for topic in it
            .state_changelog_topics
            .iter_mut()
            .chain(&mut it.repartition_source_topics)
        {
            topic.unknown_tagged_fields.clear();
            for config in &mut topic.topic_configs {
                config.unknown_tagged_fields.clear();
            }
        }
    }
    let mut bytes = Vec::<u8>::with_capacity(spec.compute_size(0).expect(ENCODABLE));
    spec.encode(&mut bytes, 0).expect(ENCODABLE);
    wire::Topology::decode(&mut Bytes::from(bytes), 0).expect(ENCODABLE)
}

/// The topics that a subtopology reads.
pub(super) fn input_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicName> {
    let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartitioned)
}

/// Approximate memory of a topology, including its layout and its record.
pub(super) fn memory_bytes(spec: &wire::Topology) -> usize {
    let items = spec.subtopologies.iter().map(|it| {
        let internal = it.state_changelog_topics.iter().chain(&it.repartition_source_topics);
        let internal: usize = internal.map(|topic| 2 + topic.topic_configs.len()).sum();
        2 + it.source_topics.len() + it.repartition_sink_topics.len() + it.copartition_groups.len() + internal
    });
    2 * spec.compute_size(0).expect(ENCODABLE) + items.sum::<usize>() * ITEM_OVERHEAD_BYTES
}

/// Returns the reason if the topology names an invalid or broker-internal topic.
pub(super) fn topic_name_error(spec: &wire::Topology) -> Option<String> {
    let mut names = spec.subtopologies.iter().flat_map(|it| {
        let changelogs = it.state_changelog_topics.iter().map(|topic| &topic.name);
        input_topics(it).chain(&it.repartition_sink_topics).chain(changelogs)
    });
    names.find_map(|name| match validate_topic_name(name) {
        Err(invalid) => Some(invalid.to_string()),
        Ok(()) => is_internal_topic(name).then(|| {
            format!(
                "{} is a broker-internal topic and cannot be used in a topology.",
                name.0
            )
        }),
    })
}

/// Maximum length of a subtopology id, which each member's records repeat. Kafka Streams uses small numbers as ids.
const MAX_ID_BYTES: usize = 64;

/// Returns the reason if the topology is invalid regardless of the cluster's topics.
pub(super) fn validation_error(spec: &wire::Topology) -> Option<String> {
    if spec.epoch < 0 {
        return Some("The topology's epoch is negative.".to_owned());
    }
    let (mut ids, mut read) = (BTreeSet::new(), BTreeSet::new());
    spec.subtopologies.iter().find_map(|it| {
        let id = &it.subtopology_id;
        let out_of_range = |indexes: &[i16], count: usize| {
            let mut indexes = indexes.iter();
            indexes.any(|&index| !usize::try_from(index).is_ok_and(|index| index < count))
        };
        let has_bad_index = it.copartition_groups.iter().any(|group| {
            out_of_range(&group.source_topics, it.source_topics.len())
                || out_of_range(&group.repartition_source_topics, it.repartition_source_topics.len())
        });
        if id.len() > MAX_ID_BYTES {
            Some(format!("A subtopology id is longer than {MAX_ID_BYTES} bytes."))
        } else if !ids.insert(id) {
            Some(format!("Two subtopologies have the id {id}."))
        } else if let Some(topic) = it.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            Some(format!(
                "Changelog topic {} must not specify a partition count.",
                topic.name.0
            ))
        } else if let Some(topic) = it.repartition_source_topics.iter().find(|topic| topic.partitions < 0) {
            Some(format!(
                "The repartition topic {} has a negative number of partitions.",
                topic.name.0
            ))
        } else if let Some(topic) = input_topics(it).find(|topic| !read.insert(*topic)) {
            Some(format!("Topic {} is used as a source more than once.", topic.0))
        } else {
            has_bad_index.then(|| {
                format!("A copartition group of subtopology {id} refers to a topic that the subtopology does not have.")
            })
        }
    })
}

/// Sorts the decimal ids that Kafka Streams uses in numeric order.
fn sort_key(id: &str) -> (usize, &str) {
    (id.len(), id)
}
