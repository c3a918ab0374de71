//! ListTransactions 0–2, DescribeTransactions 0, DescribeProducers 0, WriteTxnMarkers 1, and InitProducerId to fence a producer.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};

use super::deleted_topics::IfDeleted;
use super::offsets::TopicPartition;
use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_code, check_error_code, missing_entry, no_leader};
use crate::{str_bytes, topic_name};

const MAX_PARTITIONS_PER_REQUEST: usize = 100;

/// An entry of a ListTransactions response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTransaction {
    pub id: String,
    /// The state of the latest transaction.
    pub state: String,
    pub producer_id: i64,
    /// The coordinator's broker id.
    pub coordinator: i32,
}

/// The coordinator's state for a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The state of the latest transaction.
    pub state: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// Start time of the latest transaction, in Unix ms.
    pub started_ms: Option<i64>,
    /// The partitions in which the transaction has not completed.
    pub partitions: Vec<TopicPartition>,
}

/// An open transaction, according to a partition's producer state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTransaction {
    pub partition: TopicPartition,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub start_offset: i64,
    /// The epoch of the coordinator that wrote the producer's last marker, or −1.
    pub coordinator_epoch: i32,
}

impl Cluster {
    /// Lists the transactional ids of all brokers, sorted. An empty `producer_ids` means no filter.
    pub async fn transactions(&self, producer_ids: &[i64]) -> Result<Vec<ListedTransaction>, ClientError> {
        let request = ListTransactionsRequest::default()
            .with_producer_id_filters(producer_ids.iter().map(|id| (*id).into()).collect());
        self.metadata(Some(&[]), false).await?;
        let mut listed = Vec::new();
        for node in self.nodes().await {
            let response = self.retry(Effect::None, async || {
                let response = self.broker(node.id).await?.call(&request).await?;
                check_code(
                    response.error_code,
                    format_args!("the transactions of broker {}", node.id),
                )?;
                Ok(response)
            });
            listed.extend(response.await?.transaction_states.iter().map(|it| ListedTransaction {
                id: it.transactional_id.to_string(),
                state: it.transaction_state.to_string(),
                producer_id: it.producer_id.0,
                coordinator: node.id,
            }));
        }
        listed.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        Ok(listed)
    }

    /// Describes a transactional id. Fails with `TRANSACTIONAL_ID_NOT_FOUND` if it does not exist.
    pub async fn transaction(&self, id: &str) -> Result<TransactionDescription, ClientError> {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![str_bytes(id).into()]);
        self.retry(Effect::None, async || {
            let connection = self.transaction_coordinator(id).await?;
            let found = connection.call(&request).await?.transaction_states.pop();
            let found = found.ok_or_else(|| missing_entry(connection.peer(), id))?;
            check_code(found.error_code, format_args!("transactional id {id}"))?;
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

    /// Sends InitProducerId, which aborts the open transaction and fences its producer.
    pub async fn fence(&self, id: &str, timeout_ms: i32) -> Result<(), ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(str_bytes(id).into()))
            .with_transaction_timeout_ms(timeout_ms);
        self.retry(Effect::Change, async || {
            let response = self.transaction_coordinator(id).await?.call(&request).await?;
            check_code(response.error_code, format_args!("transactional id {id}"))
        })
        .await
    }

    /// Returns the open transactions of these partitions, sorted by partition and offset.
    pub async fn open_transactions(
        &self,
        partitions: &[TopicPartition],
        if_deleted: IfDeleted,
    ) -> Result<Vec<OpenTransaction>, ClientError> {
        let mut open = Vec::new();
        for chunk in partitions.chunks(MAX_PARTITIONS_PER_REQUEST) {
            open.extend(
                self.retry(Effect::None, async || {
                    self.open_transactions_chunk(chunk, if_deleted).await
                })
                .await?,
            );
        }
        open.sort_unstable_by(|a, b| (&a.partition, a.start_offset).cmp(&(&b.partition, b.start_offset)));
        Ok(open)
    }

    async fn open_transactions_chunk(
        &self,
        partitions: &[TopicPartition],
        if_deleted: IfDeleted,
    ) -> Result<Vec<OpenTransaction>, ClientError> {
        let mut open = Vec::new();
        for (leader, topics) in self.group_by_leader_and_topic(partitions, if_deleted).await? {
            let topics = topics.into_iter().map(|(topic, indexes)| {
                TopicRequest::default()
                    .with_name(topic_name(topic))
                    .with_partition_indexes(indexes)
            });
            let request = DescribeProducersRequest::default().with_topics(topics.collect());
            for topic in self.broker(leader).await?.call(&request).await?.topics {
                for response in topic.partitions.iter().filter(|it| !if_deleted.skips(it.error_code)) {
                    let partition = (topic.name.to_string(), response.partition_index);
                    check_error_code(
                        response.error_code,
                        &response.error_message,
                        format_args!("the producers of {}-{}", partition.0, partition.1),
                    )?;
                    let writing = response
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

    /// Writes an abort marker to one partition, bypassing the transaction coordinator.
    pub async fn abort_in_partition(&self, open: &OpenTransaction) -> Result<(), ClientError> {
        let (topic, index) = &open.partition;
        let subject = &format!("the marker for {topic}-{index}");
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
            let connection = self.leader_of(&open.partition).await?;
            let mut response = connection.call(&request).await?;
            let marker = response.markers.pop();
            let result = marker.and_then(|mut it| it.topics.pop()?.partitions.pop());
            let result = result.ok_or_else(|| missing_entry(connection.peer(), subject))?;
            check_code(result.error_code, subject)
        })
        .await
    }

    async fn group_by_leader_and_topic<'a>(
        &self,
        partitions: &'a [TopicPartition],
        if_deleted: IfDeleted,
    ) -> Result<BTreeMap<i32, BTreeMap<&'a str, Vec<i32>>>, ClientError> {
        let mut topics: Vec<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
        topics.dedup();
        let (leaders, skipped) = self.leaders_with(&topics, if_deleted).await?;
        let mut sorted: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for partition in partitions.iter().filter(|it| !skipped.contains(&it.0)) {
            let leader = leaders.get(partition).ok_or_else(|| no_leader(partition))?;
            let of_leader = sorted.entry(*leader).or_default();
            of_leader.entry(&partition.0).or_default().push(partition.1);
        }
        Ok(sorted)
    }
}
