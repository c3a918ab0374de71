//! A listener's side of SASL.

use std::sync::Arc;
use std::{fmt, future, mem};

use super::bearer::{self, Validator};
use super::jaas::Jaas;
use super::kerberos::{self, Acceptor, KerberosServer};
use super::login::Verifier;
use super::mechanism::{check_class, settings_of};
use super::passwords::Passwords;
use super::scram::{ScramServer, new_nonce};
use super::{Credentials, Hash, Login, Mechanism, Refusal, SaslError, Step, plain, same_secret};
use crate::Properties;

const HANDLER_CLASS: &str = "sasl.server.callback.handler.class";
const SUPPORTED_HANDLERS: [&str; 4] = [
    "SaslServerCallbackHandler",
    "PlainServerCallbackHandler",
    "ScramServerCallbackHandler",
    "OAuthBearerValidatorCallbackHandler",
];

/// A listener's SASL mechanisms and credentials. Clones share their state.
#[derive(Clone)]
pub struct Server(Arc<Shared>);

struct Shared {
    mechanisms: Vec<Mechanism>,
    stored: Arc<dyn Credentials>,
    passwords: Passwords,
    bearer: Option<Validator>,
    kerberos: Option<Acceptor>,
}

impl Server {
    /// Reads a listener's settings. With OAUTHBEARER, blocks until the provider's keys are fetched or that fails.
    pub fn new(properties: &Properties, stored: Arc<dyn Credentials>) -> Result<Self, SaslError> {
        let mechanisms = Mechanism::enabled(properties)?;
        let (mut users, mut bearer) = (Jaas::default(), None);
        for mechanism in &mechanisms {
            let settings = settings_of(mechanism.name(), properties);
            check_class(&settings, HANDLER_CLASS, &SUPPORTED_HANDLERS)?;
            let jaas = Jaas::from_properties(&settings)?;
            match mechanism {
                Mechanism::Plain => users = jaas,
                Mechanism::Bearer => bearer = Some(Validator::new(&settings, &jaas)?),
                Mechanism::Scram(_) => {}
            }
        }
        let has = |mechanism| mechanisms.contains(&mechanism);
        // Ignore credentials of a disabled SCRAM variant: they may hold an old password.
        let has_scram = Hash::ALL.into_iter().any(|hash| has(Mechanism::Scram(hash)));
        let is_accepted = |hash: &Hash| has(Mechanism::Scram(*hash)) || (has(Mechanism::Plain) && !has_scram);
        let hashes = Hash::ALL.into_iter().filter(is_accepted).collect();
        Ok(Server(Arc::new(Shared {
            passwords: Passwords::new(&users, stored.clone(), hashes),
            mechanisms,
            stored,
            bearer,
            kerberos: kerberos_acceptor(properties)?,
        })))
    }

    /// Checks a listener's mechanisms, JAAS options, keytab and key endpoint, without a request to the identity provider.
    pub fn check(properties: &Properties) -> Result<(), SaslError> {
        for mechanism in Mechanism::enabled(properties)? {
            let settings = settings_of(mechanism.name(), properties);
            check_class(&settings, HANDLER_CLASS, &SUPPORTED_HANDLERS)?;
            let jaas = Jaas::from_properties(&settings)?;
            if mechanism == Mechanism::Bearer {
                Validator::endpoint(&settings, &jaas)?;
            }
        }
        kerberos_acceptor(properties).map(drop)
    }

    /// The names of the mechanisms, for SaslHandshake.
    pub fn mechanisms(&self) -> Vec<&'static str> {
        let kerberos = self.0.kerberos.iter().map(|_| kerberos::MECHANISM);
        kerberos.chain(self.0.mechanisms.iter().map(|it| it.name())).collect()
    }

    /// Whether any client could currently authenticate.
    pub fn can_authenticate(&self) -> bool {
        self.0.bearer.is_some() || self.0.kerberos.is_some() || self.0.passwords.has_users()
    }

    /// Starts an exchange, or returns `None` if the mechanism is not enabled.
    pub fn begin(&self, mechanism: &str) -> Option<Exchange> {
        let state = match mechanism {
            kerberos::MECHANISM if self.0.kerberos.is_some() => State::AwaitingTicket,
            _ => State::Started(*self.0.mechanisms.iter().find(|it| it.name() == mechanism)?),
        };
        Some(Exchange {
            server: self.clone(),
            state,
        })
    }

    /// Checks a plain password for non-Kafka protocols. Accepts this listener's PLAIN and SCRAM users, and delegation
    /// tokens. Uses milliseconds of CPU unless the success is cached.
    pub fn check_password(&self, user: &str, password: &str, now_ms: i64) -> Result<Login, Refusal> {
        if self.0.mechanisms == [Mechanism::Bearer] {
            let text = "Authentication failed: this listener accepts only bearer tokens, not passwords";
            return Err(Refusal::new(text, "a password was given, but only OAUTHBEARER is enabled").with_user(user));
        }
        if self.0.mechanisms.iter().any(|it| matches!(it, Mechanism::Scram(_)))
            && let Some(token) = self.0.stored.delegation_token(user)
            && same_secret(token.password().as_bytes(), password.as_bytes())
        {
            let text = "Authentication failed: Invalid username or password";
            return token
                .login(user, now_ms)
                .map_err(|reason| Refusal::new(text, reason).with_user(user));
        }
        self.0.passwords.check(user, password)
    }

    /// Checks a bearer token for non-Kafka protocols.
    pub fn check_bearer(&self, token: &str, now_ms: i64) -> Result<Login, Refusal> {
        match &self.0.bearer {
            Some(validator) => validator.check(token, now_ms),
            None => Err(Refusal::new(
                "Authentication failed: this listener does not accept bearer tokens",
                "a bearer token was given, but OAUTHBEARER is not enabled",
            )),
        }
    }

    /// Why an earlier login no longer holds, or `None` if it does. Cheap enough for every request. The caller checks
    /// [`Login::expires_ms`].
    pub fn revocation(&self, login: &Login, now_ms: impl Fn() -> i64) -> Option<&'static str> {
        let (shared, user) = (&*self.0, &login.identity.principal.name);
        let is_valid = |verifier: &Verifier| match verifier {
            Verifier::Stored(hash, key) => shared.passwords.has_stored(user, *hash, key),
            Verifier::Configured(fingerprint) => shared.passwords.has_configured(user, fingerprint),
            Verifier::DelegationToken(id) => shared.stored.token_expiry_ms(id).is_some_and(|end| now_ms() <= end),
            Verifier::SigningKey(key) => shared.bearer.as_ref().is_some_and(|it| it.keys.contains(key)),
            Verifier::Ticket(end_ms) => shared.kerberos.is_some() && now_ms() <= *end_ms,
        };
        (!login.verifiers.iter().any(is_valid)).then(|| match login.verifiers[0] {
            Verifier::Stored(..) | Verifier::Configured(_) => "its user was deleted, or the password was changed",
            Verifier::DelegationToken(_) => "its delegation token has expired or was revoked",
            Verifier::SigningKey(_) => "the identity provider has withdrawn the key that signed its token",
            Verifier::Ticket(_) => "its Kerberos ticket has expired",
        })
    }

    /// Checks the Kerberos token of an HTTP request. Reads the keytab and writes the replay cache.
    pub fn check_ticket(&self, token: &[u8], now_ms: i64) -> Result<Login, Refusal> {
        self.acceptor()?.accept_http(token, now_ms)
    }

    fn acceptor(&self) -> Result<&Acceptor, Refusal> {
        let disabled = || Refusal::invalid_credentials(kerberos::MECHANISM, "GSSAPI is not enabled");
        self.0.kerberos.as_ref().ok_or_else(disabled)
    }

    /// Keeps the identity provider's keys up to date. Never returns.
    pub async fn keep_fresh(&self) {
        match &self.0.bearer {
            Some(validator) => validator.keys.refresh_loop().await,
            None => future::pending().await,
        }
    }

    #[cfg(test)]
    pub(super) fn passwords(&self) -> &Passwords {
        &self.0.passwords
    }
}

fn kerberos_acceptor(properties: &Properties) -> Result<Option<Acceptor>, SaslError> {
    if !kerberos::is_enabled(properties) {
        return Ok(None);
    }
    let settings = settings_of(kerberos::MECHANISM, properties);
    check_class(&settings, HANDLER_CLASS, &SUPPORTED_HANDLERS)?;
    Acceptor::new(&settings).map(Some)
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Server").field(&self.mechanisms()).finish()
    }
}

/// The server side of one SASL exchange. After success or failure it rejects further messages.
pub struct Exchange {
    server: Server,
    state: State,
}

enum State {
    Started(Mechanism),
    Challenged(Box<ScramServer>),
    AwaitingTicket,
    AcceptedTicket(KerberosServer),
    Finished,
}

impl Exchange {
    /// Processes the client's next message. May use milliseconds of CPU, and with GSSAPI accesses files.
    pub fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, Refusal> {
        let shared = &self.server.0;
        let login = match mem::replace(&mut self.state, State::Finished) {
            State::Started(Mechanism::Plain) => plain::authenticate(&shared.passwords, message)?,
            State::Started(Mechanism::Bearer) => {
                bearer::authenticate(message, |it| self.server.check_bearer(it, now_ms))?
            }
            State::Started(Mechanism::Scram(hash)) => {
                let (challenged, challenge) = ScramServer::new(&*shared.stored, hash, message, &new_nonce())?;
                self.state = State::Challenged(Box::new(challenged));
                return Ok(Step::Challenge(challenge));
            }
            State::Challenged(challenged) => return challenged.finish(&*shared.stored, message, now_ms),
            State::AwaitingTicket => {
                let (accepted, reply) = self.server.acceptor()?.accept(message, now_ms)?;
                self.state = State::AcceptedTicket(accepted);
                return match reply.is_empty() {
                    true => self.step(&[], now_ms),
                    false => Ok(Step::Challenge(reply)),
                };
            }
            State::AcceptedTicket(mut accepted) => {
                let step = accepted.step(message)?;
                if matches!(step, Step::Challenge(_)) {
                    self.state = State::AcceptedTicket(accepted);
                }
                return Ok(step);
            }
            State::Finished => {
                let text = "Authentication failed: the SASL exchange is already complete";
                return Err(Refusal::new(
                    text,
                    "received a message after the SASL exchange was complete",
                ));
            }
        };
        let reply = Vec::new();
        Ok(Step::Done { reply, login })
    }
}

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exchange").finish_non_exhaustive()
    }
}
