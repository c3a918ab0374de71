//! The topic `_schemas`, asked as its client, on whichever node it is led. Each call tries once.
//!
//! One that Weir has not made is read and never written: it has another owner until `weir.schema.registry=true` is set on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::consume::{Consumer, FetchOptions, Position};
use client::{ClientError, Cluster, ErrorCode};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{CreateTopicsRequest, ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use node::Node;
use node::metadata::features::has_level_2;
use node::metadata::image::{Image, ResourceType};
use schemas::registry::{ApiError, Code, Record};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use uuid::Uuid;
use weir_network::internal_client::InternalClient;

use super::failed;

/// Its name, which is the one that other registries have.
pub const TOPIC: &str = "_schemas";
/// The `acks` of a Produce that is about the topic's end. An earlier release refuses it, where it would have overlooked a condition.
pub const AT_END: i16 = -2;

/// The setting that says whose it is.
const OURS: &str = "weir.schema.registry";
/// Those that it is made with. Its largest batch removes all versions of a subject.
const SETTINGS: [(&str, &str); 5] = [
    (OURS, "true"),
    ("cleanup.policy", "compact"),
    ("write.caching", "false"),
    ("max.message.bytes", "33554432"),
    ("segment.bytes", "67108864"),
];
/// So long one answer is waited for.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// An offset in one incarnation of the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TopicPosition {
    pub(super) topic: Uuid,
    pub(super) offset: i64,
}

/// Why an attempt failed.
pub(super) enum TopicError {
    /// The topic is not as it was known: nothing was done.
    Moved,
    /// Nothing was done, and later it may be.
    Passing(String),
    /// It may have been done.
    Unanswered(String),
    /// Nothing was done, and somebody has to help.
    Lasting(ApiError),
}

impl From<ClientError> for TopicError {
    fn from(error: ClientError) -> Self {
        TopicError::Passing(error.to_string())
    }
}

pub(super) struct Topic {
    node: Arc<Node>,
    pub(super) inside: Arc<InternalClient>,
    /// It is made with so many, where there are so many brokers.
    replicas: i16,
    client: OnceCell<Arc<Cluster>>,
}

impl Topic {
    pub(super) fn new(node: Arc<Node>, inside: Arc<InternalClient>, replicas: i16) -> Self {
        let client = OnceCell::new();
        Topic {
            node,
            inside,
            replicas,
            client,
        }
    }

    /// Whether no node of release 0.1 can be reading it: the cluster is upgraded, or the broker is standalone.
    pub(super) fn has_only_current_readers(&self) -> bool {
        let image = self.node.image();
        has_level_2(&image) || image.brokers().all(|broker| broker.directory.is_none())
    }

    /// Its id, as far as this node has heard.
    pub(super) fn id(&self) -> Option<Uuid> {
        self.node.image().topic(TOPIC).map(|topic| topic.id)
    }

    /// Where it begins, and where it ends with all that anybody was told of; `None` where there is no such topic.
    pub(super) async fn bounds(&self) -> Result<Option<(i64, TopicPosition)>, TopicError> {
        if self.id().is_none() {
            self.hear_all().await?;
        }
        let Some(topic) = self.id() else { return Ok(None) };
        let told = self.at_end(topic, None).await?;
        let offset = told.base_offset;
        Ok(Some((told.log_start_offset, TopicPosition { topic, offset })))
    }

    /// Hands on key and value of each record between two offsets, and answers how many there were.
    pub(super) async fn read(
        &self,
        next: i64,
        end: i64,
        mut take: impl FnMut(&[u8], Option<&[u8]>),
    ) -> Result<i64, TopicError> {
        if next == end {
            return Ok(0);
        }
        let position = BTreeMap::from([((TOPIC.to_owned(), 0), Position { next, end: Some(end) })]);
        let options = FetchOptions {
            committed: false,
            ..FetchOptions::default()
        };
        let (mut consumer, mut count) = (Consumer::start(self.client().await?.clone(), position, options), 0);
        let stalled = |_| TopicError::Passing(format!("fetching {TOPIC} returned no records"));
        while let Some(chunk) = timeout(2 * ANSWERED_WITHIN, consumer.next()).await.map_err(stalled)?? {
            for (record, _) in chunk.decoded.records {
                take(record.key.as_deref().unwrap_or_default(), record.value.as_deref());
                count += 1;
            }
            tokio::task::yield_now().await;
        }
        Ok(count)
    }

    /// Appends one batch if the topic still ends there, and waits until that is committed. No place: there was no topic.
    pub(super) async fn append(&self, place: Option<TopicPosition>, records: &[Record]) -> Result<(), TopicError> {
        let Some(TopicPosition { topic, offset }) = place else {
            self.make().await?;
            return Err(TopicError::Moved);
        };
        self.check_ours().await?;
        let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), self.node.clock().wall_ms());
        for Record { key, value } in records {
            batch.push(now_ms, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        }
        self.at_end(topic, Some((offset, batch.build()))).await.map(drop)
    }

    async fn check_ours(&self) -> Result<(), TopicError> {
        self.hear_all().await?;
        let image = self.node.image();
        match image.topic(TOPIC) {
            None => Err(TopicError::Moved),
            Some(_) if is_ours(&image) => Ok(()),
            Some(_) => Err(TopicError::Lasting(Code::NotPermitted.because(format!(
                "The topic {TOPIC} belongs to another registry and is read-only here. Stop that registry, then take the topic over: \
                 weir config set cleanup.policy=compact {OURS}=true --topic {TOPIC}"
            )))),
        }
    }

    async fn at_end(&self, topic: Uuid, batch: Option<(i64, Bytes)>) -> Result<PartitionProduceResponse, TopicError> {
        let client = self.client().await?;
        let leader = client.leaders(&[TOPIC]).await?.remove(&(TOPIC.to_owned(), 0));
        let leader = leader.ok_or_else(|| TopicError::Passing(format!("{TOPIC} has no leader")))?;
        let connection = client.broker(leader).await?;
        let (offset, batch) = batch.map_or((-1, None), |(offset, batch)| (offset, Some(batch)));
        let data = TopicProduceData::default()
            .with_name(name())
            .with_partition_data(vec![PartitionProduceData::default().with_records(batch)]);
        let request = ProduceRequest::default()
            .with_acks(AT_END)
            .with_transactional_id(Some(StrBytes::from_string(format!("{topic}@{offset}")).into()))
            .with_timeout_ms(ANSWERED_WITHIN.as_millis() as i32)
            .with_topic_data(vec![data]);
        let answer = connection.call(&request).await;
        let mut answer = answer.map_err(|error| TopicError::Unanswered(error.to_string()))?;
        let told = answer
            .responses
            .pop()
            .and_then(|mut topic| topic.partition_responses.pop());
        let told = told
            .ok_or_else(|| TopicError::Unanswered(format!("the response of node {leader} does not include {TOPIC}")))?;
        let Some(error) = ResponseError::try_from_code(told.error_code) else {
            return Ok(told);
        };
        let why = format!(
            "{TOPIC}: {} {}",
            ErrorCode(told.error_code),
            told.error_message.as_deref().unwrap_or_default()
        );
        Err(match error {
            ResponseError::OffsetOutOfRange => TopicError::Moved,
            ResponseError::RequestTimedOut => TopicError::Unanswered(why),
            ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge => {
                TopicError::Lasting(Code::SchemaTooLarge.because(why))
            }
            ResponseError::InvalidRequiredAcks | ResponseError::InvalidRecord => TopicError::Lasting(failed(format!(
                "node {leader} leads {TOPIC}, and runs an earlier release: upgrade it"
            ))),
            error if error.is_retriable() => TopicError::Passing(why),
            _ => TopicError::Lasting(failed(why)),
        })
    }

    async fn make(&self) -> Result<(), TopicError> {
        let brokers = i16::try_from(self.node.image().replica_hosts().count()).unwrap_or(i16::MAX);
        let setting = |(name, value)| {
            let config = CreatableTopicConfig::default().with_name(StrBytes::from_static_str(name));
            config.with_value(Some(StrBytes::from_static_str(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(name())
            .with_num_partitions(1)
            .with_replication_factor(self.replicas.min(brokers))
            .with_configs(SETTINGS.map(setting).into());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(ANSWERED_WITHIN.as_millis() as i32);
        let answer = self.client().await?.any().await?.call(&request).await?;
        let Some(told) = answer.topics.first() else {
            return Ok(());
        };
        let why = || {
            format!(
                "cannot create {TOPIC}: {} {}",
                ErrorCode(told.error_code),
                told.error_message.as_deref().unwrap_or_default()
            )
        };
        match ResponseError::try_from_code(told.error_code) {
            None | Some(ResponseError::TopicAlreadyExists) => Ok(()),
            Some(error) if error.is_retriable() => Err(TopicError::Passing(why())),
            Some(_) => Err(TopicError::Lasting(failed(why()))),
        }
    }

    /// Waits until this node has all of the cluster's metadata that anybody was told of.
    async fn hear_all(&self) -> Result<(), TopicError> {
        let hearing = async {
            let metadata = self.node.metadata_partition();
            if let Some(readable) = metadata.readable() {
                readable.await.ok()?;
            }
            let committed = metadata.reader().high_watermark().offset;
            let mut applied = self.node.applied();
            applied.wait_for(|applied| *applied >= committed).await.ok().map(drop)
        };
        let heard = timeout(ANSWERED_WITHIN, hearing).await.ok().flatten();
        heard.ok_or_else(|| TopicError::Passing("a majority of the cluster is unreachable".to_owned()))
    }

    async fn client(&self) -> Result<&Arc<Cluster>, ClientError> {
        let connect = || self.inside.kafka("weir-registry", ANSWERED_WITHIN);
        self.client.get_or_try_init(connect).await
    }
}

/// Gives the topic its replicas once there are brokers for them, as the internal topics get theirs. Another registry's stays as it is.
pub fn grow(node: &Node, replicas: i16) {
    if is_ours(&node.image()) {
        node.grow_internal_topics(&[TOPIC], replicas);
    }
}

/// Whether the registry's topic exists and was created by this registry.
pub fn is_ours(image: &Image) -> bool {
    let overrides = image.overrides(ResourceType::Topic, TOPIC);
    overrides
        .get(OURS)
        .is_some_and(|said| said.trim().eq_ignore_ascii_case("true"))
}

fn name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}
