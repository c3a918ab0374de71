//! Watch groups. A group's position is stored as the offsets and offset metadata of the consumer group of the same name, so Kafka's
//! tools show its lag, reset it and delete it.
//!
//! The coordinator is called with a node's permissions, because the request has already been authorized for the group.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::{ClientError, Cluster, Effect, ErrorCode};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use model::{Error, From, Result, WatchPlace, check_group};
use serde_json::json;
use table_api::{ApiError, Reply, Watch};
use tables::Topic;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, Semaphore};
use weir_network::internal_client::InternalClient;

use super::gather::Gather;

/// Timeout for finding the coordinator. Shorter than the request timeout.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_CONCURRENT: usize = 64;

/// A client of the group coordinators, which connects on first use.
pub(crate) struct WatchGroups {
    pub(crate) client: OnceLock<Arc<InternalClient>>,
    kafka: OnceCell<Arc<Cluster>>,
    permits: Arc<Semaphore>,
}

enum CommittedPosition {
    Cursor(WatchPlace),
    /// Plain offsets by partition, committed by an offset reset or by a Kafka consumer.
    Offsets(Vec<Option<i64>>),
}

impl Default for WatchGroups {
    fn default() -> Self {
        WatchGroups {
            client: OnceLock::new(),
            kafka: OnceCell::new(),
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT)),
        }
    }
}

impl WatchGroups {
    /// Returns where a watch starts: at its explicit cursor, or else at its group's committed position.
    pub(super) async fn start_position(
        self: &Arc<Self>,
        topic: &Topic,
        gather: Option<&Gather<'_>>,
        watch: &Watch,
    ) -> Result<From, ApiError> {
        let from = watch.from.clone();
        let Some(group) = &watch.group else { return Ok(from) };
        check_group(group)?;
        if !matches!(from, From::Now | From::Current) || !topic.exists().await? {
            return Ok(from);
        }
        let mut position = self.commit_or_fetch_position(topic, gather, group, None).await?;
        if position.is_none() && from == From::Now {
            // Otherwise a watcher that stops before its first commit would miss changes.
            let now = match gather {
                Some(gather) => gather.offsets_to_cursor(group, None).await?,
                None => {
                    let watch = topic.watch_existing(&From::Now, b"").await?;
                    watch.ok_or_else(|| ApiError::no_table(topic.name()))?.place()
                }
            };
            position = self.commit_or_fetch_position(topic, gather, group, Some(now)).await?;
        }
        Ok(position.map_or(from, From::Place))
    }

    /// Returns a group's position, after committing `new` if it is given.
    pub(super) async fn position(
        self: &Arc<Self>,
        topic: &Topic,
        gather: Option<&Gather<'_>>,
        group: &str,
        new: Option<WatchPlace>,
    ) -> Result<Reply, ApiError> {
        check_group(group)?;
        if !topic.exists().await? {
            return Err(ApiError::no_table(topic.name()));
        }
        let position = self
            .commit_or_fetch_position(topic, gather, group, new)
            .await?
            .map(|position| position.to_string());
        Ok(Reply::Document(json!({ "confirmed": position })))
    }

    /// Commits `new`, or fetches the committed position. Runs on a blocking thread, because resolving offsets may read
    /// the disk.
    async fn commit_or_fetch_position(
        self: &Arc<Self>,
        topic: &Topic,
        gather: Option<&Gather<'_>>,
        name: &str,
        new: Option<WatchPlace>,
    ) -> Result<Option<WatchPlace>, ApiError> {
        let (permit, is_local) = (self.permits.clone().acquire_owned().await, gather.is_none());
        let (groups, topic, group, runtime) = (self.clone(), topic.clone(), name.to_owned(), Handle::current());
        let stored = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            runtime.block_on(async {
                match groups.commit_or_fetch(&topic, &group, new).await? {
                    Some(CommittedPosition::Offsets(offsets)) if is_local => {
                        let position = topic.place_at(|partition| *offsets.get(partition as usize)?).await?;
                        Ok(Some(CommittedPosition::Cursor(position)))
                    }
                    stored => Ok::<_, Error>(stored),
                }
            })
        });
        match (stored.await.map_err(|_| super::panic_error())??, gather) {
            (Some(CommittedPosition::Cursor(position)), _) => Ok(Some(position)),
            (Some(CommittedPosition::Offsets(offsets)), Some(gather)) => {
                gather.offsets_to_cursor(name, Some(offsets)).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    async fn commit_or_fetch(
        &self,
        topic: &Topic,
        group: &str,
        new: Option<WatchPlace>,
    ) -> Result<Option<CommittedPosition>> {
        let refused = |problem| group_error(group, problem);
        let unsupported = || Error::Unavailable("this gateway does not support watch groups".to_owned());
        let client = self.client.get().ok_or_else(unsupported)?;
        let kafka = self
            .kafka
            .get_or_try_init(|| client.kafka("weir-watch", COORDINATOR_TIMEOUT));
        let kafka = kafka.await.map_err(refused)?;
        if let Some(position) = new {
            topic.check_place(&position)?;
            commit(kafka, group, topic.name(), &position).await.map_err(refused)?;
            return Ok(Some(CommittedPosition::Cursor(position)));
        }
        let committed = kafka.committed(group).await.map_err(refused)?;
        let per_partition =
            (0..topic.partitions()?).map(|partition| committed.get(&(topic.name().to_owned(), partition)));
        let per_partition: Vec<_> = per_partition.collect();
        if per_partition.iter().all(Option::is_none) {
            return Ok(None);
        }
        let entries = per_partition
            .iter()
            .map(|it| it.map_or((0, ""), |it| (it.offset, it.metadata.as_str())));
        let offsets = || CommittedPosition::Offsets(per_partition.iter().map(|it| it.map(|it| it.offset)).collect());
        Ok(Some(
            WatchPlace::noted(entries).map_or_else(offsets, CommittedPosition::Cursor),
        ))
    }
}

/// Commits offsets without group membership (generation -1).
async fn commit(kafka: &Cluster, group: &str, topic: &str, position: &WatchPlace) -> Result<(), ClientError> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let partitions = (0..).zip(&position.offsets).map(|(partition, offset)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(*offset)
            .with_committed_leader_epoch(-1)
            .with_committed_metadata(Some(text(&position.note())))
    });
    let offsets = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions(partitions.collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![offsets]);
    // Committing the same offsets is idempotent, so retries are safe.
    let attempt = async || {
        let response = kafka.coordinator(group).await?.call(&request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        match partitions.find(|partition| partition.error_code != 0) {
            None => Ok(()),
            Some(refused) => Err(ClientError::Refused {
                subject: format!("group {group}"),
                code: ErrorCode(refused.error_code),
                message: None,
            }),
        }
    };
    kafka.retry(Effect::None, attempt).await
}

fn group_error(group: &str, problem: ClientError) -> Error {
    match problem.code() {
        Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION | ErrorCode::GROUP_ID_NOT_FOUND) => {
            Error::invalid(format!(
                "group '{group}' has active Kafka consumers, or is not a consumer group: stop the consumers, or choose another name"
            ))
        }
        _ => Error::Unavailable(format!("group '{group}' is unavailable: {problem}; try again")),
    }
}
