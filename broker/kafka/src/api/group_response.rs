//! Turns a group coordinator's result into a Kafka response. Shared by the handlers of the group APIs.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::Encodable;
use tokio::sync::oneshot::error::TryRecvError;
use weir_coordinator::coordinator::{Answer, Coordinator};
use weir_coordinator::group::Response;
use weir_network::connection::{Outcome, Request};
use weir_wire::RequestHeader;

use super::Context;

/// Copies a header without the client id, which would pin the request's frame during a long wait.
pub(super) fn without_client_id(header: &RequestHeader) -> RequestHeader {
    RequestHeader {
        client_id: None,
        ..header.clone()
    }
}

/// Rejects the empty group id, which a group with members cannot have.
pub(super) fn check_group_id(group_id: &str) -> Result<(), ResponseError> {
    if group_id.is_empty() {
        Err(ResponseError::InvalidGroupId)
    } else {
        Ok(())
    }
}

/// Waits for the coordinator's result. Returns NOT_COORDINATOR if it was unloaded in the meantime.
pub(super) async fn await_result(answer: Result<Answer, ResponseError>) -> Result<Response, ResponseError> {
    answer?.await.map_err(|_| ResponseError::NotCoordinator)
}

/// Responds as soon as the coordinator's result is ready. `response` returns the body and whether it has an error. It
/// must not hold slices of the request, because other members can delay the result indefinitely.
pub(super) fn respond_detached<R: Encodable>(
    header: &RequestHeader,
    answer: Result<Answer, ResponseError>,
    response: impl FnOnce(Result<Response, ResponseError>) -> (R, bool) + Send + 'static,
) -> Outcome {
    match respond(without_client_id(header), answer, response) {
        Outcome::Later(later) => Outcome::Detached(later),
        known => known,
    }
}

/// Like [`respond_detached`], but `response` may hold slices of the request: the result waits only for a commit.
pub(super) fn respond<R: Encodable>(
    header: RequestHeader,
    answer: Result<Answer, ResponseError>,
    response: impl FnOnce(Result<Response, ResponseError>) -> (R, bool) + Send + 'static,
) -> Outcome {
    let respond = move |answer| {
        let (body, failed) = response(answer);
        encode(&header, &body, failed)
    };
    let mut answer = match answer {
        Ok(answer) => answer,
        Err(error) => return respond(Err(error)),
    };
    match answer.try_recv() {
        Ok(answer) => respond(Ok(answer)),
        Err(TryRecvError::Closed) => respond(Err(ResponseError::NotCoordinator)),
        Err(TryRecvError::Empty) => Outcome::later(async move { respond(await_result(Ok(answer)).await) }),
    }
}

/// Encodes a response. `failed` marks a response that has an error code at any nesting level.
pub(super) fn encode(header: &RequestHeader, body: &impl Encodable, failed: bool) -> Outcome {
    let response = weir_wire::Response::encode(header, body);
    response.map(|response| response.failed(failed)).into()
}

/// The coordinator of a group, after checking that the client may access the group and that its id is valid.
pub(super) fn coordinator_of(
    context: &Context,
    request: &Request,
    group_id: &str,
) -> Result<Arc<Coordinator>, ResponseError> {
    context.authorizer(request).check_group(group_id)?;
    check_group_id(group_id)?;
    context.coordinators.find(group_id)
}
