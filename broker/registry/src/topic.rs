//! Reads and writes the `_schemas` topic as a Kafka client of its leader. Each call makes one attempt.
//!
//! A topic that Weir did not create belongs to another registry, and is read-only until `weir.schema.registry=true` is
//! set on it.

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
use node::metadata::image::{Image, ResourceType};
use schemas::registry::{ApiError, Code, Record};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use uuid::Uuid;
use weir_network::internal_client::InternalClient;

use super::store_error;

/// The registry's topic. Other schema registries use the same name.
pub const TOPIC: &str = "_schemas";
/// The `acks` value that marks a Produce as a conditional append or an end offset query.
pub const AT_END: i16 = -2;

/// The topic config that marks the topic as owned by Weir's registry.
const OWNER_SETTING: &str = "weir.schema.registry";
/// The configs that the topic is created with. `max.message.bytes` must fit the largest batch, which deletes all
/// versions of a subject.
const SETTINGS: [(&str, &str); 5] = [
    (OWNER_SETTING, "true"),
    ("cleanup.policy", "compact"),
    ("write.caching", "false"),
    ("max.message.bytes", "33554432"),
    ("segment.bytes", "67108864"),
];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// An offset in one incarnation of the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TopicPosition {
    pub(super) topic: Uuid,
    pub(super) offset: i64,
}

/// Why an attempt failed.
pub(super) enum TopicError {
    /// The topic's id or end offset has changed. Nothing was written.
    Conflict,
    /// Nothing was written, and a retry may succeed.
    Retriable(String),
    /// The write may have been applied.
    InDoubt(String),
    /// Nothing was written, and retrying will not help.
    Fatal(ApiError),
}

impl From<ClientError> for TopicError {
    fn from(error: ClientError) -> Self {
        TopicError::Retriable(error.to_string())
    }
}

pub(super) struct Topic {
    pub(super) node: Arc<Node>,
    pub(super) internal_client: Arc<InternalClient>,
    /// The replication factor at creation, capped by the number of brokers.
    replicas: i16,
    client: OnceCell<Arc<Cluster>>,
}

impl Topic {
    pub(super) fn new(node: Arc<Node>, internal_client: Arc<InternalClient>, replicas: i16) -> Self {
        let client = OnceCell::new();
        Topic {
            node,
            internal_client,
            replicas,
            client,
        }
    }

    /// The topic id according to this node's metadata.
    pub(super) fn id(&self) -> Option<Uuid> {
        self.node.image().topic(TOPIC).map(|topic| topic.id)
    }

    /// The log start offset, and an end position that covers all acknowledged writes. `None` if the topic does not
    /// exist.
    pub(super) async fn offset_bounds(&self) -> Result<Option<(i64, TopicPosition)>, TopicError> {
        if self.id().is_none() {
            self.sync_metadata().await?;
        }
        let Some(topic) = self.id() else { return Ok(None) };
        let result = self.conditional_produce(topic, None).await?;
        let offset = result.base_offset;
        Ok(Some((result.log_start_offset, TopicPosition { topic, offset })))
    }

    /// Calls `visit` with the key and value of each record in `next..end`. Returns the number of records.
    pub(super) async fn read(
        &self,
        next: i64,
        end: i64,
        mut visit: impl FnMut(&[u8], Option<&[u8]>),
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
        let stalled = |_| TopicError::Retriable(format!("fetching {TOPIC} returned no records"));
        while let Some(chunk) = timeout(2 * REQUEST_TIMEOUT, consumer.next()).await.map_err(stalled)?? {
            for (record, _) in chunk.decoded.records {
                visit(record.key.as_deref().unwrap_or_default(), record.value.as_deref());
                count += 1;
            }
            tokio::task::yield_now().await;
        }
        Ok(count)
    }

    /// Appends one batch if the topic still ends at `position`, and waits for the commit. Without a `position`, creates
    /// the topic and reports a conflict.
    pub(super) async fn append(&self, position: Option<TopicPosition>, records: &[Record]) -> Result<(), TopicError> {
        let Some(TopicPosition { topic, offset }) = position else {
            self.create().await?;
            return Err(TopicError::Conflict);
        };
        self.check_ownership().await?;
        let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), self.node.clock().wall_ms());
        for Record { key, value } in records {
            batch.push(now_ms, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        }
        self.conditional_produce(topic, Some((offset, batch.build())))
            .await
            .map(drop)
    }

    async fn check_ownership(&self) -> Result<(), TopicError> {
        self.sync_metadata().await?;
        let image = self.node.image();
        match image.topic(TOPIC) {
            None => Err(TopicError::Conflict),
            Some(_) if is_ours(&image) => Ok(()),
            Some(_) => Err(TopicError::Fatal(Code::NotPermitted.because(format!(
                "The topic {TOPIC} belongs to another registry and is read-only here. Stop that registry, then take the topic over: \
                 weir config set cleanup.policy=compact {OWNER_SETTING}=true --topic {TOPIC}"
            )))),
        }
    }

    async fn conditional_produce(
        &self,
        topic: Uuid,
        batch: Option<(i64, Bytes)>,
    ) -> Result<PartitionProduceResponse, TopicError> {
        let client = self.client().await?;
        let leader = client.leaders(&[TOPIC]).await?.remove(&(TOPIC.to_owned(), 0));
        let leader = leader.ok_or_else(|| TopicError::Retriable(format!("{TOPIC} has no leader")))?;
        let connection = client.broker(leader).await?;
        let (offset, batch) = batch.map_or((-1, None), |(offset, batch)| (offset, Some(batch)));
        let data = TopicProduceData::default()
            .with_name(topic_name())
            .with_partition_data(vec![PartitionProduceData::default().with_records(batch)]);
        let request = ProduceRequest::default()
            .with_acks(AT_END)
            .with_transactional_id(Some(StrBytes::from_string(format!("{topic}@{offset}")).into()))
            .with_timeout_ms(REQUEST_TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![data]);
        let response = connection.call(&request).await;
        let mut response = response.map_err(|error| TopicError::InDoubt(error.to_string()))?;
        let result = response
            .responses
            .pop()
            .and_then(|mut topic| topic.partition_responses.pop());
        let result = result
            .ok_or_else(|| TopicError::InDoubt(format!("the response of node {leader} does not include {TOPIC}")))?;
        let Some(error) = ResponseError::try_from_code(result.error_code) else {
            return Ok(result);
        };
        let reason = format!(
            "{TOPIC}: {} {}",
            ErrorCode(result.error_code),
            result.error_message.as_deref().unwrap_or_default()
        );
        Err(match error {
            ResponseError::OffsetOutOfRange => TopicError::Conflict,
            ResponseError::RequestTimedOut => TopicError::InDoubt(reason),
            ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge => {
                TopicError::Fatal(Code::SchemaTooLarge.because(reason))
            }
            error if error.is_retriable() => TopicError::Retriable(reason),
            _ => TopicError::Fatal(store_error(reason)),
        })
    }

    async fn create(&self) -> Result<(), TopicError> {
        let brokers = i16::try_from(self.node.image().replica_hosts().count()).unwrap_or(i16::MAX);
        let setting = |(name, value)| {
            let config = CreatableTopicConfig::default().with_name(StrBytes::from_static_str(name));
            config.with_value(Some(StrBytes::from_static_str(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name())
            .with_num_partitions(1)
            .with_replication_factor(self.replicas.min(brokers))
            .with_configs(SETTINGS.map(setting).into());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(REQUEST_TIMEOUT.as_millis() as i32);
        let response = self.client().await?.any().await?.call(&request).await?;
        let Some(result) = response.topics.first() else {
            return Ok(());
        };
        let reason = || {
            format!(
                "cannot create {TOPIC}: {} {}",
                ErrorCode(result.error_code),
                result.error_message.as_deref().unwrap_or_default()
            )
        };
        match ResponseError::try_from_code(result.error_code) {
            None | Some(ResponseError::TopicAlreadyExists) => Ok(()),
            Some(error) if error.is_retriable() => Err(TopicError::Retriable(reason())),
            Some(_) => Err(TopicError::Fatal(store_error(reason()))),
        }
    }

    /// Waits until this node has applied all committed cluster metadata.
    async fn sync_metadata(&self) -> Result<(), TopicError> {
        let catch_up = async {
            let metadata = self.node.metadata_partition();
            if let Some(readable) = metadata.readable() {
                readable.await.ok()?;
            }
            let committed = metadata.reader().high_watermark().offset;
            let mut applied = self.node.applied();
            applied.wait_for(|applied| *applied >= committed).await.ok().map(drop)
        };
        let caught_up = timeout(REQUEST_TIMEOUT, catch_up).await.ok().flatten();
        caught_up.ok_or_else(|| TopicError::Retriable("a majority of the cluster is unreachable".to_owned()))
    }

    async fn client(&self) -> Result<&Arc<Cluster>, ClientError> {
        let connect = || self.internal_client.kafka("weir-registry", REQUEST_TIMEOUT);
        self.client.get_or_try_init(connect).await
    }
}

/// Raises the topic's replication factor as brokers join, as for internal topics. Does nothing if another registry owns
/// the topic.
pub fn grow(node: &Node, replicas: i16) {
    if is_ours(&node.image()) {
        node.grow_internal_topics(&[TOPIC], replicas);
    }
}

/// Whether the topic is marked as owned by Weir's registry.
pub fn is_ours(image: &Image) -> bool {
    let overrides = image.overrides(ResourceType::Topic, TOPIC);
    overrides
        .get(OWNER_SETTING)
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

fn topic_name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}
