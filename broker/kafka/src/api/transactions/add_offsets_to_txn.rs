//! AddOffsetsToTxn, versions 0 to 4: the group's partition of `__consumer_offsets` becomes part of the transaction.

use std::sync::Arc;

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, offsets_partition};
use weir_coordinator::service::transaction::{call_coordinator, code_of};
use weir_coordinator::transaction::{Partitions, Producer, TransactionRequest};
use weir_network::connection::{Outcome, Request};

use crate::api::Context;
use crate::api::group_response::{encode, without_client_id};

/// The first version whose clients understand PRODUCER_FENCED.
const PRODUCER_FENCED_VERSION: i16 = 2;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AddOffsetsToTxnRequest = or_close!(request.decode());
    let authorizer = context.authorizer(&request);
    let allowed = authorizer.check_transactional_id(&body.transactional_id);
    let allowed = allowed.and_then(|()| authorizer.check_group(&body.group_id));
    let (header, version) = (without_client_id(&request.header), request.header.api_version);
    let respond = move |code| {
        let response = AddOffsetsToTxnResponse::default().with_error_code(code);
        encode(&header, &response, code != 0)
    };
    if let Err(error) = allowed {
        return respond(error.code());
    }
    // If the offsets topic does not exist yet, the producer's next FindCoordinator creates it.
    let expected = || offsets_partition(&body.group_id, context.config.load().offsets.topic_num_partitions);
    let index = context.coordinators.groups.partition_of(&body.group_id);
    let add = TransactionRequest::Add {
        producer: Producer {
            id: body.producer_id.0,
            epoch: body.producer_epoch,
        },
        partitions: Partitions::from([(CONSUMER_OFFSETS_TOPIC.into(), index.unwrap_or_else(expected))]),
        bumps_epoch: false,
    };
    let added = call_coordinator(&**context, &body.transactional_id, add);
    Outcome::later(async move { respond(code_of(&added.await, version >= PRODUCER_FENCED_VERSION)) })
}
