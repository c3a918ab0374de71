//! A listener's side of SASL.

use std::sync::Arc;
use std::{fmt, future, mem};

use super::bearer::{self, Validator};
use super::jaas::Jaas;
use super::mechanism::check_class;
use super::passwords::Passwords;
use super::scram::{Challenged, new_nonce};
use super::{Credentials, Hash, Login, Mechanism, Refusal, SaslError, Step, plain, same_secret};
use crate::Properties;

const HANDLER: &str = "sasl.server.callback.handler.class";
const SERVED_HANDLERS: [&str; 3] = [
    "PlainServerCallbackHandler",
    "ScramServerCallbackHandler",
    "OAuthBearerValidatorCallbackHandler",
];

/// The mechanisms of one listener, and whom they let in. Clones share all of it.
#[derive(Clone)]
pub struct Server(Arc<Shared>);

struct Shared {
    mechanisms: Vec<Mechanism>,
    stored: Arc<dyn Credentials>,
    passwords: Passwords,
    bearer: Option<Validator>,
}

impl Server {
    /// Of a listener's settings. With OAUTHBEARER it gets the provider's keys, and blocks until it has them or gives up.
    pub fn new(properties: &Properties, stored: Arc<dyn Credentials>) -> Result<Self, SaslError> {
        let mechanisms = Mechanism::enabled(properties)?;
        let (mut users, mut bearer) = (Jaas::default(), None);
        for mechanism in &mechanisms {
            let settings = mechanism.settings(properties);
            check_class(&settings, HANDLER, &SERVED_HANDLERS)?;
            let jaas = Jaas::of(&settings)?;
            match mechanism {
                Mechanism::Plain => users = jaas,
                Mechanism::Bearer => bearer = Some(Validator::new(&settings, &jaas)?),
                Mechanism::Scram(_) => {}
            }
        }
        let has = |mechanism| mechanisms.contains(&mechanism);
        // A credential of a mechanism that is switched off may be one that nobody has thought of changing.
        let has_scram = Hash::ALL.into_iter().any(|hash| has(Mechanism::Scram(hash)));
        let counts = |hash: &Hash| has(Mechanism::Scram(*hash)) || (has(Mechanism::Plain) && !has_scram);
        let hashes = Hash::ALL.into_iter().filter(counts).collect();
        Ok(Server(Arc::new(Shared {
            passwords: Passwords::new(&users, stored.clone(), hashes),
            mechanisms,
            stored,
            bearer,
        })))
    }

    /// Checks a listener's mechanisms, JAAS options and key endpoint, without a request to the identity provider.
    pub fn check(properties: &Properties) -> Result<(), SaslError> {
        for mechanism in Mechanism::enabled(properties)? {
            let settings = mechanism.settings(properties);
            check_class(&settings, HANDLER, &SERVED_HANDLERS)?;
            let jaas = Jaas::of(&settings)?;
            if mechanism == Mechanism::Bearer {
                Validator::endpoint(&settings, &jaas)?;
            }
        }
        Ok(())
    }

    /// The names of the mechanisms, for SaslHandshake.
    pub fn mechanisms(&self) -> Vec<&'static str> {
        self.0.mechanisms.iter().map(|it| it.name()).collect()
    }

    /// Whether there is anybody who could log in now.
    pub fn admits_anybody(&self) -> bool {
        self.0.bearer.is_some() || self.0.passwords.knows_anybody()
    }

    /// Begins a login; `None` where the listener does not have that mechanism.
    pub fn begin(&self, mechanism: &str) -> Option<Exchange> {
        let mechanism = *self.0.mechanisms.iter().find(|it| it.name() == mechanism)?;
        Some(Exchange {
            server: self.clone(),
            state: State::Begun(mechanism),
        })
    }

    /// For protocols that send a password as it is. It is that of a user who could log in with PLAIN or SCRAM here, or a delegation
    /// token's secret. Computes for milliseconds, but for a success that is repeated.
    pub fn check_password(&self, user: &str, password: &str, now_ms: i64) -> Result<Login, Refusal> {
        if self.0.mechanisms == [Mechanism::Bearer] {
            let told = "Authentication failed: this listener accepts only bearer tokens, not passwords";
            return Err(Refusal::new(told, "a password was given, but only OAUTHBEARER is enabled").of(user));
        }
        if self.0.mechanisms.iter().any(|it| matches!(it, Mechanism::Scram(_)))
            && let Some(token) = self.0.stored.delegation_token(user)
            && same_secret(token.password().as_bytes(), password.as_bytes())
        {
            let told = "Authentication failed: Invalid username or password";
            return token
                .login(now_ms)
                .map_err(|reason| Refusal::new(told, reason).of(user));
        }
        self.0.passwords.check(user, password)
    }

    /// For protocols that send a bearer token as it is.
    pub fn check_bearer(&self, token: &str, now_ms: i64) -> Result<Login, Refusal> {
        match &self.0.bearer {
            Some(validator) => validator.check(token, now_ms),
            None => Err(Refusal::new(
                "Authentication failed: this listener does not accept bearer tokens",
                "a bearer token was given, but OAUTHBEARER is not enabled",
            )),
        }
    }

    /// Keeps the identity provider's keys up to date. Never ends.
    pub async fn keep_fresh(&self) {
        match &self.0.bearer {
            Some(validator) => validator.keys.keep_fresh().await,
            None => future::pending().await,
        }
    }

    #[cfg(test)]
    pub(super) fn passwords(&self) -> &Passwords {
        &self.0.passwords
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Server").field(&self.mechanisms()).finish()
    }
}

/// One client's attempt to log in. After its end, good or bad, it refuses everything.
pub struct Exchange {
    server: Server,
    state: State,
}

enum State {
    Begun(Mechanism),
    Challenged(Box<Challenged>),
    Over,
}

impl Exchange {
    /// Takes the client's next message. May compute for milliseconds.
    pub fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, Refusal> {
        let shared = &self.server.0;
        let login = match mem::replace(&mut self.state, State::Over) {
            State::Begun(Mechanism::Plain) => plain::check(&shared.passwords, message)?,
            State::Begun(Mechanism::Bearer) => bearer::check(message, |it| self.server.check_bearer(it, now_ms))?,
            State::Begun(Mechanism::Scram(hash)) => {
                let (challenged, challenge) = Challenged::new(&*shared.stored, hash, message, &new_nonce())?;
                self.state = State::Challenged(Box::new(challenged));
                return Ok(Step::Challenge(challenge));
            }
            State::Challenged(challenged) => return challenged.finish(&*shared.stored, message, now_ms),
            State::Over => {
                let told = "Authentication failed: the SASL exchange is already complete";
                return Err(Refusal::new(
                    told,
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
