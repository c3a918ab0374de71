//! ListTransactions 0–2, DescribeTransactions 0, DescribeProducers 0, WriteTxnMarkers 1, and InitProducerId to fence a producer.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};

use super::offsets::{TopicPartition, no_leader};
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check, check_code, lacks};
use crate::{text, topic_name};

/// Partitions whose producers are asked for at once.
const MAX_ASKED: usize = 100;

/// A transactional id in the list of all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTransaction {
    /// The id.
    pub id: String,
    /// How far its last transaction has come.
    pub state: String,
    /// Its producer.
    pub producer_id: i64,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

/// A transactional id, as its coordinator knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// How far its last transaction has come.
    pub state: String,
    /// Its producer.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// How long a transaction may be open.
    pub timeout_ms: i32,
    /// When the last one began, ms since the epoch.
    pub started_ms: Option<i64>,
    /// Where it is not over.
    pub partitions: Vec<TopicPartition>,
}

/// A transaction that is open, as a partition knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The partition.
    pub partition: TopicPartition,
    /// Its producer.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Its first offset.
    pub start_offset: i64,
    /// Of the coordinator that wrote the producer's last marker; −1 for none.
    pub coordinator_epoch: i32,
}

impl Cluster {
    /// The transactional ids of all brokers, by name: of these producers, or of all.
    pub async fn transactions(&self, producer_ids: &[i64]) -> Result<Vec<ListedTransaction>, ClientError> {
        let request = ListTransactionsRequest::default()
            .with_producer_id_filters(producer_ids.iter().map(|id| (*id).into()).collect());
        self.metadata(Some(&[]), false).await?;
        let mut listed = Vec::new();
        for node in self.nodes().await {
            let answer = self.retry(Effect::None, async || {
                let answer = self.broker(node.id).await?.call(&request).await?;
                check_code(answer.error_code, || format!("the transactions of broker {}", node.id))?;
                Ok(answer)
            });
            listed.extend(answer.await?.transaction_states.iter().map(|it| ListedTransaction {
                id: it.transactional_id.to_string(),
                state: it.transaction_state.to_string(),
                producer_id: it.producer_id.0,
                coordinator: node.id,
            }));
        }
        listed.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        Ok(listed)
    }

    /// One of them; `TRANSACTIONAL_ID_NOT_FOUND` where there is none.
    pub async fn transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id).into()]);
        self.retry(Effect::None, async || {
            let connection = self.transaction_coordinator(id).await?;
            let found = connection.call(&request).await?.transaction_states.pop();
            let found = found.ok_or_else(|| lacks(connection.peer(), id))?;
            check_code(found.error_code, || format!("transactional id {id}"))?;
            let topics = found.topics.iter();
            let partitions = topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic.to_string(), *index)));
            let mut partitions: Vec<_> = partitions.collect();
            partitions.sort_unstable();
            Ok(TransactionDescription {
                state: found.transaction_state.to_string(),
                producer_id: found.producer_id.0,
                producer_epoch: found.producer_epoch,
                timeout_ms: found.transaction_timeout_ms,
                started_ms: Some(found.transaction_start_time_ms).filter(|ms| *ms >= 0),
                partitions,
            })
        })
        .await
    }

    /// Does what a new producer with this id does: what is open is aborted, and its producer fenced.
    pub async fn fence(&self, id: &str, timeout_ms: i32) -> Result<(), ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(id).into()))
            .with_transaction_timeout_ms(timeout_ms);
        self.retry(Effect::Change, async || {
            let answer = self.transaction_coordinator(id).await?.call(&request).await?;
            check_code(answer.error_code, || format!("transactional id {id}"))
        })
        .await
    }

    /// The transactions that are open in these partitions, by partition and offset.
    pub async fn open_transactions(&self, partitions: &[TopicPartition]) -> Result<Vec<OpenTransaction>, ClientError> {
        let mut open = Vec::new();
        for some in partitions.chunks(MAX_ASKED) {
            open.extend(self.retry(Effect::None, async || self.open_in(some).await).await?);
        }
        open.sort_unstable_by(|a, b| (&a.partition, a.start_offset).cmp(&(&b.partition, b.start_offset)));
        Ok(open)
    }

    async fn open_in(&self, partitions: &[TopicPartition]) -> Result<Vec<OpenTransaction>, ClientError> {
        let mut open = Vec::new();
        for (leader, topics) in self.by_leader_and_topic(partitions).await? {
            let topics = topics.into_iter().map(|(topic, indexes)| {
                TopicRequest::default()
                    .with_name(topic_name(topic))
                    .with_partition_indexes(indexes)
            });
            let request = DescribeProducersRequest::default().with_topics(topics.collect());
            for topic in self.broker(leader).await?.call(&request).await?.topics {
                for answer in topic.partitions {
                    let partition = (topic.name.to_string(), answer.partition_index);
                    check(answer.error_code, &answer.error_message, || {
                        format!("the producers of {}-{}", partition.0, partition.1)
                    })?;
                    let writing = answer
                        .active_producers
                        .iter()
                        .filter(|it| it.current_txn_start_offset >= 0);
                    open.extend(writing.map(|it| OpenTransaction {
                        partition: partition.clone(),
                        producer_id: it.producer_id.0,
                        producer_epoch: it.producer_epoch as i16,
                        start_offset: it.current_txn_start_offset,
                        coordinator_epoch: it.coordinator_epoch,
                    }));
                }
            }
        }
        Ok(open)
    }

    /// Aborts a transaction in one partition, past its coordinator.
    pub async fn abort_in_partition(&self, open: &OpenTransaction) -> Result<(), ClientError> {
        let (topic, index) = &open.partition;
        let subject = || format!("the marker for {topic}-{index}");
        let topics = WritableTxnMarkerTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(vec![*index]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(open.producer_id.into())
            .with_producer_epoch(open.producer_epoch)
            .with_coordinator_epoch(open.coordinator_epoch.max(0))
            .with_transaction_result(false)
            .with_topics(vec![topics]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        self.retry(Effect::Change, async || {
            let leaders = self.leaders(&[topic]).await?;
            let leader = leaders.get(&open.partition).ok_or_else(|| no_leader(&open.partition))?;
            let connection = self.broker(*leader).await?;
            let mut answer = connection.call(&request).await?;
            let marker = answer.markers.pop();
            let result = marker.and_then(|mut it| it.topics.pop()?.partitions.pop());
            let result = result.ok_or_else(|| lacks(connection.peer(), &subject()))?;
            check_code(result.error_code, subject)
        })
        .await
    }

    async fn by_leader_and_topic<'a>(
        &self,
        partitions: &'a [TopicPartition],
    ) -> Result<BTreeMap<i32, BTreeMap<&'a str, Vec<i32>>>, ClientError> {
        let mut topics: Vec<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        topics.dedup();
        let leaders = self.leaders(&topics).await?;
        let mut sorted: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for partition in partitions {
            let leader = leaders.get(partition).ok_or_else(|| no_leader(partition))?;
            let of_leader = sorted.entry(*leader).or_default();
            of_leader.entry(&partition.0).or_default().push(partition.1);
        }
        Ok(sorted)
    }
}
