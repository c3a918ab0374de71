//! SASL authentication of a connection, and re-authentication before its session expires (KIP-368).
//!
//! Invariant: nothing else is written while one goes on, and one that does not come to its end ends the connection.

use std::time::Duration;

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::Request;
use security::sasl;
use tokio::time::Instant;

use super::{Connection, Writer};
use crate::error::{ClientError, ErrorCode};
use crate::text;

const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
const ILLEGAL_SASL_STATE: i16 = 34;
/// So much of a session passes before the next login.
const SHARE_OF_SESSION: f64 = 0.8;

/// Ends the connection unless it is forgotten.
struct CloseGuard<'a>(&'a Connection);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        self.0
            .waiting
            .lock()
            .close("authentication did not complete".to_owned());
    }
}

impl Connection {
    pub(super) async fn log_in(&self, writer: &mut Writer) -> Result<(), ClientError> {
        let Some(client) = &self.sasl else { return Ok(()) };
        let failed = |problem: sasl::SaslError| self.not_in(problem.to_string());
        // First, for a token may take longer to get than a broker waits for a login.
        let (mut exchange, first) = client.begin().await.map_err(failed)?;
        let unfinished = CloseGuard(self);
        self.choose(writer, client.mechanism()).await?;
        let mut next = Some(first);
        while let Some(message) = next {
            let asked_at = Instant::now();
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let answer = self.ask_alone(writer, &request).await?;
            if answer.error_code != 0 {
                let said = answer.error_message.map(|message| message.to_string());
                return Err(self.not_in(said.unwrap_or_else(|| ErrorCode(answer.error_code).to_string())));
            }
            let session = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            writer.login_due =
                session.and_then(|ms| asked_at.checked_add(Duration::from_millis(ms).mul_f64(SHARE_OF_SESSION)));
            next = exchange.step(&answer.auth_bytes).map_err(failed)?;
        }
        std::mem::forget(unfinished);
        Ok(())
    }

    async fn choose(&self, writer: &mut Writer, mechanism: &str) -> Result<(), ClientError> {
        // Version 0 of the handshake goes on without frames; who serves this serves version 1.
        self.version::<SaslAuthenticateRequest>()?;
        let request = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
        let answer = self.ask_alone(writer, &request).await?;
        let served: Vec<&str> = answer.mechanisms.iter().map(|name| name.as_str()).collect();
        let reason = match answer.error_code {
            0 => return Ok(()),
            UNSUPPORTED_SASL_MECHANISM => format!(
                "sasl.mechanism is {mechanism}, but the broker supports {}",
                served.join(", ")
            ),
            ILLEGAL_SASL_STATE => {
                "the listener does not use SASL: set security.protocol to SSL or PLAINTEXT".to_owned()
            }
            other => ErrorCode(other).to_string(),
        };
        Err(self.not_in(reason))
    }

    async fn ask_alone<R: Request>(&self, writer: &mut Writer, request: &R) -> Result<R::Response, ClientError> {
        let version = self.version::<R>()?;
        let (frame, correlation) = self.frame(request, version)?;
        let receiver = self.expect(correlation)?;
        self.put(writer, &frame).await?;
        let mut answer = receiver.await.map_err(|_| self.why_closed())?;
        self.decode::<R::Response>(&mut answer, R::KEY, version)
    }

    fn not_in(&self, reason: String) -> ClientError {
        let broker = self.peer.clone();
        ClientError::Login { broker, reason }
    }
}
