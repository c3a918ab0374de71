//! The login of a Kafka client: SaslHandshake and SaslAuthenticate, at first and again before it has run out (KIP-368).
//!
//! Invariants: no other request passes unless a login holds; a connection's principal never changes; after a failure nothing passes any
//! more. A step is answered before the next request is looked at.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use parking_lot::Mutex;
use security::sasl::{Exchange, Login, Refusal, Step};
use weir_wire::{RequestHeader, Response};

use super::{IncomingConnection, Logins, now_ms};
use crate::connection::{Outcome, Request};

/// Of a SaslAuthenticate, which has one: a stranger's tagged fields would keep the connection's thread busy.
const MAX_FIELDS: usize = 64;

/// A client logs in again no more often than this.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
const ILLEGAL_STATE: i16 = ResponseError::IllegalSaslState.code();

/// The login of one connection.
pub struct Session {
    guest: IncomingConnection,
    state: Mutex<State>,
}

struct State {
    stage: Stage,
    /// Of the first login, and so of all.
    mechanism: &'static str,
    /// When the login runs out.
    ends: Option<Instant>,
    /// When the client last began to log in again.
    renewed: Option<Instant>,
}

enum Stage {
    New,
    /// The mechanism's messages go to and fro; bare, after version 0 of SaslHandshake.
    Talking {
        exchange: Exchange,
        is_bare: bool,
    },
    /// One of them is being checked.
    Checking,
    LoggedIn,
    Failed,
}

/// The response to one message of a SASL mechanism.
pub struct SaslStep {
    /// The mechanism's next one.
    pub reply: Vec<u8>,
    /// How long the login holds, if this was its last step and that is not for ever.
    lifetime: Option<Duration>,
}

impl Session {
    /// That of a new connection, where the listener has SASL.
    pub fn of(guest: &IncomingConnection) -> Option<Arc<Self>> {
        guest.asks_for_login().then(|| {
            Arc::new(Session {
                guest: guest.clone(),
                state: Mutex::new(State {
                    stage: Stage::New,
                    mechanism: "",
                    ends: None,
                    renewed: None,
                }),
            })
        })
    }

    /// Whether no mechanism has been named yet.
    pub fn is_new(&self) -> bool {
        matches!(self.state.lock().stage, Stage::New)
    }

    /// Whether the client is logged in, and not about to do so again.
    pub fn is_logged_in(&self) -> bool {
        matches!(self.state.lock().stage, Stage::LoggedIn)
    }

    /// Whether the connection is to be closed once its answers are sent.
    pub fn has_failed(&self) -> bool {
        matches!(self.state.lock().stage, Stage::Failed)
    }

    /// Whether the next frame is no request, but for [`Session::step`].
    pub fn takes_bare_tokens(&self) -> bool {
        matches!(self.state.lock().stage, Stage::Talking { is_bare: true, .. })
    }

    /// What becomes of a request; `None` lets it pass.
    pub fn take(self: &Arc<Self>, request: &Request) -> Option<Outcome> {
        let (api, now) = (request.header.api, request.received_at);
        let mut state = self.state.lock();
        let (is_handshake, is_step) = (api.is(ApiKey::SaslHandshake), api.is(ApiKey::SaslAuthenticate));
        let may_renew = |state: &State| {
            let has_rested = state
                .renewed
                .is_none_or(|at| now.saturating_duration_since(at) >= AGAIN_AFTER);
            state.ends.is_some() && has_rested && request.header.api_version > 0
        };
        Some(match state.stage {
            Stage::LoggedIn if is_handshake && may_renew(&state) => {
                state.renewed = Some(now);
                self.begin(&mut state, request)
            }
            Stage::LoggedIn if state.ends.is_some_and(|ends| now >= ends) => {
                let reason = "its login has run out, and the client has not renewed it (connections.max.reauth.ms, or its token's end)";
                Outcome::Close(reason.into())
            }
            Stage::LoggedIn if is_handshake => out_of_turn(&request.header),
            Stage::LoggedIn if is_step => {
                let response = SaslAuthenticateResponse::default()
                    .with_error_code(ILLEGAL_STATE)
                    .with_error_message(Some(StrBytes::from_static_str(
                        "This connection is already authenticated.",
                    )));
                failure(&request.header, &response)
            }
            Stage::LoggedIn => return None,
            Stage::New if is_handshake => self.begin(&mut state, request),
            Stage::New => {
                let reason = format!(
                    "received {} before authentication: set the client's security.protocol=SASL_SSL or SASL_PLAINTEXT to match this \
                     listener",
                    api.name
                );
                Outcome::Close(reason.into())
            }
            Stage::Talking { .. } if is_step => self.authenticate(request),
            Stage::Talking { .. } if is_handshake => {
                state.stage = Stage::Failed;
                out_of_turn(&request.header)
            }
            Stage::Talking { .. } | Stage::Checking | Stage::Failed => {
                Outcome::Close(format!("received {} during authentication", api.name).into())
            }
        })
    }

    /// SaslHandshake.
    fn begin(self: &Arc<Self>, state: &mut State, request: &Request) -> Outcome {
        let asked = match request.decode::<SaslHandshakeRequest>() {
            Ok(body) => body.mechanism,
            Err(error) => return error.into(),
        };
        let logins = self.logins();
        let enabled = logins.sasl.mechanisms();
        let names = enabled.iter().map(|name| StrBytes::from_static_str(name));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let named = enabled.iter().copied().find(|name| *name == &*asked);
        let (code, reason) = match named.zip(logins.sasl.begin(&asked)) {
            Some((name, exchange)) if state.mechanism.is_empty() || state.mechanism == name => {
                let is_bare = request.header.api_version == 0;
                (state.stage, state.mechanism) = (Stage::Talking { exchange, is_bare }, name);
                return request.answer(&response);
            }
            Some((name, _)) => (
                0,
                format!(
                    "the connection authenticated with {} and cannot switch to {name}",
                    state.mechanism
                ),
            ),
            None => {
                let asked: String = asked.chars().take(40).collect();
                let reason = format!(
                    "the client requested {asked}, but sasl.enabled.mechanisms has {}",
                    enabled.join(", ")
                );
                (ResponseError::UnsupportedSaslMechanism.code(), reason)
            }
        };
        state.stage = Stage::Checking;
        let (session, header) = (self.clone(), request.header.clone());
        Outcome::later(async move {
            session.fail(&refusal(reason, None)).await;
            failure(&header, &response.with_error_code(code))
        })
    }

    /// SaslAuthenticate.
    fn authenticate(self: &Arc<Self>, request: &Request) -> Outcome {
        let (key, version) = (request.header.api.key, request.header.api_version);
        if let Err(error) = client::schema::check_request(key, version, &request.body, MAX_FIELDS) {
            return error.into();
        }
        let token = match request.decode::<SaslAuthenticateRequest>() {
            Ok(body) => body.auth_bytes,
            Err(error) => return error.into(),
        };
        if token.len() > self.guest.most_login_bytes() {
            return Outcome::Close("a SASL message is larger than sasl.server.max.receive.size".into());
        }
        let (session, header) = (self.clone(), request.header.clone());
        Outcome::later(async move {
            let response = SaslAuthenticateResponse::default();
            match session.step(token).await {
                Ok(SaslStep { reply, lifetime }) => {
                    let lifetime = lifetime.filter(|_| header.api_version > 0).unwrap_or_default();
                    let response = response
                        .with_auth_bytes(reply.into())
                        .with_session_lifetime_ms(i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
                    Response::encode(&header, &response).into()
                }
                Err(told) => {
                    let response = response
                        .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                        .with_error_message(Some(StrBytes::from_string(told)));
                    failure(&header, &response)
                }
            }
        })
    }

    /// Takes a message of the mechanism. The error is what the client is told.
    pub async fn step(&self, token: Bytes) -> Result<SaslStep, String> {
        let stage = mem::replace(&mut self.state.lock().stage, Stage::Checking);
        let Stage::Talking { mut exchange, is_bare } = stage else {
            unreachable!("a step is answered before the next request is looked at");
        };
        let work = move || exchange.step(&token, now_ms()).map(|step| (step, exchange));
        let stepped = match self.guest.hall().check(&self.guest, work).await {
            Ok((Step::Challenge(reply), exchange)) => {
                self.state.lock().stage = Stage::Talking { exchange, is_bare };
                Ok(SaslStep { reply, lifetime: None })
            }
            Ok((Step::Done { reply, login }, _)) => self.accept(&login).map(|lifetime| SaslStep { reply, lifetime }),
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = &stepped {
            self.fail(refusal).await;
        }
        stepped.map_err(|refusal| refusal.told)
    }

    /// Lets the client in, unless it has become somebody else; for how long.
    fn accept(&self, login: &Login) -> Result<Option<Duration>, Refusal> {
        let known = self.guest.info().shown.get_or_init(|| login.identity.clone());
        if *known != login.identity {
            let (before, now) = (&known.principal, &login.identity.principal);
            let reason = format!(
                "this connection authenticated as {before} and cannot re-authenticate as {now} or by another method"
            );
            return Err(refusal(reason, Some(now.name.clone())));
        }
        let mut state = self.state.lock();
        let lifetime = self.logins().lifetime(state.mechanism, login);
        state.ends = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        state.stage = Stage::LoggedIn;
        self.guest.hall().logged_in();
        self.guest.become_known();
        Ok(lifetime)
    }

    async fn fail(&self, refusal: &Refusal) {
        self.guest.hall().refused(self.guest.info(), refusal).await;
        self.state.lock().stage = Stage::Failed;
    }

    fn logins(&self) -> Arc<Logins> {
        let logins = self.guest.entrance.logins();
        logins.expect("there is no session without").load_full()
    }
}

fn refusal(reason: String, user: Option<String>) -> Refusal {
    let told = format!("Authentication failed: {reason}");
    Refusal { told, reason, user }
}

fn out_of_turn(header: &RequestHeader) -> Outcome {
    failure(header, &SaslHandshakeResponse::default().with_error_code(ILLEGAL_STATE))
}

fn failure(header: &RequestHeader, response: &impl Encodable) -> Outcome {
    Response::encode(header, response)
        .map(|response| response.failed(true))
        .into()
}
