//! What an application says of itself: its subtopologies, and their topics.
//!
//! Invariant: subtopologies are in the order of their ids, shorter ones first, and a group's topology never changes. So a task names
//! its subtopology by its place.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::streams::{self as wire, Field, Subtopology, TaskIds};
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};

use super::member::{Role, Task};

/// What a name or a list takes beside its bytes, with its places in the maps here and in the layout, about.
const ITEM_BYTES: usize = 96;
/// The place of a subtopology that there is not.
const NOWHERE: usize = usize::MAX;

/// See the module.
#[derive(Debug, PartialEq, Eq, Default)]
pub(crate) struct Topology {
    said: wire::Topology,
    /// The place of the subtopology that reads a topic.
    readers: BTreeMap<Arc<str>, usize>,
}

impl Topology {
    /// Of what a member or a record says.
    pub(super) fn new(mut said: wire::Topology) -> Self {
        said.subtopologies
            .sort_by(|one, other| order(&one.subtopology_id).cmp(&order(&other.subtopology_id)));
        let places = said.subtopologies.iter().enumerate();
        let readers = places.flat_map(|(place, it)| inputs(it).map(move |topic| (Arc::clone(topic), place)));
        Self {
            readers: readers.collect(),
            said,
        }
    }

    /// As it is stored.
    pub(super) fn said(&self) -> &wire::Topology {
        &self.said
    }

    pub(super) fn epoch(&self) -> i32 {
        self.said.epoch
    }

    pub(super) fn subtopologies(&self) -> &[Subtopology] {
        &self.said.subtopologies
    }

    /// The place of the subtopology that reads a topic.
    pub(super) fn reader_of(&self, topic: &str) -> Option<usize> {
        self.readers.get(topic).copied()
    }

    /// The topics that have to exist.
    pub(super) fn required_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let changelogs = self.subtopologies().iter().flat_map(|it| &it.state_changelog_topics);
        let changelogs: BTreeSet<_> = changelogs.map(|topic| &topic.name).collect();
        self.readers.keys().chain(changelogs)
    }

    /// The tasks of a list. Those of a subtopology that there is not are no tasks of any other.
    pub(super) fn tasks<'a>(&'a self, lists: &'a [TaskIds]) -> impl Iterator<Item = Task> + 'a {
        lists.iter().flat_map(|list| {
            let subtopology = self.task(&list.subtopology_id, 0).subtopology;
            list.partitions
                .iter()
                .map(move |&partition| Task { subtopology, partition })
        })
    }

    /// One such task.
    pub(super) fn task(&self, subtopology_id: &str, partition: i32) -> Task {
        let wanted = order(subtopology_id);
        let place = self
            .subtopologies()
            .binary_search_by(|it| order(&it.subtopology_id).cmp(&wanted));
        let subtopology = place.unwrap_or(NOWHERE);
        Task { subtopology, partition }
    }

    /// Whether it has a task's subtopology.
    pub(super) fn knows(&self, task: Task) -> bool {
        task.subtopology < self.subtopologies().len()
    }

    /// The list of those of these tasks, which are in order and its own, that have this role.
    pub(super) fn lists<'a>(&self, tasks: impl IntoIterator<Item = &'a (Role, Task)>, role: Role) -> Vec<TaskIds> {
        let tasks: Vec<Task> = tasks.into_iter().filter(|it| it.0 == role).map(|it| it.1).collect();
        let list = |tasks: &[Task]| TaskIds {
            subtopology_id: Arc::clone(&self.subtopologies()[tasks[0].subtopology].subtopology_id),
            partitions: tasks.iter().map(|task| task.partition).collect(),
        };
        tasks
            .chunk_by(|one, next| one.subtopology == next.subtopology)
            .map(list)
            .collect()
    }
}

/// The topics that a subtopology reads.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Arc<str>> {
    let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartitioned)
}

/// What a topology takes: here, in its layout, and in its record.
pub(super) fn bytes(said: &wire::Topology) -> usize {
    let items = said.subtopologies.iter().map(|it| {
        let internal = it.state_changelog_topics.iter().chain(&it.repartition_source_topics);
        let internal: usize = internal.map(|topic| 2 + topic.topic_configs.len()).sum();
        2 + it.source_topics.len() + it.repartition_sink_topics.len() + it.copartition_groups.len() + internal
    });
    2 * said.size() + items.sum::<usize>() * ITEM_BYTES
}

/// Why a topic that a topology names cannot be used.
pub(super) fn fault_of_names(said: &wire::Topology) -> Option<String> {
    let mut names = said.subtopologies.iter().flat_map(|it| {
        let changelogs = it.state_changelog_topics.iter().map(|topic| &topic.name);
        inputs(it).chain(&it.repartition_sink_topics).chain(changelogs)
    });
    names.find_map(|name| match validate_topic_name(name) {
        Err(invalid) => Some(invalid.to_string()),
        Ok(()) => is_internal_topic(name)
            .then(|| format!("{name} is a broker-internal topic and cannot be used in a topology.")),
    })
}

/// The longest id of a subtopology: each member's records repeat it. Kafka Streams numbers them.
const MAX_ID_BYTES: usize = 64;

/// Why a topology is none, whichever topics there are.
pub(super) fn fault(said: &wire::Topology) -> Option<String> {
    if said.epoch < 0 {
        return Some("The topology's epoch is negative.".to_owned());
    }
    let (mut ids, mut read) = (BTreeSet::new(), BTreeSet::new());
    said.subtopologies.iter().find_map(|it| {
        let id = &it.subtopology_id;
        let is_beyond = |places: &[i16], count: usize| {
            let mut places = places.iter();
            places.any(|&place| !usize::try_from(place).is_ok_and(|place| place < count))
        };
        let has_stray_place = it.copartition_groups.iter().any(|group| {
            is_beyond(&group.source_topics, it.source_topics.len())
                || is_beyond(&group.repartition_source_topics, it.repartition_source_topics.len())
        });
        if id.len() > MAX_ID_BYTES {
            Some(format!("A subtopology id is longer than {MAX_ID_BYTES} bytes."))
        } else if !ids.insert(id) {
            Some(format!("Two subtopologies have the id {id}."))
        } else if let Some(topic) = it.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            Some(format!(
                "Changelog topic {} must not specify a partition count.",
                topic.name
            ))
        } else if let Some(topic) = it.repartition_source_topics.iter().find(|topic| topic.partitions < 0) {
            Some(format!(
                "The repartition topic {} has a negative number of partitions.",
                topic.name
            ))
        } else if let Some(topic) = inputs(it).find(|topic| !read.insert(*topic)) {
            Some(format!("Topic {topic} is used as a source more than once."))
        } else {
            has_stray_place.then(|| {
                format!("A copartition group of subtopology {id} refers to a topic that the subtopology does not have.")
            })
        }
    })
}

/// Kafka Streams numbers its subtopologies.
fn order(id: &str) -> (usize, &str) {
    (id.len(), id)
}
