//! The copier: mirrors the linked partitions that this node leads. It runs on a single thread.
//!
//! It looks up each partition's leader at the source and runs one [`fetcher`] per source broker. It fetches up to the
//! high watermark, including aborted and open transactions.

pub(crate) mod cursor;
mod fetcher;
mod local;
mod lookahead;
mod partition;
pub(crate) mod session;
mod settle;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::admin::{ConfigChange, IfDeleted, OffsetSpec, OpenTransaction, Resource};
use client::{Cluster, ErrorCode};
use kafka_protocol::messages::MetadataResponse;
use node::metadata::image::{Overrides, ResourceType};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::links::Link;
use crate::report::Report;
use crate::topic_settings;
use local::LocalPartition;
use partition::{MirroredPartition, SourceLeader};

/// How often the set of mirrored partitions and their fetchers is refreshed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the source's metadata is refreshed in the absence of errors.
const METADATA_INTERVAL: Duration = Duration::from_secs(10);
/// How often log start offsets are advanced. Each update syncs the journal.
const LOG_START_INTERVAL: Duration = Duration::from_secs(1);

/// Topic name and partition index.
pub(crate) type PartitionKey = (Arc<str>, i32);

/// State shared by the copier's tasks. No `RefCell` borrow is held across an await.
pub(crate) struct Copier {
    link: Arc<Link>,
    mirrors: RefCell<BTreeMap<PartitionKey, MirroredPartition>>,
    /// The earliest time at which `max.rate` allows the next fetch.
    next_fetch_at: Cell<Instant>,
    next_cursor_id: Cell<u64>,
}

/// Runs the copier until the future is dropped.
pub(crate) async fn run(link: Arc<Link>) {
    if link.definition.is_promoted {
        return settle::run(&link).await;
    }
    let copier = Rc::new(Copier {
        link,
        mirrors: RefCell::default(),
        next_fetch_at: Cell::new(Instant::now()),
        next_cursor_id: Cell::new(0),
    });
    let refresh = async {
        loop {
            copier.refresh_partitions();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let maintenance = async {
        loop {
            copier.sync_log_starts().await;
            copier.stop_diverged_topics().await;
            tokio::time::sleep(LOG_START_INTERVAL).await;
        }
    };
    tokio::join!(refresh, supervise_fetchers(&copier), maintenance);
}

/// Looks up missing source leaders, and keeps a fetcher running for each of them.
async fn supervise_fetchers(copier: &Rc<Copier>) {
    let (mut source, mut routed) = (None, Instant::now());
    let mut fetchers: BTreeMap<i32, JoinHandle<()>> = BTreeMap::new();
    loop {
        let is_due = |it: &MirroredPartition| {
            needs_leader_lookup(it) || (it.source_leader().is_some() && routed.elapsed() >= METADATA_INTERVAL)
        };
        if copier.mirrors.borrow().values().any(is_due) {
            if let Err(problem) = copier.refresh_source_leaders(&mut source).await {
                let mut mirrors = copier.mirrors.borrow_mut();
                let waiting = mirrors.values_mut().filter(|it| needs_leader_lookup(it));
                waiting.for_each(|it| it.fail(problem.clone()));
                // Drop the client if no partition has a route, so that reconnecting reloads keys and certificates.
                source = source.filter(|_| mirrors.values().any(|it| it.source_leader().is_some()));
            }
            routed = Instant::now();
        }
        if let Some(source) = &source {
            fetchers.retain(|_, task| !task.is_finished());
            for SourceLeader { broker, .. } in copier
                .mirrors
                .borrow()
                .values()
                .filter_map(MirroredPartition::source_leader)
            {
                let begin = || tokio::task::spawn_local(fetcher::run(copier.clone(), source.clone(), broker));
                fetchers.entry(broker).or_insert_with(begin);
            }
            copier.fetch_log_starts(source).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn needs_leader_lookup(mirror: &MirroredPartition) -> bool {
    mirror.source_leader().is_none() && !mirror.has_diverged && mirror.retry_at <= Instant::now()
}

/// The partitions that this node leads among the link's topics that match `wanted`.
fn led_partitions(link: &Link, wanted: impl Fn(&str, &Overrides) -> bool) -> BTreeMap<PartitionKey, LocalPartition> {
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
    /// Updates the mirrored partitions to those that this node currently leads, and publishes a report.
    fn refresh_partitions(&self) {
        // Anyone who can alter a topic's configs can set `weir.link`. Check the patterns, so that this exposes no other
        // source topics.
        let is_wanted = |name: &str, settings: &Overrides| {
            self.link.definition.selects_topic(name) && !settings.contains_key(topic_settings::STOPPED)
        };
        let mut mirrors = self.mirrors.borrow_mut();
        let mut before = std::mem::take(&mut *mirrors);
        let mut report = Report::default();
        for (key, local) in led_partitions(&self.link, is_wanted) {
            let known = before.remove(&key).filter(|it| it.local.is_same_leadership(&local));
            let mirror = known.unwrap_or_else(|| MirroredPartition::new(local));
            let topic = report.topics.entry(key.0.to_string()).or_default();
            let (reader, is_verified) = (mirror.local.partition.reader(), mirror.is_verified_against_source());
            topic.compared.extend(is_verified.then_some(key.1));
            topic.in_transaction += usize::from(reader.is_in_transaction());
            let is_settled = is_verified && !reader.is_in_transaction();
            topic.settled.extend(is_settled.then_some(key.1));
            let missing = mirror
                .source
                .end
                .saturating_sub(reader.committed().max(mirror.source.start));
            topic.lag = topic.lag.saturating_add(missing.max(0));
            if missing > 0 || mirror.problem.is_some() {
                topic
                    .unfinished
                    .push((key.1, reader.committed(), mirror.problem.is_some()));
            }
            if let Some(problem) = &mirror.problem {
                topic.failing += 1;
                (topic.problem).get_or_insert_with(|| format!("partition {}: {problem}", key.1));
            }
            mirrors.insert(key, mirror);
        }
        *self.link.report.lock() = report;
    }

    /// Refreshes the partition leaders from the source's metadata.
    async fn refresh_source_leaders(&self, source: &mut Option<Arc<Cluster>>) -> Result<(), String> {
        let source = match source {
            Some(source) => source,
            None => source.insert(self.link.connect_source().await?),
        };
        let topics: BTreeSet<Arc<str>> = self.mirrors.borrow().keys().map(|key| key.0.clone()).collect();
        let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
        let response = source.metadata(Some(&names), false).await;
        let routes = self.source_leaders(&response.map_err(|it| it.to_string())?);
        for (key, mirror) in self.mirrors.borrow_mut().iter_mut() {
            if !topics.contains(&key.0) || !(mirror.source_leader().is_some() || needs_leader_lookup(mirror)) {
                continue;
            }
            match routes
                .get(&key.0)
                .map(|of_topic| of_topic.as_ref().map(|it| it.get(&key.1)))
            {
                Some(Ok(Some(route))) if mirror.source_leader() == Some(*route) => {}
                Some(Ok(Some(route))) => {
                    let is_unverified =
                        topic_settings::is_unverified(self.link.node.image().overrides(ResourceType::Topic, &key.0));
                    let id = self.next_cursor_id.replace(self.next_cursor_id.get() + 1);
                    mirror.start(&self.link.node, *route, id, is_unverified);
                }
                Some(Err(problem)) => mirror.fail(problem.clone()),
                _ => mirror.fail("no leader at the source".to_owned()),
            }
        }
        Ok(())
    }

    /// Returns each topic's partition leaders, or an error if the source topic is unavailable or was recreated.
    fn source_leaders(
        &self,
        response: &MetadataResponse,
    ) -> BTreeMap<Arc<str>, Result<BTreeMap<i32, SourceLeader>, String>> {
        let image = self.link.node.image();
        let cluster_id = response.cluster_id.as_deref().unwrap_or_default();
        let topics = response.topics.iter().filter_map(|topic| {
            let name = topic.name.as_ref()?.as_str();
            let checked = match topic.error_code {
                0 => topic_settings::check_source_identity(
                    image.overrides(ResourceType::Topic, name),
                    &topic_settings::source_identity(cluster_id, topic.topic_id),
                ),
                code => Err(format!("the source responded with {}", ErrorCode(code))),
            };
            let led = topic.partitions.iter().filter(|it| it.leader_id.0 >= 0).map(|it| {
                let (broker, leader_epoch) = (it.leader_id.0, it.leader_epoch);
                (it.partition_index, SourceLeader { broker, leader_epoch })
            });
            Some((name.into(), checked.map(|()| led.collect())))
        });
        topics.collect()
    }

    /// Looks up the source's log start offset for partitions that got OFFSET_OUT_OF_RANGE.
    async fn fetch_log_starts(&self, source: &Cluster) {
        let lacking = |(key, it): (&PartitionKey, &MirroredPartition)| {
            it.needs_log_start
                .then(|| ((key.0.to_string(), key.1), OffsetSpec::Earliest))
        };
        let queries: Vec<_> = self.mirrors.borrow().iter().filter_map(lacking).collect();
        if queries.is_empty() {
            return;
        }
        let starts = source.offsets_by_partition(&queries, IfDeleted::Fail).await;
        for (at, _) in &queries {
            let key = (at.0.as_str().into(), at.1);
            let found = match starts.as_ref().map(|starts| starts.get(at)) {
                // Query the open transactions after the log start offset, so that their markers cannot lie below that
                // offset.
                Ok(Some(Ok(Some(start)))) => self
                    .open_source_transactions(source, &key)
                    .await
                    .map(|open| (*start, open)),
                Ok(Some(Err(problem))) | Err(problem) => Err(problem.to_string()),
                Ok(_) => Err("the source did not return its log start offset".to_owned()),
            };
            if let Some(mirrored) = self.mirrors.borrow_mut().get_mut(&key).filter(|it| it.needs_log_start) {
                match found {
                    Ok((start, open)) => mirrored.on_log_start(start, open.iter().map(|it| it.producer_id)),
                    Err(problem) => mirrored.fail(problem),
                }
            }
        }
    }

    /// The source's open transactions, if the partition may need a [`lookahead`]. Empty after a permanent error, because
    /// older Kafka releases lack DescribeProducers.
    async fn open_source_transactions(
        &self,
        source: &Cluster,
        key: &PartitionKey,
    ) -> Result<Vec<OpenTransaction>, String> {
        let is_ambiguous = |mirror: &MirroredPartition| mirror.local.abort_markers().len() > 1;
        if !self.mirrors.borrow().get(key).is_some_and(is_ambiguous) {
            return Ok(Vec::new());
        }
        match source
            .open_transactions(&[(key.0.to_string(), key.1)], IfDeleted::Fail)
            .await
        {
            Err(error) if error.may_pass() => Err(error.to_string()),
            result => Ok(result.unwrap_or_default()),
        }
    }

    /// Advances the local log start offsets to the source's. Failures are retried on the next call.
    async fn sync_log_starts(&self) {
        let target = |it: &MirroredPartition| {
            let partition = &it.local.partition;
            let start = it.source.start.min(partition.reader().committed());
            (it.is_verified_against_source() && start > partition.log_start_offset())
                .then(|| (partition.clone(), start))
        };
        let targets: Vec<_> = self.mirrors.borrow().values().filter_map(target).collect();
        if !targets.is_empty() {
            let node = self.link.node.clone();
            let _ = tokio::task::spawn_blocking(move || node.delete_records(&targets)).await;
        }
    }

    /// Persists a divergence in the topic's config, because compaction or retention at the source may remove the
    /// evidence.
    async fn stop_diverged_topics(&self) {
        let stop = |((topic, index), it): (&PartitionKey, &MirroredPartition)| {
            let problem = it.problem.as_ref().filter(|_| it.has_diverged)?;
            Some((topic.to_string(), format!("partition {index}: {problem}")))
        };
        let diverged: BTreeMap<_, _> = self.mirrors.borrow().iter().filter_map(stop).collect();
        for (name, reason) in diverged {
            tracing::error!(
                link = self.link.definition.name,
                topic = name,
                reason,
                "stopped mirroring a topic"
            );
            let stop = [ConfigChange::Set(topic_settings::STOPPED.to_owned(), reason)];
            if let Ok(local) = self.link.home.client().await {
                // A failure is retried on the next call.
                let _ = local.alter_configs(&Resource::topic(&name), &stop, false).await;
            }
        }
    }
}
