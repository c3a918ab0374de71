//! Groups of watchers. What one has confirmed are the offsets of the consumer group of its name, with a note beside each: so Kafka's tools
//! show its lag, move it and delete it.
//!
//! Invariant: the coordinator is asked with a node's rights. [`named`] tells which group a request is about, for who judges it before.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::{Method, StatusCode};
use client::{ClientError, Cluster, Effect, ErrorCode};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use model::{Error, From, Result, WatchPlace, check_group};
use serde_json::json;
use tables::Topic;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, Semaphore};
use weir_network::internal_client::Inside;

use super::answer::{self, Refusal};
use super::request::{Path, query, text};
use super::route::Whole;
use super::{Answer, Http, each, parsed, watch};

/// So long the coordinator is looked for: less than a request may take.
const PATIENCE: Duration = Duration::from_secs(20);
/// Questions that are under way at the same time; others wait for their turn.
const AT_ONCE: usize = 64;

/// The way to the coordinators, which is made when the first group needs it.
pub(super) struct Groups {
    inside: OnceLock<Arc<Inside>>,
    kafka: OnceCell<Arc<Cluster>>,
    turns: Arc<Semaphore>,
}

impl Default for Groups {
    fn default() -> Self {
        Groups {
            inside: OnceLock::new(),
            kafka: OnceCell::new(),
            turns: Arc::new(Semaphore::new(AT_ONCE)),
        }
    }
}

impl Http {
    /// The same door with a way to the coordinators of groups, who remember its watchers.
    pub fn remembering(self, inside: Arc<Inside>) -> Self {
        let _ = self.inner.groups.inside.set(inside);
        self
    }
}

/// The groups that a request names.
pub(super) async fn named(path: &Path, whole: &Whole) -> Result<Vec<String>, Refusal> {
    if !matches!(path, Path::Table(_)) {
        return Ok(Vec::new());
    }
    if whole.head.method == Method::POST {
        let asked = parsed(whole.body.clone(), each::Asked::read).await?;
        return Ok(Vec::from_iter(asked.group));
    }
    let words = query(whole.head.uri.query())?;
    // In a search it is a field.
    let is_watch = words.iter().any(|(name, _)| name == "watch");
    let groups = words.into_iter().filter(|(name, _)| is_watch && name == "group");
    Ok(groups.map(|(_, group)| text(group)).collect::<Result<_>>()?)
}

impl Groups {
    /// Has a watcher of a group begin behind what that has confirmed, unless he has named a place.
    pub(super) async fn resume(self: &Arc<Self>, topic: &Topic, asked: &mut watch::Asked) -> Result<(), Refusal> {
        let Some(group) = asked.group.clone() else {
            return Ok(());
        };
        check_group(&group)?;
        if !matches!(asked.from, From::Now | From::Current) || !topic.exists().await? {
            return Ok(());
        }
        let mut place = self.keep(topic, &group, None).await?;
        if place.is_none() && asked.from == From::Now {
            // Else who ends before he has confirmed anything would begin later the next time.
            let watch = topic.watch_existing(&From::Now, b"").await?;
            let now = watch.ok_or_else(|| Refusal::no_topic(topic.name()))?.place();
            place = self.keep(topic, &group, Some(now)).await?;
        }
        if let Some(place) = place {
            asked.from = From::Place(place);
        }
        Ok(())
    }

    /// Tells what a group has confirmed, which is the new place if there is one.
    pub(super) async fn answer(self: &Arc<Self>, topic: &Topic, group: &str, new: Option<WatchPlace>) -> Answer {
        check_group(group)?;
        if !topic.exists().await? {
            return Err(Refusal::no_topic(topic.name()));
        }
        let place = self.keep(topic, group, new).await?.map(|place| place.to_string());
        Ok(answer::json(StatusCode::OK, &json!({ "confirmed": place })))
    }

    /// On a thread of its own: a place may have to be looked up on the disk.
    async fn keep(self: &Arc<Self>, topic: &Topic, group: &str, new: Option<WatchPlace>) -> Result<Option<WatchPlace>> {
        let turn = self.turns.clone().acquire_owned().await;
        let (groups, topic, group, runtime) = (self.clone(), topic.clone(), group.to_owned(), Handle::current());
        let kept = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            runtime.block_on(groups.ask(&topic, &group, new))
        });
        let failed = || Error::Unavailable("the group could not be asked for: see the log".to_owned());
        kept.await.unwrap_or_else(|_| Err(failed()))
    }

    async fn ask(&self, topic: &Topic, group: &str, new: Option<WatchPlace>) -> Result<Option<WatchPlace>> {
        let refused = |problem| refusal(group, problem);
        let no_way = || Error::Unavailable("this door remembers no groups".to_owned());
        let inside = self.inside.get().ok_or_else(no_way)?;
        let kafka = self.kafka.get_or_try_init(|| inside.kafka("weir-watch", PATIENCE));
        let kafka = kafka.await.map_err(refused)?;
        if let Some(place) = new {
            topic.check_place(&place)?;
            commit(kafka, group, topic.name(), &place).await.map_err(refused)?;
            return Ok(Some(place));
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
        if let Some(place) = WatchPlace::noted(notes) {
            return Ok(Some(place));
        }
        // A tool has moved it, or a consumer has had it before.
        let offset_of = |partition: i32| Some(of_each.get(partition as usize).copied()??.offset);
        topic.place_at(offset_of).await.map(Some)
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
                "Kafka's consumers are in the group '{group}', or it is one of another kind: stop them, or choose another name"
            ))
        }
        _ => Error::Unavailable(format!(
            "the group '{group}' cannot be had for now: {problem}: try again"
        )),
    }
}
