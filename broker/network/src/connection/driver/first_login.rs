//! The request loop before SASL authentication: one frame at a time, without pipelining.
//!
//! Invariant: only ApiVersions reaches the service, and nothing is charged to the budgets of authenticated clients.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::ApiKey;
use tokio::io::AsyncWriteExt;
use weir_metrics::Limit;
use weir_wire::{RequestHeader, Response, versions};

use super::super::foreign::Foreign;
use super::super::frames::FrameError;
use super::super::limits::FREE_BYTES;
use super::super::service::{Outcome, Request, Service};
use super::{Connection, Ended};
use crate::authentication::Session;

/// A client retries ApiVersions if its version is too new.
const MAX_API_VERSIONS_REQUESTS: usize = 4;
/// Larger frames must reserve memory first.
const MAX_UNRESERVED_BYTES: usize = 16 << 10;
/// How long the connection stays open after a failed login, unless the client sends more.
const FAILURE_LINGER: Duration = Duration::from_millis(500);

impl<S: Service> Connection<S> {
    /// Serves requests until the client has authenticated.
    pub(super) async fn log_in(&mut self, session: &Arc<Session>) -> Result<(), Ended> {
        // A mechanism may retain a large token until the login ends, so its memory permit is kept as long.
        let (mut version_requests, mut permits) = (0, Vec::new());
        while !session.is_logged_in() {
            let max_bytes = self.max_login_frame(session);
            self.frames.set_limits(max_bytes, max_bytes);
            let mut has_permit = false;
            let frame = loop {
                match self.frames.next_frame() {
                    Ok(Some(frame)) => break frame,
                    Ok(None) => {}
                    Err(error) => return Err(self.handle_frame_error(&error, max_bytes).await),
                }
                let declared = self.frames.declared().ok().flatten();
                if let Some(size) = declared.filter(|size| *size > MAX_UNRESERVED_BYTES && !has_permit) {
                    permits.push(self.incoming.reserve_frame(size).await);
                    has_permit = true;
                }
                self.read_some(declared).await?;
            };
            assert!(
                self.charge.is_none(),
                "request memory was charged before authentication"
            );
            session.detect_raw_gssapi(&frame);
            match session.takes_bare_tokens() {
                true => self.handle_raw_token(session, frame).await?,
                false => self.handle_login_request(session, frame, &mut version_requests).await?,
            }
            if session.has_failed() {
                // kafka-python discards a response that arrives together with EOF, and would not report the reason.
                _ = tokio::time::timeout(FAILURE_LINGER, self.read_some(None)).await;
                return Err(Ended::AuthenticationFailed);
            }
        }
        let limits = &self.shared.limits;
        self.frames.set_limits(limits.max_frame_bytes, limits.max_request_bytes);
        (self.active_at, self.received_at) = (Instant::now(), Instant::now());
        Ok(())
    }

    /// Only SASL tokens may be large.
    fn max_login_frame(&self, session: &Session) -> usize {
        let max_bytes = self.incoming.max_login_bytes();
        if session.is_new() {
            max_bytes.min(MAX_UNRESERVED_BYTES)
        } else {
            max_bytes
        }
    }

    async fn read_some(&mut self, declared: Option<usize>) -> Result<(), Ended> {
        let limit = declared.map_or(FREE_BYTES, |size| 4 + size - self.frames.buffered());
        match poll_fn(|cx| self.frames.poll_read(&mut self.stream, cx, declared, limit, true)).await? {
            0 => Err(Ended::ByClient),
            read => {
                self.shared.metrics.network.bytes_in.increment(read as u64);
                Ok(())
            }
        }
    }

    /// Handles an invalid frame: hands the connection to another protocol, or rejects it.
    async fn handle_frame_error(&mut self, error: &FrameError, max_bytes: usize) -> Ended {
        let reason = match error {
            FrameError::Foreign(foreign) => match (self.shared.doors.handler_for(*foreign, &self.incoming), foreign) {
                (Some(handler), _) => return Ended::Elsewhere(handler),
                (None, Foreign::Tls) => {
                    "the client uses TLS, but this listener is SASL_PLAINTEXT: set the client's security.protocol to match"
                        .to_owned()
                }
                (None, _) => {
                    if let Some(message) = foreign.answer(self.shared.admin.get().copied()) {
                        let _ = self.send(Response::whole(message.into())).await;
                    }
                    error.to_string()
                }
            },
            FrameError::Size { .. } | FrameError::Request { .. } => {
                self.shared.metrics.limits.reached(Limit::SaslServerMaxReceiveSize);
                format!("frames are limited to {max_bytes} bytes at this stage of authentication (sasl.server.max.receive.size)")
            }
        };
        Ended::Refused(reason)
    }

    /// After SaslHandshake v0, SASL tokens have only a size prefix and no header.
    async fn handle_raw_token(&mut self, session: &Session, token: Bytes) -> Result<(), Ended> {
        let reply = session
            .step(token)
            .await
            .map_err(|_| Ended::AuthenticationFailed)?
            .reply;
        // GSSAPI ends with the client's message, whereas PLAIN ends with an empty reply.
        if reply.is_empty() && session.uses_gssapi() {
            return Ok(());
        }
        let mut frame = Vec::with_capacity(4 + reply.len());
        frame.put_u32(reply.len() as u32);
        frame.extend(reply);
        self.send(Response::whole(frame.into())).await
    }

    async fn handle_login_request(
        &mut self,
        session: &Arc<Session>,
        mut frame: Bytes,
        version_requests: &mut usize,
    ) -> Result<(), Ended> {
        let header = RequestHeader::decode(&mut frame).map_err(|error| Ended::Refused(error.to_string()))?;
        let (api, version, received_at) = (header.api, header.api_version, Instant::now());
        let request = Request {
            header,
            body: frame,
            connection: self.info.clone(),
            received_at,
        };
        let mut outcome =
            if api.is(ApiKey::ApiVersions) && *version_requests < MAX_API_VERSIONS_REQUESTS && session.is_new() {
                *version_requests += 1;
                self.shared.service.call(request)
            } else {
                session
                    .take(&request)
                    .expect("the session handles every request before authentication")
            };
        let response = loop {
            outcome = match outcome {
                Outcome::Ready(response) => break response,
                Outcome::Later(later) | Outcome::Detached(later) => later.await,
                Outcome::Large(build) => build(),
                Outcome::Silent => return Ok(()),
                Outcome::Close(reason) => return Err(Ended::Refused(reason.into_owned())),
            };
        };
        let position = versions::position(api.key).unwrap_or(usize::MAX);
        let requests = &self.shared.metrics.requests;
        requests.answered(position, response.has_failed(), received_at.elapsed());
        if response.has_failed() {
            requests.count_error_codes(position, version, &response);
        }
        self.send(response).await
    }

    async fn send(&mut self, response: Response) -> Result<(), Ended> {
        self.output.push(response);
        let (fault_in, network) = (&self.shared.fault_in, &self.shared.metrics.network);
        poll_fn(|cx| self.output.poll_write(&mut self.stream, fault_in, network, cx)).await?;
        network.bytes_out.increment(self.output.take_written());
        Ok(self.stream.flush().await?)
    }
}
