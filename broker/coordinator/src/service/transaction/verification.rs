//! Partition verification (KIP-890): the coordinator confirms a producer's first batch in a partition, so that no transaction begins
//! which the coordinator would never end.
//!
//! Older clients add the partition to the transaction themselves, and that is verified. For clients of version 2 it is added here.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey, OffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;
use node::Partition;
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;
use storage::record_batch::{Admission, Admitted};

use super::{call_coordinator, is_retriable};
use crate::coordinator::Answer;
use crate::error_codes::of_append;
use crate::group::append_error;
use crate::machine::VerifiedProducer;
use crate::service::peer_request::{call_remote_leader, leader_of};
use crate::service::planted::ServiceBug;
use crate::service::{Broker, PeerRequest};
use crate::transaction::{Partitions, Producer, TransactionRequest, by_topic};

/// The version of AddPartitionsToTxn that is sent to other nodes.
const ADD_PARTITIONS_VERSION: i16 = 5;

/// How much of KIP-890 a client supports, according to the version of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionProtocol {
    /// No KIP-890 support.
    Legacy,
    /// Supports the error TRANSACTION_ABORTABLE.
    SupportsAbortable,
    /// Transaction version 2: the client adds no partitions itself, and each transaction has its own epoch.
    V2,
}

impl TransactionProtocol {
    /// Derives the protocol from a request's API version. `v2_from` is the first API version with transaction version
    /// 2; the API version before it introduced TRANSACTION_ABORTABLE.
    pub fn of(version: i16, v2_from: i16) -> Self {
        match version - v2_from {
            0.. => TransactionProtocol::V2,
            -1 => TransactionProtocol::SupportsAbortable,
            _ => TransactionProtocol::Legacy,
        }
    }
}

/// A producer that writes in a transaction.
#[derive(Debug, Clone)]
pub struct TransactionalProducer {
    pub transactional_id: StrBytes,
    pub producer: Producer,
    pub protocol: TransactionProtocol,
}

/// The condition on which a batch is admitted, or why it is rejected. COORDINATOR_NOT_AVAILABLE stands for all retriable errors.
pub type Verification = Result<Admitted, ResponseError>;

/// The errors of the partitions that a coordinator rejects.
type PartitionErrors = BTreeMap<(Arc<str>, i32), ResponseError>;

impl TransactionalProducer {
    /// Returns the result if it can be determined without the coordinator.
    pub fn verify_locally(&self, broker: &impl Broker, partition: &Partition) -> Option<Verification> {
        Some(self.check_with_partition(broker, partition)).filter(|result| !matches!(result, Ok(Admitted::Verified(_))))
    }

    /// Verifies these partitions, and returns the results in the same order.
    pub async fn verify(&self, broker: &impl Broker, partitions: &[Arc<Partition>]) -> Vec<Verification> {
        let name = |partition: &Partition| (partition.topic.clone(), partition.id.partition);
        let mut results: Vec<Verification> = partitions
            .iter()
            .map(|it| self.check_with_partition(broker, it))
            .collect();
        let open = results.iter_mut().zip(partitions);
        let open: Vec<_> = open.filter(|(it, _)| matches!(it, Ok(Admitted::Verified(_)))).collect();
        if !open.is_empty() {
            let errors = self
                .check_with_coordinator(broker, open.iter().map(|(_, it)| name(it)).collect())
                .await;
            for (result, partition) in open {
                let error = errors.as_ref().map(|errors| errors.get(&name(partition)));
                if let Err(error) | Ok(Some(error)) = error {
                    *result = Err(self.partition_error(*error));
                }
            }
        }
        results
    }

    /// Verifies the group's partition of `__consumer_offsets`, then submits the offsets to the group's coordinator on this node.
    pub async fn commit_offsets(
        &self,
        broker: &impl Broker,
        api_version: i16,
        commit: &OffsetCommitRequest,
    ) -> Result<Answer, ResponseError> {
        let coordinator = broker.coordinators().find(&commit.group_id)?;
        coordinator.read(|_| ())?;
        let mut results = self.verify(broker, std::slice::from_ref(coordinator.partition())).await;
        let producer = VerifiedProducer {
            id: self.producer.id,
            epoch: self.producer.epoch,
            admitted: results.pop().expect("one result per partition").map_err(append_error)?,
        };
        coordinator.call_for(&commit.group_id, |shard, token, now| {
            shard.offset_commit_in(producer, token, api_version, commit, now);
        })
    }

    /// Verifies the producer against the partition's state only. If the result is [`Admitted::Verified`], the
    /// coordinator must still confirm it.
    fn check_with_partition(&self, broker: &impl Broker, partition: &Partition) -> Verification {
        let is_v2 = self.protocol == TransactionProtocol::V2;
        if !is_v2 && !broker.verifies_partitions() {
            return Ok(Admitted::Unchecked);
        }
        match partition.admission(self.producer.id, self.producer.epoch) {
            Ok(Admission::Open) => Ok(Admitted::IfOpen),
            Ok(Admission::ToVerify(guard)) if is_v2 => Ok(Admitted::Verified(guard.bumping_epochs())),
            Ok(Admission::ToVerify(guard)) => Ok(Admitted::Verified(guard)),
            Err(error) => Err(of_append(&error)),
        }
    }

    fn partition_error(&self, error: ResponseError) -> ResponseError {
        match error {
            ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
            ResponseError::TransactionAbortable if self.protocol == TransactionProtocol::Legacy => {
                ResponseError::InvalidTxnState
            }
            error if is_retriable(error) => ResponseError::CoordinatorNotAvailable,
            error => error,
        }
    }

    async fn check_with_coordinator(
        &self,
        broker: &impl Broker,
        partitions: Partitions,
    ) -> Result<PartitionErrors, ResponseError> {
        let unavailable = ResponseError::CoordinatorNotAvailable;
        let (id, producer) = (&self.transactional_id, self.producer);
        let index = broker.coordinators().transactions.partition_of(id).ok_or(unavailable)?;
        let leader = leader_of(broker, TRANSACTION_STATE_TOPIC, index).ok_or(unavailable)?;
        if leader != broker.node().meta().node_id {
            return self
                .check_with_remote_coordinator(broker, (leader, index), &partitions)
                .await
                .ok_or(unavailable);
        }
        let request = match self.protocol {
            TransactionProtocol::V2 => TransactionRequest::Add {
                producer,
                partitions,
                bumps_epoch: true,
            },
            _ => TransactionRequest::Verify { producer, partitions },
        };
        let unlisted = call_coordinator(broker, id, request).await?.unlisted.into_iter();
        Ok(unlisted.map(|it| (it, ResponseError::TransactionAbortable)).collect())
    }

    async fn check_with_remote_coordinator(
        &self,
        broker: &impl Broker,
        (leader, index): (i32, i32),
        partitions: &Partitions,
    ) -> Option<PartitionErrors> {
        let topics = by_topic(partitions).into_iter().map(|(topic, indexes)| {
            AddPartitionsToTxnTopic::default()
                .with_name(StrBytes::from_string(topic.to_string()).into())
                .with_partitions(indexes)
        });
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(self.transactional_id.clone().into())
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_verify_only(self.protocol != TransactionProtocol::V2)
            .with_topics(topics.collect());
        let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
        let request = PeerRequest::of(ApiKey::AddPartitionsToTxn, ADD_PARTITIONS_VERSION, &request);
        let response = call_remote_leader(broker, leader, (TRANSACTION_STATE_TOPIC, index), &request).await?;
        let mut response: AddPartitionsToTxnResponse = request.read(response)?;
        // A partition missing from the response counts as unverified.
        let unanswered = partitions
            .iter()
            .map(|it| (it.clone(), ResponseError::CoordinatorNotAvailable));
        let mut errors: PartitionErrors = unanswered.collect();
        for topic in response.results_by_transaction.pop()?.topic_results {
            let name: Arc<str> = topic.name.as_str().into();
            for result in topic.results_by_partition {
                let partition = (name.clone(), result.partition_index);
                match ResponseError::try_from_code(result.partition_error_code) {
                    None => errors.remove(&partition),
                    Some(_) if ServiceBug::RemoteVerificationErrorIgnored.is_planted() => errors.remove(&partition),
                    // This partition was skipped because the coordinator's node does not know another requested
                    // partition yet. Keep the retriable error.
                    Some(ResponseError::OperationNotAttempted) => None,
                    Some(error) => errors.insert(partition, error),
                };
            }
        }
        Some(errors)
    }
}
