//! TxnOffsetCommit, versions 0 to 5: an [OffsetCommit](crate::api::offset_commit) whose offsets are pending until the transaction ends.
//!
//! In version 5 the group's partition is added to the transaction here.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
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

use crate::api::group_response::{check_group_id, detached, encode, received};
use crate::api::{Context, offset_commit};

/// From this version on clients know COORDINATOR_LOAD_IN_PROGRESS here.
const LOADING_VERSION: i16 = 2;
/// From this version on they add no partitions themselves.
const BUMPING_VERSION: i16 = 5;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: TxnOffsetCommitRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    let (context, header) = (context.clone(), detached(&request.header));
    let producer = TransactionalProducer {
        transactional_id: body.transactional_id.0.clone(),
        producer: Producer {
            id: body.producer_id.0,
            epoch: body.producer_epoch,
        },
        protocol: TransactionProtocol::of(header.api_version, BUMPING_VERSION),
    };
    let authorizer = context.authorizer(&request);
    let allowed = authorizer
        .transactional_id(&body.transactional_id)
        .and_then(|()| authorizer.group(&body.group_id));
    let mut commit = as_offset_commit(body);
    let mut response = offset_commit::split(&mut commit, &context.node.image(), false, allowed.map(|()| authorizer));
    Outcome::later(async move {
        if !commit.topics.is_empty() {
            let answer = commit_in_transaction(&context, &producer, &commit).await;
            offset_commit::fill_in(&mut response, answer, &context.limits);
        }
        let failed = offset_commit::has_error(&response);
        encode(&header, &as_own(response, header.api_version), failed)
    })
}

async fn commit_in_transaction(
    context: &Context,
    producer: &TransactionalProducer,
    commit: &OffsetCommitRequest,
) -> Result<Response, ResponseError> {
    check_group_id(&commit.group_id)?;
    received(producer.commit_offsets(context, commit).await).await
}

fn as_offset_commit(request: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_committed_metadata(partition.committed_metadata)
        });
        OffsetCommitRequestTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    OffsetCommitRequest::default()
        .with_group_id(request.group_id)
        .with_generation_id_or_member_epoch(request.generation_id)
        .with_member_id(request.member_id)
        .with_group_instance_id(request.group_instance_id)
        .with_topics(topics.collect())
}

fn as_own(response: OffsetCommitResponse, version: i16) -> TxnOffsetCommitResponse {
    let known = |code: i16| match ResponseError::try_from_code(code) {
        Some(ResponseError::CoordinatorLoadInProgress) if version < LOADING_VERSION => {
            ResponseError::CoordinatorNotAvailable.code()
        }
        _ => code,
    };
    let topics = response
        .topics
        .into_iter()
        .filter(|topic| !topic.partitions.is_empty())
        .map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(known(partition.error_code))
            });
            TxnOffsetCommitResponseTopic::default()
                .with_name(topic.name)
                .with_partitions(partitions.collect())
        });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
