//! SASL for Kafka clients: SaslHandshake, SaslAuthenticate and re-authentication (KIP-368).
//!
//! Invariants: other requests need an unexpired and unrevoked session; a connection's principal never changes; no request is accepted
//! after a failure. Each SASL step completes before the next request is handled.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use parking_lot::Mutex;
use security::sasl::{Credential, Exchange, Hash, Login, Refusal, Step, kerberos};
use weir_wire::{RequestHeader, Response};

use super::{IncomingConnection, SaslState, now_ms};
use crate::connection::{Outcome, Request};

/// SaslAuthenticate has one field. Unlimited tagged fields would let an unauthenticated client stall the thread.
const MAX_FIELDS: usize = 64;

/// The first byte of a client's first GSSAPI token. No API key starts with it.
const GSSAPI_TAG: u8 = 0x60;

/// Larger requests to change passwords are not searched for the client's own.
const MAX_OWN_PASSWORD_REQUEST_BYTES: usize = 16 << 10;

const MIN_REAUTH_INTERVAL: Duration = Duration::from_secs(1);
const ILLEGAL_STATE: i16 = ResponseError::IllegalSaslState.code();

/// The SASL state of one connection.
pub struct Session {
    incoming: IncomingConnection,
    state: Mutex<State>,
}

struct State {
    stage: SaslStage,
    /// Fixed by the first login.
    mechanism: &'static str,
    login: Option<Login>,
    expires_at: Option<Instant>,
    last_reauth: Option<Instant>,
}

enum SaslStage {
    New,
    /// SASL tokens are being exchanged. After SaslHandshake v0 they are raw, without Kafka request headers.
    Exchanging {
        exchange: Exchange,
        is_raw: bool,
    },
    /// A client token is being verified.
    Verifying,
    LoggedIn,
    Failed,
}

/// The response to one message of a SASL mechanism.
pub struct SaslStep {
    /// The server's next SASL token.
    pub reply: Vec<u8>,
    /// The session lifetime, if this was the final step and the session expires.
    lifetime: Option<Duration>,
}

impl Session {
    /// Creates a session if the listener has SASL.
    pub fn of(incoming: &IncomingConnection) -> Option<Arc<Self>> {
        incoming.requires_login().then(|| {
            Arc::new(Session {
                incoming: incoming.clone(),
                state: Mutex::new(State {
                    stage: SaslStage::New,
                    mechanism: "",
                    login: None,
                    expires_at: None,
                    last_reauth: None,
                }),
            })
        })
    }

    /// Whether the client has not chosen a mechanism yet.
    pub fn is_new(&self) -> bool {
        matches!(self.state.lock().stage, SaslStage::New)
    }

    /// Whether the client is authenticated and not re-authenticating.
    pub fn is_logged_in(&self) -> bool {
        matches!(self.state.lock().stage, SaslStage::LoggedIn)
    }

    /// Whether the connection must close after its responses are sent.
    pub fn has_failed(&self) -> bool {
        matches!(self.state.lock().stage, SaslStage::Failed)
    }

    /// Whether the next frame is a raw SASL token for [`Session::step`] instead of a request.
    pub fn takes_bare_tokens(&self) -> bool {
        matches!(self.state.lock().stage, SaslStage::Exchanging { is_raw: true, .. })
    }

    /// Starts a raw exchange if the client opens with a GSSAPI token instead of SaslHandshake, which Kafka 3 allows.
    pub(crate) fn detect_raw_gssapi(&self, frame: &[u8]) {
        if frame.first() == Some(&GSSAPI_TAG)
            && self.is_new()
            && let Some(exchange) = self.sasl_state().sasl.begin(kerberos::MECHANISM)
        {
            let mut state = self.state.lock();
            (state.stage, state.mechanism) = (SaslStage::Exchanging { exchange, is_raw: true }, kerberos::MECHANISM);
        }
    }

    pub(crate) fn uses_gssapi(&self) -> bool {
        self.state.lock().mechanism == kerberos::MECHANISM
    }

    /// Why the login no longer holds, or `None` if it does.
    pub(crate) fn revocation(&self) -> Option<&'static str> {
        self.revocation_of(&self.state.lock())
    }

    fn revocation_of(&self, state: &State) -> Option<&'static str> {
        self.incoming.authenticator.revocation(None, state.login.as_ref())
    }

    /// Handles SASL requests, and rejects others without a valid session. `None` means: dispatch the request.
    pub fn take(self: &Arc<Self>, request: &Request) -> Option<Outcome> {
        let (api, now) = (request.header.api, request.received_at);
        let mut state = self.state.lock();
        let (is_handshake, is_step) = (api.is(ApiKey::SaslHandshake), api.is(ApiKey::SaslAuthenticate));
        let may_reauth = |state: &State| {
            let interval_passed = state
                .last_reauth
                .is_none_or(|at| now.saturating_duration_since(at) >= MIN_REAUTH_INTERVAL);
            state.expires_at.is_some() && interval_passed && request.header.api_version > 0
        };
        Some(match state.stage {
            SaslStage::LoggedIn if is_handshake && may_reauth(&state) => {
                state.last_reauth = Some(now);
                self.handle_handshake(&mut state, request)
            }
            SaslStage::LoggedIn if state.expires_at.is_some_and(|expires_at| now >= expires_at) => {
                let reason = "its login has run out, and the client has not renewed it (connections.max.reauth.ms, or its token's end)";
                Outcome::Close(reason.into())
            }
            SaslStage::LoggedIn if let Some(reason) = self.revocation_of(&state) => Outcome::Close(reason.into()),
            SaslStage::LoggedIn if is_handshake => illegal_sasl_state(&request.header),
            SaslStage::LoggedIn if is_step => {
                let response = SaslAuthenticateResponse::default()
                    .with_error_code(ILLEGAL_STATE)
                    .with_error_message(Some(StrBytes::from_static_str(
                        "This connection is already authenticated.",
                    )));
                error_response(&request.header, &response)
            }
            SaslStage::LoggedIn => {
                if api.is(ApiKey::AlterUserScramCredentials)
                    && let Some(login) = &mut state.login
                {
                    add_own_credential(login, request);
                }
                return None;
            }
            SaslStage::New if is_handshake => self.handle_handshake(&mut state, request),
            SaslStage::New => {
                let reason = format!(
                    "received {} before authentication: set the client's security.protocol=SASL_SSL or SASL_PLAINTEXT to match this \
                     listener",
                    api.name
                );
                Outcome::Close(reason.into())
            }
            SaslStage::Exchanging { .. } if is_step => self.handle_authenticate(request),
            SaslStage::Exchanging { .. } if is_handshake => {
                state.stage = SaslStage::Failed;
                illegal_sasl_state(&request.header)
            }
            SaslStage::Exchanging { .. } | SaslStage::Verifying | SaslStage::Failed => {
                Outcome::Close(format!("received {} during authentication", api.name).into())
            }
        })
    }

    fn handle_handshake(self: &Arc<Self>, state: &mut State, request: &Request) -> Outcome {
        let requested = match request.decode::<SaslHandshakeRequest>() {
            Ok(body) => body.mechanism,
            Err(error) => return error.into(),
        };
        let logins = self.sasl_state();
        let enabled = logins.sasl.mechanisms();
        let names = enabled.iter().map(|name| StrBytes::from_static_str(name));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let named = enabled.iter().copied().find(|name| *name == &*requested);
        let (code, reason) = match named.zip(logins.sasl.begin(&requested)) {
            Some((name, exchange)) if state.mechanism.is_empty() || state.mechanism == name => {
                let is_raw = request.header.api_version == 0;
                (state.stage, state.mechanism) = (SaslStage::Exchanging { exchange, is_raw }, name);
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
                let requested: String = requested.chars().take(40).collect();
                let reason = format!(
                    "the client requested {requested}, but sasl.enabled.mechanisms has {}",
                    enabled.join(", ")
                );
                (ResponseError::UnsupportedSaslMechanism.code(), reason)
            }
        };
        state.stage = SaslStage::Verifying;
        let (session, header) = (self.clone(), request.header.clone());
        Outcome::later(async move {
            session.fail(&refusal(reason, None)).await;
            error_response(&header, &response.with_error_code(code))
        })
    }

    fn handle_authenticate(self: &Arc<Self>, request: &Request) -> Outcome {
        let (key, version) = (request.header.api.key, request.header.api_version);
        if let Err(error) = weir_wire::validation::check_request(key, version, &request.body, MAX_FIELDS) {
            return error.into();
        }
        let token = match request.decode::<SaslAuthenticateRequest>() {
            Ok(body) => body.auth_bytes,
            Err(error) => return error.into(),
        };
        if token.len() > self.incoming.max_login_bytes() {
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
                Err(message) => {
                    let response = response
                        .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                        .with_error_message(Some(StrBytes::from_string(message)));
                    error_response(&header, &response)
                }
            }
        })
    }

    /// Processes a SASL token. The error is the message for the client.
    pub async fn step(&self, token: Bytes) -> Result<SaslStep, String> {
        let stage = mem::replace(&mut self.state.lock().stage, SaslStage::Verifying);
        let SaslStage::Exchanging { mut exchange, is_raw } = stage else {
            unreachable!("a SASL step completes before the next request is dispatched");
        };
        let work = move || exchange.step(&token, now_ms()).map(|step| (step, exchange));
        let stepped = match self.incoming.pre_auth().check_credentials(&self.incoming, work).await {
            Ok((Step::Challenge(reply), exchange)) => {
                self.state.lock().stage = SaslStage::Exchanging { exchange, is_raw };
                Ok(SaslStep { reply, lifetime: None })
            }
            Ok((Step::Done { reply, login }, _)) => {
                self.complete_login(&login).map(|lifetime| SaslStep { reply, lifetime })
            }
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = &stepped {
            self.fail(refusal).await;
        }
        stepped.map_err(|refusal| refusal.client_message)
    }

    /// Completes a login and returns the session lifetime. Fails if re-authentication changed the identity.
    fn complete_login(&self, login: &Login) -> Result<Option<Duration>, Refusal> {
        let known = self.incoming.info().shown.get_or_init(|| login.identity.clone());
        if *known != login.identity {
            let (before, now) = (&known.principal, &login.identity.principal);
            let reason = format!(
                "this connection authenticated as {before} and cannot re-authenticate as {now} or by another method"
            );
            return Err(refusal(reason, Some(now.name.clone())));
        }
        let mut state = self.state.lock();
        let lifetime = self.sasl_state().session_lifetime(state.mechanism, login);
        state.expires_at = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        (state.stage, state.login) = (SaslStage::LoggedIn, Some(login.clone()));
        self.incoming.pre_auth().record_login();
        self.incoming.mark_authenticated();
        Ok(lifetime)
    }

    async fn fail(&self, refusal: &Refusal) {
        self.incoming
            .pre_auth()
            .login_failed(self.incoming.info(), refusal)
            .await;
        self.state.lock().stage = SaslStage::Failed;
    }

    fn sasl_state(&self) -> Arc<SaslState> {
        let logins = self.incoming.authenticator.sasl_state();
        logins.expect("a session's listener has SASL").load_full()
    }
}

/// Lets the connection on which users change their own password continue.
fn add_own_credential(login: &mut Login, request: &Request) {
    let is_small = request.body.len() <= MAX_OWN_PASSWORD_REQUEST_BYTES;
    let Some(Ok(body)) = is_small.then(|| request.decode::<AlterUserScramCredentialsRequest>()) else {
        return;
    };
    let own = body
        .upsertions
        .iter()
        .find(|it| it.name.as_str() == login.identity.principal.name);
    if let Some(own) = own
        && let Some(hash) = Hash::with_id(own.mechanism)
    {
        let credential = Credential::of_salted(hash, &own.salted_password, &own.salt, own.iterations.unsigned_abs());
        login.add_credential(hash, credential.stored_key);
    }
}

fn refusal(reason: String, user: Option<String>) -> Refusal {
    let client_message = format!("Authentication failed: {reason}");
    Refusal {
        client_message,
        reason,
        user,
    }
}

fn illegal_sasl_state(header: &RequestHeader) -> Outcome {
    error_response(header, &SaslHandshakeResponse::default().with_error_code(ILLEGAL_STATE))
}

fn error_response(header: &RequestHeader, response: &impl Encodable) -> Outcome {
    Response::encode(header, response)
        .map(|response| response.failed(true))
        .into()
}
