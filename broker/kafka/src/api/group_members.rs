//! What the handlers of members' requests share: who asks, whether the protocol is spoken, and what a heartbeat is answered.

use kafka_protocol::ResponseError;
use weir_coordinator::error_codes::limit_of_group;
use weir_coordinator::group::{Client, Family, GroupError, Response};
use weir_network::connection::Request;

use super::Context;

/// Who has sent a request.
pub(super) struct Sender<'a> {
    request: &'a Request,
    host: String,
}

impl<'a> Sender<'a> {
    pub(super) fn of(request: &'a Request) -> Self {
        let host = format!("/{}", request.connection.peer.ip());
        Self { request, host }
    }

    /// As a group knows it.
    pub(super) fn client(&self) -> Client<'_> {
        let header = &self.request.header;
        Client {
            id: header.client_id.as_deref().unwrap_or_default(),
            host: &self.host,
            api_version: header.api_version,
        }
    }
}

/// Whether a protocol is spoken that both the broker's properties and a feature of the cluster can switch off.
///
/// # Errors
/// UNSUPPORTED_VERSION.
pub(super) fn check_switches(
    context: &Context,
    family: Family,
    is_enabled: bool,
    feature: &str,
) -> Result<(), GroupError> {
    let why = if !is_enabled {
        format!("The {family} protocol is disabled: it is not in group.coordinator.rebalance.protocols.")
    } else if context.node.image().feature_level(feature) < 1 {
        format!("The {family} protocol is disabled: feature {feature} is at level 0.")
    } else {
        return Ok(());
    };
    Err(GroupError::new(ResponseError::UnsupportedVersion, why))
}

/// Makes the response to a heartbeat for [`respond`](super::group_response::respond), and counts the limit that it tells of. `own` takes
/// it out of a coordinator's answer, with its error code.
pub(super) fn heartbeat_response<R: From<GroupError>>(
    context: &Context,
    own: fn(Response) -> (i16, R),
) -> impl FnOnce(Result<Response, ResponseError>) -> (R, bool) + Send + use<R> {
    let limits = context.limits.clone();
    move |answer| {
        let (error_code, response) = answer.map_or_else(|error| (error.code(), GroupError::from(error).into()), own);
        limit_of_group(error_code).inspect(|limit| limits.reached(*limit));
        (response, error_code != 0)
    }
}
