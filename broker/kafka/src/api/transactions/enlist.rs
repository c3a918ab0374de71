//! Has the coordinator vouch for a producer's first batch in a partition, so that no transaction begins which nobody will end (KIP-890).
//!
//! Older clients have added the partition themselves, which is verified. For those of version 2 it is added here.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey};
use kafka_protocol::protocol::StrBytes;
use node::Partition;
use node::metadata::topic_name::TRANSACTION_STATE_TOPIC;
use storage::record_batch::{Admission, Admitted};
use weir_coordinator::error_codes::of_append;
use weir_coordinator::transaction::{Ask, Partitions, Producer, by_topic};
use weir_network::peers::Lane;

use super::remote::{self, Question};
use super::{ask, passes};
use crate::api::Context;

/// The version of AddPartitionsToTxn that other nodes are asked in.
const ASKED_VERSION: i16 = 5;

/// What a client knows of KIP-890, by the version of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::api) enum Manner {
    /// Nothing.
    Old,
    /// The error TRANSACTION_ABORTABLE.
    KnowsAbortable,
    /// It adds no partitions itself, and each of its transactions has an epoch of its own.
    Bumping,
}

impl Manner {
    /// Of a request of this version, where the last manner began with `bumping_from`, and the one before it a version earlier.
    pub(in crate::api) fn of(version: i16, bumping_from: i16) -> Self {
        match version - bumping_from {
            0.. => Manner::Bumping,
            -1 => Manner::KnowsAbortable,
            _ => Manner::Old,
        }
    }
}

/// A producer that wants to write in its transaction.
#[derive(Debug, Clone)]
pub(in crate::api) struct Recruit {
    pub(in crate::api) transactional_id: StrBytes,
    pub(in crate::api) producer: Producer,
    pub(in crate::api) manner: Manner,
}

/// What lets a batch in, or why nothing does. COORDINATOR_NOT_AVAILABLE stands for all that may pass.
pub(in crate::api) type Verdict = Result<Admitted, ResponseError>;

/// The errors of the partitions that a coordinator does not vouch for.
type Refusals = BTreeMap<(Arc<str>, i32), ResponseError>;

impl Recruit {
    /// The verdict where nobody has to be asked for it.
    pub(in crate::api) fn known(&self, context: &Context, partition: &Partition) -> Option<Verdict> {
        Some(self.look(context, partition)).filter(|verdict| !matches!(verdict, Ok(Admitted::Verified(_))))
    }

    /// The verdicts of these partitions, in their order.
    pub(in crate::api) async fn enlist(&self, context: &Context, partitions: &[Arc<Partition>]) -> Vec<Verdict> {
        let name = |partition: &Partition| (partition.topic.clone(), partition.id.partition);
        let mut verdicts: Vec<Verdict> = partitions.iter().map(|it| self.look(context, it)).collect();
        let open = verdicts.iter_mut().zip(partitions);
        let open: Vec<_> = open.filter(|(it, _)| matches!(it, Ok(Admitted::Verified(_)))).collect();
        if !open.is_empty() {
            let refusals = self.ask(context, open.iter().map(|(_, it)| name(it)).collect()).await;
            for (verdict, partition) in open {
                let refusal = refusals.as_ref().map(|refusals| refusals.get(&name(partition)));
                if let Err(error) | Ok(Some(error)) = refusal {
                    *verdict = Err(self.in_words_of_partition(*error));
                }
            }
        }
        verdicts
    }

    /// The verdict, provided that the coordinator agrees where it is [`Admitted::Verified`].
    fn look(&self, context: &Context, partition: &Partition) -> Verdict {
        let is_bumping = self.manner == Manner::Bumping;
        if !is_bumping && !context.config.load().transactions.verifies_partitions {
            return Ok(Admitted::Unchecked);
        }
        match partition.admission(self.producer.id, self.producer.epoch) {
            Ok(Admission::Open) => Ok(Admitted::IfOpen),
            Ok(Admission::ToVerify(guard)) if is_bumping => Ok(Admitted::Verified(guard.bumping_epochs())),
            Ok(Admission::ToVerify(guard)) => Ok(Admitted::Verified(guard)),
            Err(error) => Err(of_append(&error)),
        }
    }

    fn in_words_of_partition(&self, error: ResponseError) -> ResponseError {
        match error {
            ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
            ResponseError::TransactionAbortable if self.manner == Manner::Old => ResponseError::InvalidTxnState,
            error if passes(error) => ResponseError::CoordinatorNotAvailable,
            error => error,
        }
    }

    async fn ask(&self, context: &Context, partitions: Partitions) -> Result<Refusals, ResponseError> {
        let unavailable = ResponseError::CoordinatorNotAvailable;
        let (id, producer) = (&self.transactional_id, self.producer);
        let index = context.coordinators.transactions.partition_of(id).ok_or(unavailable)?;
        let leader = remote::leader_of(context, TRANSACTION_STATE_TOPIC, index).ok_or(unavailable)?;
        if leader != context.config.load().node_id {
            return self
                .ask_elsewhere(context, (leader, index), &partitions)
                .await
                .ok_or(unavailable);
        }
        let question = match self.manner {
            Manner::Bumping => Ask::Add {
                producer,
                partitions,
                bumps_epoch: true,
            },
            _ => Ask::Verify { producer, partitions },
        };
        let unlisted = ask(context, id, question).await?.unlisted.into_iter();
        Ok(unlisted.map(|it| (it, ResponseError::TransactionAbortable)).collect())
    }

    async fn ask_elsewhere(
        &self,
        context: &Context,
        (leader, index): (i32, i32),
        partitions: &Partitions,
    ) -> Option<Refusals> {
        let topics = by_topic(partitions).into_iter().map(|(topic, indexes)| {
            AddPartitionsToTxnTopic::default()
                .with_name(StrBytes::from_string(topic.to_string()).into())
                .with_partitions(indexes)
        });
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(self.transactional_id.clone().into())
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_verify_only(self.manner != Manner::Bumping)
            .with_topics(topics.collect());
        let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
        let question = Question::of(ApiKey::AddPartitionsToTxn, ASKED_VERSION, &request);
        let (to, of) = ((leader, Lane::Coordinator), (TRANSACTION_STATE_TOPIC, index));
        let answer = remote::ask_leader(context, to, of, &question).await?;
        let mut answer: AddPartitionsToTxnResponse = question.read(answer, ASKED_VERSION)?;
        // What is not answered is not vouched for.
        let unanswered = partitions
            .iter()
            .map(|it| (it.clone(), ResponseError::CoordinatorNotAvailable));
        let mut refusals: Refusals = unanswered.collect();
        for topic in answer.results_by_transaction.pop()?.topic_results {
            let name: Arc<str> = topic.name.as_str().into();
            for result in topic.results_by_partition {
                let partition = (name.clone(), result.partition_index);
                match ResponseError::try_from_code(result.partition_error_code) {
                    None => refusals.remove(&partition),
                    // That node has yet to learn of another of them.
                    Some(ResponseError::OperationNotAttempted) => None,
                    Some(error) => refusals.insert(partition, error),
                };
            }
        }
        Some(refusals)
    }
}
