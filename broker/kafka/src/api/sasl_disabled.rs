//! SaslHandshake and SaslAuthenticate on a listener without SASL. Otherwise [`weir_network::authentication::Session`] handles them.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use weir_network::connection::{Outcome, Request};

use super::{Context, answer};

const LOG_TARGET: &str = "broker::api::without_sasl";

const ILLEGAL_SASL_STATE: i16 = ResponseError::IllegalSaslState.code();

pub(super) fn handshake(context: &Arc<Context>, request: Request) -> Outcome {
    // Most clients say no more than that the login failed.
    let peer = request.connection.peer;
    if let Some(repeated) = context.node.may_say("SASL", &peer.ip()) {
        tracing::warn!(
            target: LOG_TARGET,
            %peer,
            repeated,
            "a client attempted SASL authentication on a listener without SASL; it must use security.protocol={}",
            protocol(context, &request)
        );
    }
    or_close!(request.decode::<SaslHandshakeRequest>());
    let response = SaslHandshakeResponse::default().with_error_code(ILLEGAL_SASL_STATE);
    answer(&request, &response, true)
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
    answer(&request, &response, true)
}

/// What the listener of a request speaks.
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
    async fn a_login_is_refused_at_every_version() {
        let node = TestNode::start(&[]);
        for version in 0..=1 {
            let answer = node.call(version, &SaslHandshakeRequest::default()).await;
            assert_eq!((answer.error_code, answer.mechanisms), (34, vec![]));
        }
        for version in 0..=2 {
            let answer = node.call(version, &SaslAuthenticateRequest::default()).await;
            assert_eq!(answer.error_code, 34);
        }
    }
}
