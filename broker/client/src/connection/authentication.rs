//! SASL authentication of a connection, and re-authentication before its session expires (KIP-368).
//!
//! Invariant: no other request is written during authentication, and an interrupted authentication closes the
//! connection.

use std::time::Duration;

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::Request;
use security::sasl;
use tokio::time::Instant;

use super::{Connection, Writer};
use crate::error::{ClientError, ErrorCode};
use crate::str_bytes;

const UNSUPPORTED_SASL_MECHANISM: i16 = kafka_protocol::ResponseError::UnsupportedSaslMechanism.code();
const ILLEGAL_SASL_STATE: i16 = kafka_protocol::ResponseError::IllegalSaslState.code();
/// The fraction of the session lifetime after which the client re-authenticates.
const REAUTH_FRACTION: f64 = 0.8;

/// Closes the connection on drop. Disarmed with `mem::forget`.
struct CloseGuard<'a>(&'a Connection);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        self.0
            .pending
            .lock()
            .close("authentication did not complete".to_owned());
    }
}

impl Connection {
    pub(super) async fn authenticate(&self, writer: &mut Writer) -> Result<(), ClientError> {
        let Some(client) = &self.sasl else { return Ok(()) };
        let failed = |error: sasl::SaslError| self.auth_error(error.to_string());
        // Do this before the handshake: fetching a token may take longer than the broker's authentication timeout.
        let (mut exchange, first) = client.begin().await.map_err(failed)?;
        let unfinished = CloseGuard(self);
        self.sasl_handshake(writer, client.mechanism()).await?;
        let mut next = Some(first);
        while let Some(message) = next {
            let sent_at = Instant::now();
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let response = self.call_locked(writer, &request).await?;
            if response.error_code != 0 {
                let reason = response.error_message.map(|message| message.to_string());
                return Err(self.auth_error(reason.unwrap_or_else(|| ErrorCode(response.error_code).to_string())));
            }
            let session = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            writer.reauth_at =
                session.and_then(|ms| sent_at.checked_add(Duration::from_millis(ms).mul_f64(REAUTH_FRACTION)));
            next = exchange.step(&response.auth_bytes).map_err(failed)?;
        }
        std::mem::forget(unfinished);
        Ok(())
    }

    async fn sasl_handshake(&self, writer: &mut Writer, mechanism: &str) -> Result<(), ClientError> {
        // SaslHandshake v0 continues with raw tokens. A broker that supports SaslAuthenticate also supports v1.
        self.version::<SaslAuthenticateRequest>()?;
        let request = SaslHandshakeRequest::default().with_mechanism(str_bytes(mechanism));
        let response = self.call_locked(writer, &request).await?;
        let supported: Vec<&str> = response.mechanisms.iter().map(|name| name.as_str()).collect();
        let reason = match response.error_code {
            0 => return Ok(()),
            UNSUPPORTED_SASL_MECHANISM => format!(
                "sasl.mechanism is {mechanism}, but the broker supports {}",
                supported.join(", ")
            ),
            ILLEGAL_SASL_STATE => {
                "the listener does not use SASL: set security.protocol to SSL or PLAINTEXT".to_owned()
            }
            other => ErrorCode(other).to_string(),
        };
        Err(self.auth_error(reason))
    }

    async fn call_locked<R: Request>(&self, writer: &mut Writer, request: &R) -> Result<R::Response, ClientError> {
        let version = self.version::<R>()?;
        let (frame, correlation) = self.encode_frame(request, version)?;
        let receiver = self.register_request(correlation)?;
        self.write_frame(writer, &frame).await?;
        let mut response = receiver.await.map_err(|_| self.closed_error())?;
        self.decode::<R::Response>(&mut response, R::KEY, version)
    }

    fn auth_error(&self, reason: String) -> ClientError {
        let broker = self.peer.clone();
        ClientError::Login { broker, reason }
    }
}
