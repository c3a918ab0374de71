//! Implements [`Source`] with the Kafka client.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::admin::{ConfigEntry, ConfigSource, OffsetSpec, Resource, ResourceKind, TopicPartition};
use client::{ClientError, Cluster, Effect, ErrorCode};
use jiff::Timestamp;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC, TRANSACTION_STATE_TOPIC};
use weir_settings::is_tiered_config;

use super::{Fetched, ListedTopic, Offsets, Source, TopicSettings, cluster_state, hidden, transactions};
use crate::manifest::ClusterState;
use crate::{DEFAULT_RETENTION_MS, Error, abbreviate_list};

/// The internal topics that are backed up.
const INTERNAL_TOPICS: [&str; 2] = [CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC];
/// Config sources that a restored broker lacks: per-broker dynamic configs and the static configuration file.
const PER_BROKER_SOURCES: [ConfigSource; 2] = [ConfigSource(2), ConfigSource(4)];
/// The settings that determine which records a topic keeps and accepts. Other defaults depend on the machine or the
/// replica count.
const INHERITED_SETTINGS: [&str; 11] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
/// The delay before a retry, for example while a broker's metadata lags.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const TOPIC_AUTHORIZATION_FAILED: i16 = kafka_protocol::ResponseError::TopicAuthorizationFailed.code();

/// A backup source that reads a cluster over the Kafka protocol.
#[derive(Debug)]
pub struct ClusterSource {
    cluster: Arc<Cluster>,
    leaders: RefCell<BTreeMap<TopicPartition, i32>>,
    includes_users: bool,
    allows_skipped: bool,
}

impl ClusterSource {
    pub fn new(cluster: Arc<Cluster>) -> Self {
        ClusterSource {
            cluster,
            leaders: RefCell::default(),
            includes_users: false,
            allows_skipped: false,
        }
    }

    /// Whether the users' credentials are backed up. The brokers encrypt them.
    pub fn with_users(self, includes_users: bool) -> Self {
        ClusterSource { includes_users, ..self }
    }

    /// See [`Source::allows_skipped`].
    pub fn allowing_skipped(self, allows_skipped: bool) -> Self {
        ClusterSource { allows_skipped, ..self }
    }

    /// Retries `attempt` while it fails with an unknown topic. Returns `None` if the topic was deleted.
    async fn retry_unless_deleted<T>(
        &self,
        topic: &ListedTopic,
        mut attempt: impl AsyncFnMut() -> Result<T, ClientError>,
    ) -> Result<Option<T>, Error> {
        let began = Instant::now();
        loop {
            match attempt().await {
                Err(error) if is_unknown_topic(&error) && began.elapsed() < self.cluster.timeout() => {}
                response => return Ok(Some(response?)),
            }
            if self.topics().await?.iter().all(|it| it.id != topic.id) {
                return Ok(None);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    async fn is_tiered(&self, topic: &ListedTopic) -> bool {
        matches!(self.describe(topic).await, Ok(Some(it)) if is_tiered_config(&it.settings))
    }

    /// A single fetch attempt. A failure invalidates the cached leader.
    async fn fetch_once(&self, partition: &TopicPartition, request: &FetchRequest) -> Result<Fetched, ClientError> {
        let subject = || format!("{}-{}", partition.0, partition.1);
        let known = self.leaders.borrow_mut().remove(partition);
        let leader = match known {
            Some(leader) => leader,
            None => {
                let mut leaders = self.cluster.leaders(&[&partition.0]).await?;
                let leader = leaders.remove(partition);
                self.leaders.borrow_mut().extend(leaders);
                leader.ok_or_else(|| ClientError::NoLeader { subject: subject() })?
            }
        };
        loop {
            let response = self.cluster.broker(leader).await?.call(request).await?;
            check_error_code(response.error_code, subject)?;
            let data = response.responses.into_iter().flat_map(|it| it.partitions).next();
            let (code, records) = data.map_or((0, None), |it| (it.error_code, it.records));
            if code == ErrorCode::OFFSET_OUT_OF_RANGE.0 {
                return Ok(Fetched::Nothing);
            }
            check_error_code(code, subject)?;
            match records.filter(|records| !records.is_empty()) {
                Some(records) => {
                    self.leaders.borrow_mut().insert(partition.clone(), leader);
                    return Ok(Fetched::Batches(records, leader));
                }
                // Throttled by a quota: wait, then fetch again.
                None if response.throttle_time_ms > 0 => {
                    tokio::time::sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into())).await;
                }
                // Retriable: a new leader's high watermark still lags, or the records are being downloaded.
                None => return Err(ClientError::NoLeader { subject: subject() }),
            }
        }
    }
}

impl Source for ClusterSource {
    fn now_ms(&self) -> i64 {
        Timestamp::now().as_millisecond()
    }

    fn allows_skipped(&self) -> bool {
        self.allows_skipped
    }

    async fn cluster_id(&self) -> Result<String, Error> {
        // A full listing silently omits unauthorized topics, so request the internal topics by name.
        let own = [CONSUMER_OFFSETS_TOPIC, TABLE_COMMITS_TOPIC, TRANSACTION_STATE_TOPIC];
        let attempt = async || self.cluster.metadata(Some(&own), false).await;
        let response = self.cluster.retry(Effect::None, attempt).await?;
        for topic in (response.topics.iter()).filter(|it| it.error_code == TOPIC_AUTHORIZATION_FAILED) {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            check_error_code(topic.error_code, || format!("topic {name}"))?;
        }
        Ok(response.cluster_id.map(|id| id.to_string()).unwrap_or_default())
    }

    async fn topics(&self) -> Result<Vec<ListedTopic>, Error> {
        let mut topics = self.cluster.topics_with_target_replicas().await?;
        topics
            .retain(|it| !it.partitions.is_empty() && (!it.is_internal || INTERNAL_TOPICS.contains(&it.name.as_str())));
        let mut leaders = self.leaders.borrow_mut();
        let listed = topics.into_iter().map(|topic| {
            let led = topic.partitions.iter().filter_map(|it| Some((it.index, it.leader?)));
            leaders.extend(led.map(|(index, leader)| ((topic.name.clone(), index), leader)));
            ListedTopic {
                replicas: topic.partitions[0].replicas.len(),
                leader_epochs: topic.partitions.iter().map(|it| it.leader_epoch.unwrap_or(0)).collect(),
                assignment: topic.partitions.iter().map(|it| it.replicas.clone()).collect(),
                name: topic.name,
                id: topic.id,
            }
        });
        Ok(listed.collect())
    }

    async fn describe(&self, topic: &ListedTopic) -> Result<Option<TopicSettings>, Error> {
        let resource = Resource::topic(&topic.name);
        let attempt = async || self.cluster.configs(&resource, false).await;
        let Some(entries) = self.retry_unless_deleted(topic, attempt).await? else {
            return Ok(None);
        };
        let value = |name: &str| entries.iter().find(|it| it.name == name)?.value.as_deref();
        // Cluster links are not backed up, so a mirror topic is restored as an ordinary topic.
        let own =
            (entries.iter()).filter(|it| it.source.is_set(ResourceKind::Topic) && !it.name.starts_with("weir.link"));
        let inherited = entries.iter().filter(|it| is_inherited(it));
        let setting = |it: &ConfigEntry| Some((it.name.clone(), it.value.clone()?));
        Ok(Some(TopicSettings {
            inherited: inherited.filter_map(setting).collect(),
            settings: own.filter_map(setting).collect(),
            is_compacted: value("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            tombstone_ms: value("delete.retention.ms").and_then(|ms| ms.parse().ok()).unwrap_or(0),
        }))
    }

    async fn offsets(&self, topics: &[ListedTopic], which: OffsetSpec) -> Result<Offsets, Error> {
        let (began, mut topics) = (Instant::now(), topics.iter().collect::<Vec<_>>());
        loop {
            let partitions = topics.iter().flat_map(|topic| {
                (0..topic.leader_epochs.len() as i32).map(move |index| ((topic.name.clone(), index), which))
            });
            let query: Vec<_> = partitions.collect();
            match self.cluster.offsets(&query, false).await {
                Err(error) if is_unknown_topic(&error) && began.elapsed() < self.cluster.timeout() => {}
                response => {
                    let offsets = response?.into_iter().map(|((topic, index), offset)| match offset {
                        Some(offset) => Ok(((topic, index), offset)),
                        None => Err(ClientError::NoLeader {
                            subject: format!("{topic}-{index}"),
                        }),
                    });
                    return Ok(offsets.collect::<Result<Offsets, ClientError>>()?);
                }
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
            let existing: BTreeSet<_> = self.topics().await?.into_iter().map(|topic| topic.id).collect();
            topics.retain(|topic| existing.contains(&topic.id));
        }
    }

    async fn await_markers(&self) -> Result<(), Error> {
        transactions::await_markers(&self.cluster).await
    }

    async fn fetch(&self, (topic, index): (&ListedTopic, i32), offset: i64, bytes: i32) -> Result<Fetched, Error> {
        let query = FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(bytes);
        let query = FetchTopic::default()
            .with_topic(TopicName(topic.name.clone().into()))
            .with_partitions(vec![query]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_bytes(bytes)
            .with_session_epoch(-1)
            .with_topics(vec![query]);
        let partition = (topic.name.clone(), index);
        let attempt = async || {
            let once = async || self.fetch_once(&partition, &request).await;
            self.cluster.retry(Effect::None, once).await
        };
        let began = Instant::now();
        loop {
            match self.retry_unless_deleted(topic, &attempt).await {
                // The client retries storage errors only briefly, because failed disks do not recover. A remote store
                // may.
                Err(Error::Cluster(error)) if may_be_remote_outage(&error) && self.is_tiered(topic).await => {
                    if began.elapsed() >= self.cluster.timeout() {
                        return Err(Error::Cluster(ClientError::Unreadable {
                            subject: format!("{}-{index}", topic.name),
                            offset,
                            reason: format!(
                                "the broker did not deliver them within --timeout; the topic is tiered, so check its remote store with \
                                 `weir cluster health` (last error: {error})"
                            ),
                        }));
                    }
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                fetched => return Ok(fetched?.unwrap_or(Fetched::Nothing)),
            }
        }
    }

    async fn others(&self) -> Result<ClusterState, Error> {
        let (mut state, mut skipped) = (
            cluster_state::read(&self.cluster, self.includes_users).await?,
            Vec::new(),
        );
        let hidden = hidden::patterns(&self.cluster, &state.rules).await?;
        if !hidden.is_empty() {
            skipped.push(format!(
                "ACLs hide {} from this user, so the backup lacks those topics and groups, and may have parts of those transactions; \
                 allow Describe with `weir acl allow`",
                abbreviate_list(&hidden)
            ));
        }
        match cluster_state::share_offsets(&self.cluster).await {
            Ok(shares) => state.shares = shares,
            Err(error) => skipped.push(format!(
                "share group offsets are not in this backup ({error}): after a restore, set them with `weir group reset --share`"
            )),
        }
        if !self.allows_skipped && !skipped.is_empty() {
            return Err(Error::Incomplete(skipped.join("\n  ")));
        }
        state.left_out.extend(skipped);
        Ok(state)
    }
}

/// Whether a topic has this setting from its broker's own configuration, and needs it after a restore.
fn is_inherited(entry: &ConfigEntry) -> bool {
    // As in Kafka, a value from `log.retention.hours` or `.minutes` is reported as the built-in default.
    let is_converted = (entry.name.as_str(), entry.source) == ("retention.ms", ConfigSource::DEFAULT)
        && entry.value != Some(DEFAULT_RETENTION_MS.to_string());
    is_converted || PER_BROKER_SOURCES.contains(&entry.source) && INHERITED_SETTINGS.contains(&entry.name.as_str())
}

/// Whether an unavailable or slow remote store could cause this fetch error.
fn may_be_remote_outage(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { code, .. } => *code == ErrorCode::KAFKA_STORAGE_ERROR,
        error => matches!(error, ClientError::NoLeader { .. }),
    }
}

fn is_unknown_topic(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}

/// Converts a non-zero error code into an error.
pub(super) fn check_error_code(code: i16, subject: impl FnOnce() -> String) -> Result<(), ClientError> {
    match code {
        0 => Ok(()),
        _ => Err(ClientError::Refused {
            subject: subject(),
            code: ErrorCode(code),
            message: None,
        }),
    }
}
