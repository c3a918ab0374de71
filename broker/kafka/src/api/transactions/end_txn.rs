//! EndTxn, versions 0 to 5.
//!
//! Responds after the decision is committed; the markers follow. Version 5 returns the producer's next epoch.

use std::sync::Arc;

use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};
use weir_coordinator::service::transaction::{call_coordinator, code_of};
use weir_coordinator::transaction::{Producer, TransactionRequest};
use weir_network::connection::{Outcome, Request};

use crate::api::Context;
use crate::api::group_response::{encode, without_client_id};

/// The first version whose clients understand PRODUCER_FENCED.
const PRODUCER_FENCED_VERSION: i16 = 2;
/// The first version that bumps the producer epoch with every transaction.
const TXN_V2_VERSION: i16 = 5;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: EndTxnRequest = or_close!(request.decode());
    let header = without_client_id(&request.header);
    if let Err(error) = context
        .authorizer(&request)
        .check_transactional_id(&body.transactional_id)
    {
        return encode(&header, &EndTxnResponse::default().with_error_code(error.code()), true);
    }
    let bumps_epoch = header.api_version >= TXN_V2_VERSION;
    let end = TransactionRequest::End {
        producer: Producer {
            id: body.producer_id.0,
            epoch: body.producer_epoch,
        },
        commits: body.committed,
        bumps_epoch,
    };
    let ended = call_coordinator(&**context, &body.transactional_id, end);
    Outcome::later(async move {
        let ended = ended.await;
        let mut response =
            EndTxnResponse::default().with_error_code(code_of(&ended, header.api_version >= PRODUCER_FENCED_VERSION));
        if let Some(granted) = ended.as_ref().ok().filter(|_| bumps_epoch) {
            (response.producer_id.0, response.producer_epoch) = (granted.producer.id, granted.producer.epoch);
        }
        encode(&header, &response, ended.is_err())
    })
}
