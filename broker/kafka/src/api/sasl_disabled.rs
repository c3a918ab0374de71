//! SaslHandshake and SaslAuthenticate on a listener without SASL. Otherwise [`weir_network::authentication::Session`] handles them.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use weir_network::connection::{Outcome, Request};

use super::{Context, reply};

const ILLEGAL_SASL_STATE: i16 = ResponseError::IllegalSaslState.code();

pub(super) fn handshake(context: &Arc<Context>, request: Request) -> Outcome {
    // Log the cause, because most clients report only that authentication failed.
    let peer = request.connection.peer;
    if let Some(repeated) = context.node.allow_log("SASL", &peer.ip()) {
        tracing::warn!(
            %peer,
            repeated,
            "a client attempted SASL authentication on a listener without SASL; it must use security.protocol={}",
            protocol(context, &request)
        );
    }
    or_close!(request.decode::<SaslHandshakeRequest>());
    let response = SaslHandshakeResponse::default().with_error_code(ILLEGAL_SASL_STATE);
    reply(&request, &response, true)
}

pub(super) fn authenticate(context: &Arc<Context>, request: Request) -> Outcome {
    or_close!(request.decode::<SaslAuthenticateRequest>());
    let message = format!(
        "SASL is not enabled on this listener. Connect with security.protocol={}.",
        protocol(context, &request)
    );
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ILLEGAL_SASL_STATE)
        .with_error_message(Some(StrBytes::from_string(message)));
    reply(&request, &response, true)
}

/// The security protocol of the request's listener.
fn protocol(context: &Context, request: &Request) -> security::Protocol {
    let config = context.config.load();
    let mut listeners = config.listeners.all();
    let listener = listeners.find(|listener| listener.name == *request.connection.listener);
    listener.map(|listener| listener.protocol).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_node::TestNode;

    #[tokio::test]
    async fn rejects_sasl_at_every_version() {
        let node = TestNode::start(&[]);
        for version in 0..=1 {
            let response = node.call(version, &SaslHandshakeRequest::default()).await;
            assert_eq!((response.error_code, response.mechanisms), (34, vec![]));
        }
        for version in 0..=2 {
            let response = node.call(version, &SaslAuthenticateRequest::default()).await;
            assert_eq!(response.error_code, 34);
        }
    }
}
