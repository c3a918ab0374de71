//! TxnOffsetCommit, versions 0 to 6: an [OffsetCommit](crate::api::offset_commit) whose offsets are pending until the transaction ends.
//!
//! From version 5, this request adds the group's offsets partition to the transaction. Version 6 uses topic ids.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use weir_coordinator::group::Response;
use weir_coordinator::service::transaction::{TransactionProtocol, TransactionalProducer};
use weir_coordinator::transaction::Producer;
use weir_network::connection::{Outcome, Request};
use weir_wire::codec_gaps::txn_offset_commit::{self, TOPIC_ID_VERSION};

use crate::api::group_response::{await_result, check_group_id, without_client_id};
use crate::api::{Context, offset_commit};

/// The first version whose clients understand COORDINATOR_LOAD_IN_PROGRESS.
const LOAD_IN_PROGRESS_VERSION: i16 = 2;
/// The first version with transaction protocol V2, which adds partitions implicitly.
const TXN_V2_VERSION: i16 = 5;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let version = request.header.api_version;
    let body = or_close!(txn_offset_commit::decode(&request.body, version));
    let (context, header) = (context.clone(), without_client_id(&request.header));
    let mut commit = body.commit;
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
        transactional_id: body.transactional_id,
        producer: Producer {
            id: body.producer_id,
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
        adapt_to_version(&mut response, version);
        let response = txn_offset_commit::encode(&header, &response);
        response.map(|response| response.failed(failed)).into()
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

/// Drops topics without partitions, as Kafka does, and replaces the error that early versions do not know.
fn adapt_to_version(response: &mut OffsetCommitResponse, version: i16) {
    response.topics.retain(|topic| !topic.partitions.is_empty());
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if version < LOAD_IN_PROGRESS_VERSION && partition.error_code == ResponseError::CoordinatorLoadInProgress.code()
        {
            partition.error_code = ResponseError::CoordinatorNotAvailable.code();
        }
    }
}
