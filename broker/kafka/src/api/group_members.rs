//! Helpers for group member requests: the sender, protocol checks and heartbeat responses.

use kafka_protocol::ResponseError;
use weir_coordinator::error_codes::limit_of_group;
use weir_coordinator::group::{Client, Family, GroupError, Response};
use weir_network::connection::Request;

use super::Context;

/// The client that sent a request.
pub(super) struct RequestSender<'a> {
    request: &'a Request,
    host: String,
}

impl<'a> RequestSender<'a> {
    pub(super) fn of(request: &'a Request) -> Self {
        let host = format!("/{}", request.connection.peer.ip());
        Self { request, host }
    }

    /// The sender in the coordinator's representation.
    pub(super) fn client(&self) -> Client<'_> {
        let header = &self.request.header;
        Client {
            id: header.client_id.as_deref().unwrap_or_default(),
            host: &self.host,
            api_version: header.api_version,
        }
    }
}

/// Checks that a group protocol is enabled both by the broker's settings and by its cluster feature.
///
/// # Errors
/// UNSUPPORTED_VERSION.
pub(super) fn check_enabled(
    context: &Context,
    family: Family,
    is_enabled: bool,
    feature: &str,
) -> Result<(), GroupError> {
    let message = if !is_enabled {
        format!("The {family} protocol is disabled: it is not in group.coordinator.rebalance.protocols.")
    } else if context.node.image().feature_level(feature) < 1 {
        format!("The {family} protocol is disabled: feature {feature} is at level 0.")
    } else {
        return Ok(());
    };
    Err(GroupError::new(ResponseError::UnsupportedVersion, message))
}

/// Returns the heartbeat response builder for [`respond`](super::group_response::respond), which also counts limit
/// errors. `extract` takes the error code and response out of the coordinator's result.
pub(super) fn heartbeat_response_builder<R: From<GroupError>>(
    context: &Context,
    extract: fn(Response) -> (i16, R),
) -> impl FnOnce(Result<Response, ResponseError>) -> (R, bool) + Send + use<R> {
    let limits = context.limits.clone();
    move |result| {
        let (error_code, response) =
            result.map_or_else(|error| (error.code(), GroupError::from(error).into()), extract);
        limit_of_group(error_code).inspect(|limit| limits.reached(*limit));
        (response, error_code != 0)
    }
}
