//! Watch groups. A group's position is stored as the offsets and offset metadata of the consumer group of the same name, so Kafka's
//! tools show its lag, reset it and delete it.
//!
//! The coordinator is called with a node's permissions: the request has been authorized for the group before.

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

/// How long to look for the coordinator; less than the request timeout.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_CONCURRENT: usize = 64;

/// A client of the group coordinators, which connects on first use.
pub(crate) struct WatchGroups {
    pub(crate) inside: OnceLock<Arc<InternalClient>>,
    kafka: OnceCell<Arc<Cluster>>,
    permits: Arc<Semaphore>,
}

/// What a group has committed.
enum Stored {
    Place(WatchPlace),
    /// By partition. A tool has moved the group, or a consumer has had it before.
    Offsets(Vec<Option<i64>>),
}

impl Default for WatchGroups {
    fn default() -> Self {
        WatchGroups {
            inside: OnceLock::new(),
            kafka: OnceCell::new(),
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT)),
        }
    }
}

impl WatchGroups {
    /// Where a watch starts: at its group's position, unless it names one itself.
    pub(super) async fn resume(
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
        let mut place = self.exchange(topic, gather, group, None).await?;
        if place.is_none() && from == From::Now {
            // Otherwise a watcher that stops before its first commit would miss changes.
            let now = match gather {
                Some(gather) => gather.locate(group, None).await?,
                None => {
                    let watch = topic.watch_existing(&From::Now, b"").await?;
                    watch.ok_or_else(|| ApiError::no_table(topic.name()))?.place()
                }
            };
            place = self.exchange(topic, gather, group, Some(now)).await?;
        }
        Ok(place.map_or(from, From::Place))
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
        let place = self
            .exchange(topic, gather, group, new)
            .await?
            .map(|place| place.to_string());
        Ok(Reply::Document(json!({ "confirmed": place })))
    }

    /// On a thread of its own: a place may have to be looked up on the disk.
    async fn exchange(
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
                    Some(Stored::Offsets(offsets)) if is_local => {
                        let place = topic.place_at(|partition| *offsets.get(partition as usize)?).await?;
                        Ok(Some(Stored::Place(place)))
                    }
                    stored => Ok::<_, Error>(stored),
                }
            })
        });
        match (stored.await.map_err(|_| super::panicked())??, gather) {
            (Some(Stored::Place(place)), _) => Ok(Some(place)),
            (Some(Stored::Offsets(offsets)), Some(gather)) => gather.locate(name, Some(offsets)).await.map(Some),
            _ => Ok(None),
        }
    }

    async fn commit_or_fetch(&self, topic: &Topic, group: &str, new: Option<WatchPlace>) -> Result<Option<Stored>> {
        let refused = |problem| refusal(group, problem);
        let no_way = || Error::Unavailable("this gateway does not support watch groups".to_owned());
        let inside = self.inside.get().ok_or_else(no_way)?;
        let kafka = self
            .kafka
            .get_or_try_init(|| inside.kafka("weir-watch", COORDINATOR_TIMEOUT));
        let kafka = kafka.await.map_err(refused)?;
        if let Some(place) = new {
            topic.check_place(&place)?;
            commit(kafka, group, topic.name(), &place).await.map_err(refused)?;
            return Ok(Some(Stored::Place(place)));
        }
        let committed = kafka.committed(group).await.map_err(refused)?;
        let of_each = (0..topic.partitions()?).map(|partition| committed.get(&(topic.name().to_owned(), partition)));
        let of_each: Vec<_> = of_each.collect();
        if of_each.iter().all(Option::is_none) {
            return Ok(None);
        }
        let notes = of_each
            .iter()
            .map(|it| it.map_or((0, ""), |it| (it.offset, it.metadata.as_str())));
        let offsets = || Stored::Offsets(of_each.iter().map(|it| it.map(|it| it.offset)).collect());
        Ok(Some(WatchPlace::noted(notes).map_or_else(offsets, Stored::Place)))
    }
}

/// Commits as a consumer does that is no member.
async fn commit(kafka: &Cluster, group: &str, topic: &str, place: &WatchPlace) -> Result<(), ClientError> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let partitions = (0..).zip(&place.offsets).map(|(partition, offset)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(*offset)
            .with_committed_leader_epoch(-1)
            .with_committed_metadata(Some(text(&place.note())))
    });
    let offsets = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions(partitions.collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![offsets]);
    // The same offsets again are the same.
    let attempt = async || {
        let answer = kafka.coordinator(group).await?.call(&request).await?;
        let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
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

fn refusal(group: &str, problem: ClientError) -> Error {
    match problem.code() {
        Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION | ErrorCode::GROUP_ID_NOT_FOUND) => {
            Error::invalid(format!(
                "group '{group}' has active Kafka consumers, or is not a consumer group: stop the consumers, or choose another name"
            ))
        }
        _ => Error::Unavailable(format!("group '{group}' is unavailable: {problem}; try again")),
    }
}
