//! What comes of a topology among the topics that there are: how many tasks, and how many partitions its internal topics need.
//!
//! A subtopology has as many tasks as its largest input has partitions, and so many partitions have its changelogs and the
//! repartition topics that it writes, unless the application has said a number or they are copartitioned with others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::streams::{CopartitionGroup, Status, Subtopology, TopicInfo};
use kafka_protocol::ResponseError;
use node::metadata::image::Image;

use super::topology::{Topology, inputs};
use crate::group::group_error::GroupError;

/// So many topics are named in a status.
const NAMED_TOPICS: usize = 3;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// By subtopology. There are none while there is a problem.
    pub(super) tasks: Vec<i32>,
    /// What the internal topics need.
    pub(super) partitions: BTreeMap<Arc<str>, i32>,
    /// Why the group is not ready.
    pub(super) problem: Option<Status>,
}

/// Why there is no layout.
enum Failure {
    /// Other topics would mend it.
    Problem(i8, String),
    /// None would.
    Invalid(String),
}

/// The work on one.
struct Draft<'a> {
    topology: &'a Topology,
    image: &'a Image,
    needed: BTreeMap<Arc<str>, i32>,
}

impl Layout {
    /// Takes time in the size of the topology.
    ///
    /// # Errors
    /// STREAMS_INVALID_TOPOLOGY.
    pub(super) fn new(topology: &Topology, image: &Image) -> Result<Self, GroupError> {
        let mut draft = Draft {
            topology,
            image,
            needed: BTreeMap::new(),
        };
        let (tasks, problem) = match draft.decide() {
            Ok(tasks) => (tasks, None),
            Err(Failure::Invalid(why)) => return Err(GroupError::new(ResponseError::StreamsInvalidTopology, why)),
            Err(Failure::Problem(code, detail)) => (Vec::new(), Some(status(code, detail))),
        };
        Ok(Self {
            tasks,
            partitions: draft.needed,
            problem,
        })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.problem.is_none()
    }

    /// Whether this is its problem.
    pub(super) fn has(&self, code: i8) -> bool {
        self.problem.as_ref().is_some_and(|it| it.status_code == code)
    }
}

impl Draft<'_> {
    /// The tasks of each subtopology, if all topics are as they have to be.
    fn decide(&mut self) -> Result<Vec<i32>, Failure> {
        let subtopologies = self.topology.subtopologies();
        let sources = subtopologies.iter().flat_map(|it| &it.source_topics);
        if let Some(missing) = self.missing(sources) {
            let detail = format!("Source topics {missing} are missing.");
            return Err(Failure::Problem(Status::MISSING_SOURCE_TOPICS, detail));
        }
        self.size_repartition_topics()?;
        for subtopology in subtopologies {
            for group in &subtopology.copartition_groups {
                self.copartition(subtopology, group)?;
            }
        }
        let tasks = subtopologies.iter().map(|it| {
            let most = inputs(it).map(|topic| self.count(topic)).max();
            most.ok_or_else(|| Failure::Invalid(format!("Subtopology {} has no source topics.", it.subtopology_id)))
        });
        let tasks = tasks.collect::<Result<Vec<_>, _>>()?;
        for (subtopology, &count) in subtopologies.iter().zip(&tasks) {
            let changelogs = subtopology.state_changelog_topics.iter();
            self.needed
                .extend(changelogs.map(|topic| (Arc::clone(&topic.name), count)));
        }
        self.check_internal_topics()?;
        Ok(tasks)
    }

    /// Goes through the subtopologies in their order, again and again, as clients of the classic protocol do: the topics that those have
    /// made have to fit. One is looked at again only when one of its inputs has got its number.
    fn size_repartition_topics(&mut self) -> Result<(), Failure> {
        let subtopologies = self.topology.subtopologies();
        let repartitioned = || subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
        let fixed = repartitioned().filter(|topic| topic.partitions > 0);
        self.needed
            .extend(fixed.map(|topic| (Arc::clone(&topic.name), topic.partitions)));
        let mut turns: BTreeSet<(usize, usize)> = (0..subtopologies.len()).map(|place| (0, place)).collect();
        let mut is_done = vec![false; subtopologies.len()];
        while let Some((round, place)) = turns.pop_first() {
            if is_done[place] {
                continue;
            }
            let subtopology = &subtopologies[place];
            let sources = subtopology.source_topics.iter().filter_map(|name| self.found(name));
            let known = subtopology.repartition_source_topics.iter();
            let known = known.filter_map(|topic| self.needed.get(&topic.name).copied());
            let Some(most) = sources.chain(known).max() else {
                continue;
            };
            is_done[place] = true;
            for sink in &subtopology.repartition_sink_topics {
                self.needed.entry(Arc::clone(sink)).or_insert(most);
                let reader = self.topology.reader_of(sink);
                turns.extend(reader.map(|reader| (round + usize::from(reader <= place), reader)));
            }
        }
        let sinks = subtopologies.iter().flat_map(|it| &it.repartition_sink_topics);
        let mut all = repartitioned().map(|topic| &topic.name).chain(sinks);
        match all.find(|name| !self.needed.contains_key(*name)) {
            None => Ok(()),
            Some(name) => Err(Failure::Invalid(format!(
                "Cannot determine the partition count of repartition topic {name}: no source topic feeds it."
            ))),
        }
    }

    /// Those whose number is not ours to choose have to agree, and the others follow them; or the largest, if there is none.
    fn copartition(&mut self, subtopology: &Subtopology, group: &CopartitionGroup) -> Result<(), Failure> {
        let repartitioned = || at(&group.repartition_source_topics, &subtopology.repartition_source_topics);
        let fixed = repartitioned().filter(|it| it.partitions > 0).map(|it| &it.name);
        let given = at(&group.source_topics, &subtopology.source_topics).chain(fixed);
        let mut given = given.map(|name| (name, self.count(name)));
        let first = given.next();
        if let Some((one, count)) = first
            && let Some((other, differing)) = given.find(|(_, of_other)| *of_other != count)
        {
            let detail =
                format!("{one} has {count} partitions and {other} has {differing}, but they must be copartitioned.");
            return Err(Failure::Problem(Status::INCORRECTLY_PARTITIONED_TOPICS, detail));
        }
        let largest = || repartitioned().map(|topic| self.count(&topic.name)).max();
        if let Some(count) = first.map(|(_, count)| count).or_else(largest) {
            let free = repartitioned().filter(|topic| topic.partitions <= 0);
            self.needed.extend(free.map(|topic| (Arc::clone(&topic.name), count)));
        }
        Ok(())
    }

    fn check_internal_topics(&self) -> Result<(), Failure> {
        let names = || internal_topics(self.topology).map(|topic| &topic.name);
        for name in names() {
            if let (Some(found), Some(&needed)) = (self.found(name), self.needed.get(name))
                && found != needed
            {
                let detail = format!("Internal topic {name} has {found} partitions, but requires {needed}.");
                return Err(Failure::Problem(Status::INCORRECTLY_PARTITIONED_TOPICS, detail));
            }
        }
        self.missing(names()).map_or(Ok(()), |missing| {
            let detail = format!("Internal topics are missing: {missing}");
            Err(Failure::Problem(Status::MISSING_INTERNAL_TOPICS, detail))
        })
    }

    fn found(&self, topic: &str) -> Option<i32> {
        i32::try_from(self.image.topic(topic)?.partitions.len()).ok()
    }

    /// The partitions that a topic has, or will have.
    fn count(&self, topic: &str) -> i32 {
        let count = self.found(topic).or_else(|| self.needed.get(topic).copied());
        count.unwrap_or(0)
    }

    /// Those of these topics that are not there, in words.
    fn missing<'a>(&self, names: impl Iterator<Item = &'a Arc<str>>) -> Option<String> {
        let names = names.map(|name| &**name);
        let missing: BTreeSet<&str> = names.filter(|name| self.found(name).is_none()).collect();
        let named = missing.iter().take(NAMED_TOPICS).copied().collect::<Vec<_>>();
        match missing.len() - named.len() {
            _ if missing.is_empty() => None,
            0 => Some(named.join(", ")),
            more => Some(format!("{} and {more} more", named.join(", "))),
        }
    }
}

/// The topics that the broker makes.
pub(super) fn internal_topics(topology: &Topology) -> impl Iterator<Item = &TopicInfo> {
    let subtopologies = topology.subtopologies().iter();
    subtopologies.flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics))
}

pub(super) fn status(status_code: i8, detail: impl Into<Arc<str>>) -> Status {
    Status {
        status_code,
        status_detail: detail.into(),
    }
}

fn at<'a, T>(places: &'a [i16], list: &'a [T]) -> impl Iterator<Item = &'a T> {
    places
        .iter()
        .filter_map(|&place| list.get(usize::try_from(place).ok()?))
}
