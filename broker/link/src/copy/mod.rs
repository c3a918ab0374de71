//! The copier: on each node, for the linked partitions that it leads. All of it runs on one thread.
//!
//! It finds the source's leader of each, and has a [`fetcher`] for each such broker. What is fetched is what the source has committed, with
//! all of its transactions, whatever became of them.

pub(crate) mod cursor;
mod fetcher;
mod local;
mod partition;
pub(crate) mod session;
mod settle;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::admin::{ConfigChange, OffsetSpec, Resource};
use client::{Cluster, ErrorCode};
use kafka_protocol::messages::MetadataResponse;
use node::metadata::image::{Overrides, ResourceType};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::links::Link;
use crate::report::Report;
use crate::topic_settings;
use local::LocalPartition;
use partition::{MirroredPartition, Route};

/// Between two looks at what is to be copied.
const INTERVAL: Duration = Duration::from_millis(100);
/// Between two looks at the source's topics while nothing fails.
const ROUTES_INTERVAL: Duration = Duration::from_secs(10);
/// Between two moves of the logs' starts, each of which is a sync of the journal.
const STARTS_INTERVAL: Duration = Duration::from_secs(1);

/// A topic, and the number of a partition.
pub(crate) type Key = (Arc<str>, i32);

/// What the tasks of a copier share. Nothing of it is borrowed while one waits.
pub(crate) struct Copier {
    link: Arc<Link>,
    followed: RefCell<BTreeMap<Key, MirroredPartition>>,
    /// From when on the rate allows the next fetch.
    free_at: Cell<Instant>,
    /// How many cursors there were.
    cursors: Cell<u64>,
}

/// Copies, until it is dropped.
pub(crate) async fn run(copier: Rc<Copier>) {
    if copier.link.definition.is_promoted {
        return settle::run(&copier.link).await;
    }
    let stock = async {
        loop {
            copier.take_stock();
            tokio::time::sleep(INTERVAL).await;
        }
    };
    let upkeep = async {
        loop {
            copier.follow_starts().await;
            copier.stop_diverged().await;
            tokio::time::sleep(STARTS_INTERVAL).await;
        }
    };
    tokio::join!(stock, keep_lanes(&copier), upkeep);
}

/// Finds the way for each partition that has none, and has it fetched.
async fn keep_lanes(copier: &Rc<Copier>) {
    let (mut source, mut routed) = (None, Instant::now());
    let mut lanes: BTreeMap<i32, JoinHandle<()>> = BTreeMap::new();
    loop {
        let is_due =
            |it: &MirroredPartition| needs_route(it) || (it.route().is_some() && routed.elapsed() >= ROUTES_INTERVAL);
        if copier.followed.borrow().values().any(is_due) {
            if let Err(problem) = copier.route(&mut source).await {
                let mut followed = copier.followed.borrow_mut();
                let waiting = followed.values_mut().filter(|it| needs_route(it));
                waiting.for_each(|it| it.fail(problem.clone()));
                // The next one reads keys and certificates anew.
                source = source.filter(|_| followed.values().any(|it| it.route().is_some()));
            }
            routed = Instant::now();
        }
        if let Some(source) = &source {
            lanes.retain(|_, lane| !lane.is_finished());
            for Route { broker, .. } in copier.followed.borrow().values().filter_map(MirroredPartition::route) {
                let begin = || tokio::task::spawn_local(fetcher::run(copier.clone(), source.clone(), broker));
                lanes.entry(broker).or_insert_with(begin);
            }
            copier.find_starts(source).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn needs_route(followed: &MirroredPartition) -> bool {
    followed.route().is_none() && !followed.has_diverged && followed.resume <= Instant::now()
}

/// The partitions that this node leads of the link's topics, of those that are `wanted`.
fn led_here(link: &Link, wanted: impl Fn(&str, &Overrides) -> bool) -> BTreeMap<Key, LocalPartition> {
    let (image, here) = (link.node.image(), link.node.topics().load());
    let topics =
        topic_settings::topics_of(&image, &link.definition.name).filter(|(name, settings)| wanted(name, settings));
    let partitions = topics
        .filter_map(|(name, _)| here.by_id(image.topic(name)?.id))
        .flat_map(|topic| topic.partitions.values());
    let led = partitions.filter_map(|partition| {
        let led = LocalPartition {
            epoch: partition.established_epoch()?,
            partition: partition.clone(),
        };
        Some(((partition.topic.clone(), partition.id.partition), led))
    });
    led.collect()
}

impl Copier {
    pub(crate) fn new(link: Arc<Link>) -> Self {
        Copier {
            link,
            followed: RefCell::default(),
            free_at: Cell::new(Instant::now()),
            cursors: Cell::new(0),
        }
    }

    /// Follows what this node leads now, and reports on it.
    fn take_stock(&self) {
        // Whoever may configure a topic can mark it: that gives him nothing of the source but what the link is about.
        let is_wanted = |name: &str, settings: &Overrides| {
            self.link.definition.has_topic(name) && !settings.contains_key(topic_settings::STOPPED)
        };
        let mut followed = self.followed.borrow_mut();
        let mut before = std::mem::take(&mut *followed);
        let mut report = Report::default();
        for (key, led) in led_here(&self.link, is_wanted) {
            let known = before.remove(&key).filter(|it| it.led.is(&led));
            let one = known.unwrap_or_else(|| MirroredPartition::new(led));
            let (topic, reader) = (
                report.topics.entry(key.0.to_string()).or_default(),
                one.led.partition.reader(),
            );
            topic.compared.extend(one.is_compared().then_some(key.1));
            topic.in_transaction += usize::from(reader.is_in_transaction());
            let is_settled = one.is_compared() && !reader.is_in_transaction();
            topic.settled.extend(is_settled.then_some(key.1));
            let missing = one.source.end.saturating_sub(reader.committed().max(one.source.start));
            topic.lag = topic.lag.saturating_add(missing.max(0));
            if missing > 0 || one.problem.is_some() {
                topic
                    .unfinished
                    .push((key.1, reader.committed(), one.problem.is_some()));
            }
            if let Some(problem) = &one.problem {
                topic.failing += 1;
                (topic.problem).get_or_insert_with(|| format!("partition {}: {problem}", key.1));
            }
            followed.insert(key, one);
        }
        *self.link.report.lock() = report;
    }

    /// Asks the source who leads what.
    async fn route(&self, source: &mut Option<Arc<Cluster>>) -> Result<(), String> {
        let source = match source {
            Some(source) => source,
            None => source.insert(self.link.source().await?),
        };
        let topics: BTreeSet<Arc<str>> = self.followed.borrow().keys().map(|key| key.0.clone()).collect();
        let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
        let answer = source.metadata(Some(&names), false).await;
        let routes = self.routes(&answer.map_err(|it| it.to_string())?);
        for (key, followed) in self.followed.borrow_mut().iter_mut() {
            if !topics.contains(&key.0) || !(followed.route().is_some() || needs_route(followed)) {
                continue;
            }
            match routes
                .get(&key.0)
                .map(|of_topic| of_topic.as_ref().map(|it| it.get(&key.1)))
            {
                Some(Ok(Some(route))) if followed.route() == Some(*route) => {}
                Some(Ok(Some(route))) => {
                    let is_unproven =
                        topic_settings::is_unproven(self.link.node.image().overrides(ResourceType::Topic, &key.0));
                    let number = self.cursors.replace(self.cursors.get() + 1);
                    followed.begin(&self.link.node, *route, number, is_unproven);
                }
                Some(Err(problem)) => followed.fail(problem.clone()),
                _ => followed.fail("no leader at the source".to_owned()),
            }
        }
        Ok(())
    }

    /// Of each topic the leaders of its partitions, if it is the one that is copied.
    fn routes(&self, answer: &MetadataResponse) -> BTreeMap<Arc<str>, Result<BTreeMap<i32, Route>, String>> {
        let (image, cluster_id) = (self.link.node.image(), answer.cluster_id.as_deref().unwrap_or_default());
        let topics = answer.topics.iter().filter_map(|topic| {
            let name = topic.name.as_ref()?.as_str();
            let checked = match topic.error_code {
                0 => topic_settings::check_origin(
                    image.overrides(ResourceType::Topic, name),
                    &topic_settings::origin(cluster_id, topic.topic_id),
                ),
                code => Err(format!("the source responded with {}", ErrorCode(code))),
            };
            let led = topic.partitions.iter().filter(|it| it.leader_id.0 >= 0).map(|it| {
                let (broker, leader_epoch) = (it.leader_id.0, it.leader_epoch);
                (it.partition_index, Route { broker, leader_epoch })
            });
            Some((name.into(), checked.map(|()| led.collect())))
        });
        topics.collect()
    }

    /// Asks where the partitions begin whose offsets the source has refused.
    async fn find_starts(&self, source: &Cluster) {
        let lacking = |(key, it): (&Key, &MirroredPartition)| {
            it.lacks_start
                .then(|| ((key.0.to_string(), key.1), OffsetSpec::Earliest))
        };
        let asked: Vec<_> = self.followed.borrow().iter().filter_map(lacking).collect();
        if asked.is_empty() {
            return;
        }
        let starts = source.offsets_at_hand(&asked).await;
        let mut followed = self.followed.borrow_mut();
        for (at, _) in &asked {
            let key = (at.0.as_str().into(), at.1);
            let Some(followed) = followed.get_mut(&key).filter(|it| it.lacks_start) else {
                continue;
            };
            match starts.as_ref().map(|starts| starts.get(at)) {
                Ok(Some(Ok(Some(start)))) => followed.found_start(*start),
                Ok(Some(Err(problem))) | Err(problem) => followed.fail(problem.to_string()),
                Ok(_) => followed.fail("the source did not return its log start offset".to_owned()),
            }
        }
    }

    /// Deletes here what the source has deleted. What cannot be yet is for the next time.
    async fn follow_starts(&self) {
        let target = |it: &MirroredPartition| {
            let partition = &it.led.partition;
            let start = it.source.start.min(partition.reader().committed());
            (it.is_compared() && start > partition.log_start_offset()).then(|| (partition.clone(), start))
        };
        let targets: Vec<_> = self.followed.borrow().values().filter_map(target).collect();
        if !targets.is_empty() {
            let node = self.link.node.clone();
            let _ = tokio::task::spawn_blocking(move || node.delete_records(&targets)).await;
        }
    }

    /// Notes on a topic that it has diverged: the source's cleaner or retention may take away what shows it.
    async fn stop_diverged(&self) {
        let stop = |((topic, index), it): (&Key, &MirroredPartition)| {
            let problem = it.problem.as_ref().filter(|_| it.has_diverged)?;
            Some((topic.to_string(), format!("partition {index}: {problem}")))
        };
        let diverged: BTreeMap<_, _> = self.followed.borrow().iter().filter_map(stop).collect();
        for (name, reason) in diverged {
            tracing::error!(
                link = self.link.definition.name,
                topic = name,
                reason,
                "stopped mirroring a topic"
            );
            let stop = [ConfigChange::Set(topic_settings::STOPPED.to_owned(), reason)];
            if let Ok(here) = self.link.home.client().await {
                // Else it is still there the next time.
                let _ = here.alter_configs(&Resource::topic(&name), &stop, false).await;
            }
        }
    }
}
