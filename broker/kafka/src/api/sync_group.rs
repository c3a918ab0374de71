//! SyncGroup, versions 0 to 5.
//!
//! The response waits until the leader's assignment is stored. From version 5, a request without the protocol type and
//! name gets INCONSISTENT_GROUP_PROTOCOL (KIP-559).

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};

use super::Context;
use super::group_response::{coordinator_of, respond_detached};

/// The first version that requires the protocol type and name.
const NAMED_PROTOCOL_VERSION: i16 = 5;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: SyncGroupRequest = or_close!(request.decode());
    let is_named = body.protocol_type.is_some() && body.protocol_name.is_some();
    let answer = if request.header.api_version >= NAMED_PROTOCOL_VERSION && !is_named {
        Err(ResponseError::InconsistentGroupProtocol)
    } else {
        coordinator_of(context, &request, &body.group_id)
            .and_then(|coordinator| coordinator.call(|shard, token, now| shard.sync_group(token, &body, now)))
    };
    respond_detached(&request.header, answer, |answer| {
        let mut response = match answer {
            Ok(Response::SyncGroup(response)) => response,
            Ok(other) => unreachable!("unexpected response to SyncGroup: {other:?}"),
            Err(error) => SyncGroupResponse::default().with_error_code(error.code()),
        };
        // Classic clients treat this error as fatal in a SyncGroup response.
        if response.error_code == ResponseError::CoordinatorLoadInProgress.code() {
            response.error_code = ResponseError::RebalanceInProgress.code();
        }
        let failed = response.error_code != 0;
        (response, failed)
    })
}
