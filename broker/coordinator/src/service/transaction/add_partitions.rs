//! Serves one transaction of an AddPartitionsToTxn request. Either all of its partitions are added, or none.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use node::metadata::image::Image;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, is_internal_topic};

use super::{call_coordinator, code_of};
use crate::service::Broker;
use crate::transaction::{Partitions, Producer, TransactionRequest};

/// The first version in which clients know PRODUCER_FENCED.
const PRODUCER_FENCED_VERSION: i16 = 2;
/// The first version of AddPartitionsToTxn that is sent by brokers rather than clients.
pub const BROKERS_VERSION: i16 = 4;

/// Submits the request to the coordinator immediately, and returns a future of the result. Nothing is submitted if the client is
/// not authorized: `denied` then has the error for each topic that it may not use.
pub fn add_partitions<B: Broker>(
    broker: &B,
    transaction: AddPartitionsToTxnTransaction,
    version: i16,
    denied: Option<BTreeMap<Arc<str>, ResponseError>>,
) -> impl Future<Output = AddPartitionsToTxnResult> + use<B> {
    let mut partitions = Partitions::new();
    for topic in &transaction.topics {
        let name: Arc<str> = topic.name.as_str().into();
        partitions.extend(topic.partitions.iter().map(|index| (name.clone(), *index)));
    }
    let image = broker.node().image().clone();
    let is_valid = denied.is_none()
        && partitions
            .iter()
            .all(|(topic, index)| partition_error(&image, topic, *index, version).is_none());
    let producer = Producer {
        id: transaction.producer_id.0,
        epoch: transaction.producer_epoch,
    };
    let submitted = is_valid.then(|| {
        let request = match transaction.verify_only {
            true => TransactionRequest::Verify { producer, partitions },
            false => TransactionRequest::Add {
                producer,
                partitions,
                bumps_epoch: version >= BROKERS_VERSION,
            },
        };
        call_coordinator(broker, &transaction.transactional_id, request)
    });
    async move {
        let result = match submitted {
            Some(submitted) => submitted.await,
            None => Err(ResponseError::OperationNotAttempted),
        };
        let code = |topic: &Arc<str>, index| match (
            denied
                .as_ref()
                .and_then(|denied| denied.get(topic))
                .copied()
                .or(partition_error(&image, topic, index, version)),
            &result,
        ) {
            (Some(fault), _) => fault.code(),
            (None, Ok(response)) if response.unlisted.contains(&(topic.clone(), index)) => {
                ResponseError::TransactionAbortable.code()
            }
            (None, result) => code_of(result, version >= PRODUCER_FENCED_VERSION),
        };
        let topics = transaction.topics.into_iter().map(|topic| {
            let name = topic.name.as_str().into();
            let results = topic.partitions.into_iter().map(|index| {
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(index)
                    .with_partition_error_code(code(&name, index))
            });
            AddPartitionsToTxnTopicResult::default()
                .with_results_by_partition(results.collect())
                .with_name(topic.name)
        });
        AddPartitionsToTxnResult::default()
            .with_transactional_id(transaction.transactional_id)
            .with_topic_results(topics.collect())
    }
}

/// Returns the error if a partition cannot be part of any transaction.
fn partition_error(image: &Image, topic: &str, index: i32, version: i16) -> Option<ResponseError> {
    if is_internal_topic(topic) && !(topic == CONSUMER_OFFSETS_TOPIC && version >= BROKERS_VERSION) {
        return Some(ResponseError::TopicAuthorizationFailed);
    }
    let known = image.topic(topic).and_then(|topic| topic.partition(index));
    known.is_none().then_some(ResponseError::UnknownTopicOrPartition)
}
