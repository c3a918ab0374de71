//! What a connection reads before its client has logged in: one frame at a time, each answered before the next.
//!
//! Invariant: nothing but ApiVersions reaches the service, and nothing is charged to what those share who are let in.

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

/// So often a client may ask for the versions: it asks again where its own are too new.
const MAX_ASKED: usize = 4;
/// A frame may have so many bytes without a wait for room.
const SMALL: usize = 16 << 10;
/// So long a client that is refused may stay, unless it sends more.
const TO_READ_REFUSAL: Duration = Duration::from_millis(500);

impl<S: Service> Connection<S> {
    /// Reads and answers until the client has logged in.
    pub(super) async fn log_in(&mut self, session: &Arc<Session>) -> Result<(), Ended> {
        // What a mechanism makes of a large message may stay until the login is over, and so does its room.
        let (mut asked, mut rooms) = (0, Vec::new());
        while !session.is_logged_in() {
            let most = self.most_bytes(session);
            self.frames.set_limits(most, most);
            let mut has_room = false;
            let frame = loop {
                match self.frames.next_frame() {
                    Ok(Some(frame)) => break frame,
                    Ok(None) => {}
                    Err(error) => return Err(self.turn_away(&error, most).await),
                }
                let declared = self.frames.declared().ok().flatten();
                if let Some(size) = declared.filter(|size| *size > SMALL && !has_room) {
                    rooms.push(self.guest.room_for(size).await);
                    has_room = true;
                }
                self.read_some(declared).await?;
            };
            match session.takes_bare_tokens() {
                true => self.answer_token(session, frame).await?,
                false => self.answer_stranger(session, frame, &mut asked).await?,
            }
            if session.has_failed() {
                // kafka-python drops an answer that arrives together with the end, and would not say why it is refused.
                _ = tokio::time::timeout(TO_READ_REFUSAL, self.read_some(None)).await;
                return Err(Ended::NotLetIn);
            }
        }
        let limits = &self.shared.limits;
        self.frames.set_limits(limits.max_frame_bytes, limits.max_request_bytes);
        (self.active_at, self.received_at) = (Instant::now(), Instant::now());
        Ok(())
    }

    /// Only a mechanism's messages can be large.
    fn most_bytes(&self, session: &Session) -> usize {
        let most = self.guest.most_login_bytes();
        if session.is_new() { most.min(SMALL) } else { most }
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

    /// What becomes of a connection whose bytes are no frame that is taken.
    async fn turn_away(&mut self, error: &FrameError, most: usize) -> Ended {
        let reason = match error {
            FrameError::Foreign(foreign) => match (self.shared.doors.of(*foreign, &self.guest), foreign) {
                (Some(door), _) => return Ended::Elsewhere(door),
                (None, Foreign::Tls) => {
                    "the client uses TLS, but this listener is SASL_PLAINTEXT: set the client's security.protocol to match"
                        .to_owned()
                }
                (None, _) => {
                    if let Some(farewell) = foreign.answer(self.shared.admin.get().copied()) {
                        let _ = self.send(Response::whole(farewell.into())).await;
                    }
                    error.to_string()
                }
            },
            FrameError::Size { .. } | FrameError::Request { .. } => {
                self.shared.metrics.limits.reached(Limit::SaslServerMaxReceiveSize);
                format!("frames are limited to {most} bytes at this stage of authentication (sasl.server.max.receive.size)")
            }
        };
        Ended::Refused(reason)
    }

    /// After version 0 of SaslHandshake the mechanism's messages have their size before them, and nothing else.
    async fn answer_token(&mut self, session: &Session, token: Bytes) -> Result<(), Ended> {
        let reply = session.step(token).await.map_err(|_| Ended::NotLetIn)?.reply;
        let mut frame = Vec::with_capacity(4 + reply.len());
        frame.put_u32(reply.len() as u32);
        frame.extend(reply);
        self.send(Response::whole(frame.into())).await
    }

    async fn answer_stranger(
        &mut self,
        session: &Arc<Session>,
        mut frame: Bytes,
        asked: &mut usize,
    ) -> Result<(), Ended> {
        let header = RequestHeader::decode(&mut frame).map_err(|error| Ended::Refused(error.to_string()))?;
        let (api, received_at) = (header.api, Instant::now());
        let request = Request {
            header,
            body: frame,
            connection: self.info.clone(),
            received_at,
        };
        let mut outcome = if api.is(ApiKey::ApiVersions) && *asked < MAX_ASKED && session.is_new() {
            *asked += 1;
            self.shared.service.call(request)
        } else {
            session.take(&request).expect("it lets nothing pass before the login")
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
