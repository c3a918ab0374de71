//! ElectLeaders with [`REMOTE_REPAIR_TAG`], from `weir remote repair`. It runs no election, but needs the same
//! permission.

use std::sync::Arc;

use client::admin::REMOTE_REPAIR_TAG;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use node::metadata::remote_repair::{self, decode, encode};
use weir_network::connection::{Outcome, Request};

use super::encode_response;
use crate::api::{Context, forward};

pub(super) fn route(context: &Arc<Context>, request: Request, field: &[u8]) -> Outcome {
    match decode(field) {
        Some(remote_repair::Request::Store(_)) => forward::forward(context, request, handle),
        _ => handle(context, request),
    }
}

fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ElectLeadersRequest = or_close!(request.decode());
    let response = ElectLeadersResponse::default();
    let response = match body
        .unknown_tagged_fields
        .get(&REMOTE_REPAIR_TAG)
        .and_then(|it| decode(it))
    {
        Some(repair) => {
            response.with_unknown_tagged_field(REMOTE_REPAIR_TAG, encode(&context.node.repair_remote(&repair)).into())
        }
        None => response.with_error_code(ResponseError::InvalidRequest.code()),
    };
    encode_response(&request, response)
}
