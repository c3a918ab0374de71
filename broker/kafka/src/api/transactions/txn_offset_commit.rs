//! TxnOffsetCommit, versions 0 to 6: an [OffsetCommit](crate::api::offset_commit) whose offsets are pending until the transaction ends.
//!
//! From version 5, this request adds the group's offsets partition to the transaction. Version 6 uses topic ids.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use weir_coordinator::group::Response;
use weir_coordinator::service::transaction::{TransactionProtocol, TransactionalProducer};
use weir_coordinator::transaction::Producer;
use weir_network::connection::{Outcome, Request};

use crate::api::group_response::{await_result, check_group_id, encode, without_client_id};
use crate::api::{Context, offset_commit};

/// The first version whose clients understand COORDINATOR_LOAD_IN_PROGRESS.
const LOAD_IN_PROGRESS_VERSION: i16 = 2;
/// The first version with transaction protocol V2, which adds partitions implicitly.
const TXN_V2_VERSION: i16 = 5;
/// The first version that names topics by id (KIP-1319).
const TOPIC_ID_VERSION: i16 = 6;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let body: TxnOffsetCommitRequest = or_close!(request.decode());
    let (context, header) = (context.clone(), without_client_id(&request.header));
    let mut commit = OffsetCommitRequest::default()
        .with_group_id(body.group_id)
        .with_generation_id_or_member_epoch(body.generation_id_or_member_epoch)
        .with_member_id(body.member_id)
        .with_group_instance_id(body.group_instance_id)
        .with_topics(body.topics.into_iter().map(to_commit_topic).collect());
    let authorizer = context.authorizer(&request);
    let allowed = authorizer
        .check_transactional_id(&body.transactional_id)
        .and_then(|()| authorizer.check_group(&commit.group_id))
        .map(|()| authorizer);
    let mut response = offset_commit::take_invalid_partitions(
        &mut commit,
        &context.node.image(),
        version >= TOPIC_ID_VERSION,
        allowed,
    );
    let producer = TransactionalProducer {
        transactional_id: body.transactional_id.0,
        producer: Producer {
            id: body.producer_id.0,
            epoch: body.producer_epoch,
        },
        protocol: TransactionProtocol::of(version, TXN_V2_VERSION),
    };
    Outcome::later(async move {
        if !commit.topics.is_empty() {
            let answer = commit_in_transaction(&context, &producer, version, &commit).await;
            offset_commit::merge_results(&mut response, answer, &context.limits);
        }
        let failed = offset_commit::has_error(&response);
        encode(&header, &to_txn_response(response, version), failed)
    })
}

async fn commit_in_transaction(
    context: &Context,
    producer: &TransactionalProducer,
    version: i16,
    commit: &OffsetCommitRequest,
) -> Result<Response, ResponseError> {
    check_group_id(&commit.group_id)?;
    await_result(producer.commit_offsets(context, version, commit).await).await
}

fn to_commit_topic(topic: TxnOffsetCommitRequestTopic) -> OffsetCommitRequestTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_committed_metadata(partition.committed_metadata)
    });
    OffsetCommitRequestTopic::default()
        .with_name(topic.name)
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
}

/// Drops topics without partitions, as Kafka does, and replaces the error that early versions do not know.
fn to_txn_response(response: OffsetCommitResponse, version: i16) -> TxnOffsetCommitResponse {
    let known = |code: i16| match version < LOAD_IN_PROGRESS_VERSION
        && code == ResponseError::CoordinatorLoadInProgress.code()
    {
        true => ResponseError::CoordinatorNotAvailable.code(),
        false => code,
    };
    let topics = response.topics.into_iter().filter(|topic| !topic.partitions.is_empty());
    let topics = topics.map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(known(partition.error_code))
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
