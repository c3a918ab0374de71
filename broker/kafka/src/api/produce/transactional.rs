//! Admits transactional batches: the coordinator verifies each partition in which the transaction is not open yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use node::Partition;
use node::metadata::topic_name::is_internal_topic;
use storage::journal::GroupId;
use storage::record_batch::{Admitted, BatchHeader};
use weir_coordinator::service::transaction::{TransactionProtocol, TransactionalProducer, Verification};
use weir_coordinator::transaction::Producer;
use weir_wire::produce::{ProducePartition, ProduceTopic};

use super::{ProduceError, TOPIC_ID_VERSION};
use crate::api::guard::Authorizer;
use crate::api::{Context, partition_lookup};

/// The first version with transaction protocol V2, in which Produce adds partitions implicitly.
const TXN_V2_VERSION: i16 = 12;

/// The verification results of the partitions that have a transactional batch in a request.
#[derive(Debug, Default)]
pub(super) struct Verifications(BTreeMap<GroupId, Verification>);

/// The transactional batches of a request.
pub(super) struct TransactionalBatches {
    producer: TransactionalProducer,
    /// The local partitions that these batches target.
    partitions: Vec<Arc<Partition>>,
}

fn producer_of(produced: &ProducePartition) -> Option<Producer> {
    let header = BatchHeader::parse(produced.records.as_ref()?).ok()?;
    (header.has_producer() && header.attributes.is_transactional()).then_some(Producer {
        id: header.producer_id,
        epoch: header.producer_epoch,
    })
}

impl TransactionalBatches {
    /// Returns `None` if no batch is transactional. All transactional batches must have the same producer.
    pub(super) fn from_request(
        context: &Context,
        authorizer: Authorizer<'_>,
        transactional_id: StrBytes,
        topics: &[ProduceTopic],
        version: i16,
    ) -> Result<Option<Self>, (ResponseError, Option<String>)> {
        authorizer
            .check_transactional_id(&transactional_id)
            .map_err(|error| (error, None))?;
        let locator = context.node.locator();
        let (mut first, mut partitions) = (None, Vec::new());
        for topic in topics {
            let key = partition_lookup::topic_key(&topic.name, topic.id, version >= TOPIC_ID_VERSION);
            // Do not add an unauthorized topic's partitions to the transaction.
            let is_allowed = authorizer.unaudited().check_topic_by_key(key).is_ok();
            for produced in &topic.partitions {
                let Some(producer) = producer_of(produced) else {
                    continue;
                };
                if *first.get_or_insert(producer) != producer {
                    let message = "All transactional batches of a request must have the same producer id and epoch.";
                    return Err((ResponseError::InvalidProducerIdMapping, Some(message.to_owned())));
                }
                let local = locator.find(key, produced.index).here();
                partitions.extend(local.filter(|it| is_allowed && !is_internal_topic(&it.topic)).cloned());
            }
        }
        Ok(first.map(|producer| TransactionalBatches {
            producer: TransactionalProducer {
                transactional_id,
                producer,
                protocol: TransactionProtocol::of(version, TXN_V2_VERSION),
            },
            partitions,
        }))
    }

    /// The results, if none needs a request to the coordinator.
    pub(super) fn verify_locally(&self, context: &Context) -> Option<Verifications> {
        let known =
            |partition: &Arc<Partition>| Some((partition.id, self.producer.verify_locally(context, partition)?));
        self.partitions
            .iter()
            .map(known)
            .collect::<Option<_>>()
            .map(Verifications)
    }

    /// Verifies the partitions with the coordinator.
    pub(super) async fn verify(&self, context: &Context) -> Verifications {
        let verifications = self.producer.verify(context, &self.partitions).await;
        Verifications(self.partitions.iter().map(|it| it.id).zip(verifications).collect())
    }
}

impl Verifications {
    /// The verification result for a partition's batch.
    pub(super) fn get(&self, partition: &Partition, produced: &ProducePartition) -> Result<Admitted, ProduceError> {
        let refusal = |error: ResponseError, message: Option<&str>| ProduceError {
            message: message.map(str::to_owned),
            is_request_error: true,
            ..error.into()
        };
        match self.0.get(&partition.id) {
            // The partition was opened too late to be verified.
            None if !is_internal_topic(&partition.topic) && producer_of(produced).is_some() => {
                Err(refusal(ResponseError::NotLeaderOrFollower, None))
            }
            None => Ok(Admitted::IfOpen),
            Some(Ok(admitted)) => Ok(*admitted),
            // Every producer retries NOT_ENOUGH_REPLICAS.
            Some(Err(ResponseError::CoordinatorNotAvailable)) => Err(refusal(
                ResponseError::NotEnoughReplicas,
                Some("Cannot verify the partition: the transaction coordinator is unavailable."),
            )),
            Some(Err(error @ (ResponseError::InvalidTxnState | ResponseError::TransactionAbortable))) => Err(refusal(
                *error,
                Some("The partition is not part of an open transaction."),
            )),
            Some(Err(error)) => Err(refusal(*error, None)),
        }
    }
}
