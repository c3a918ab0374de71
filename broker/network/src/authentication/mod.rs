//! Authentication on a listener: TLS and SASL.
//!
//! Invariant: until a client has shown who it is, it is a *stranger*. Strangers have a number, a time, memory and processors of their own
//! ([`PreAuthLimits`]), so that those who are let in do not feel them.
//!
//! An [`Authenticator`] is a listener's security, and a [`IncomingConnection`] one connection to it. Kafka's clients log in by a [`Session`]; those of the
//! other protocols become a [`Caller`]. [`reload`] keeps certificates and settings up to date.

mod caller;
mod fair_semaphore;
mod incoming;
mod pre_auth_limits;
pub mod reload;
mod session;
mod unauthenticated;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use security::sasl::{self, Credentials};
use security::{Properties, tls};
use weir_config::Listener;

pub use caller::{Caller, Credential};
pub use incoming::{ConnectionRejected, IncomingConnection};
pub use pre_auth_limits::{Port, PreAuthLimits};
pub use session::Session;

// Released names.
pub use self::{
    Authenticator as Entrance, AuthenticatorError as EntranceError, Caller as Visitor,
    ConnectionRejected as TurnedAway, IncomingConnection as Guest, PreAuthLimits as Hall, reload as renew,
};

/// How long a login holds at most.
const MAX_REAUTH: &str = "connections.max.reauth.ms";

/// Why a listener cannot be what its settings say.
#[derive(Debug, thiserror::Error)]
#[error("the listener {listener}: {problem}")]
pub struct AuthenticatorError {
    listener: String,
    problem: String,
}

impl AuthenticatorError {
    fn new(listener: &str, problem: impl ToString) -> Self {
        AuthenticatorError {
            listener: listener.to_owned(),
            problem: problem.to_string(),
        }
    }
}

/// The TLS and SASL requirements of a listener.
pub struct Authenticator {
    name: Arc<str>,
    /// `None` where that is nothing.
    checks: Option<Checks>,
}

struct Checks {
    hall: Arc<PreAuthLimits>,
    tls: Option<tls::Server>,
    logins: Option<ArcSwap<Logins>>,
    /// What requests had set before this start is not in force yet, and may ask more than the file does: nobody is let in.
    is_shut: AtomicBool,
}

/// How clients log in.
struct Logins {
    sasl: sasl::Server,
    properties: Properties,
}

impl Authenticator {
    /// One that asks nothing. Without a name it is for the other nodes, which have shown elsewhere that they are.
    pub fn open(name: &str) -> Arc<Self> {
        Arc::new(Authenticator {
            name: name.into(),
            checks: None,
        })
    }

    /// Reads a listener's certificates and keys, if it has TLS.
    pub fn tls_of(listener: &Listener) -> Result<Option<tls::Server>, AuthenticatorError> {
        let read =
            || tls::Server::new(&listener.security).map_err(|error| AuthenticatorError::new(&listener.name, error));
        listener.protocol.has_tls().then(read).transpose()
    }

    /// That of a listener, with what [`Authenticator::tls_of`] has read for it.
    pub fn new(
        listener: &Listener,
        tls: Option<tls::Server>,
        credentials: &Arc<dyn Credentials>,
        hall: &Arc<PreAuthLimits>,
    ) -> Result<Arc<Self>, AuthenticatorError> {
        assert_eq!(tls.is_some(), listener.protocol.has_tls(), "{}", listener.name);
        let logins = listener.protocol.has_sasl().then(|| Logins::new(listener, credentials));
        let logins = logins.transpose()?.map(ArcSwap::from_pointee);
        let hall = hall.clone();
        Ok(Arc::new(Authenticator {
            name: listener.name.as_str().into(),
            checks: (tls.is_some() || logins.is_some()).then_some(Checks {
                hall,
                tls,
                logins,
                is_shut: AtomicBool::new(false),
            }),
        }))
    }

    /// The listener's name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Whether it has SASL, and there is nobody who could log in.
    pub fn admits_nobody(&self) -> bool {
        self.logins().is_some_and(|logins| !logins.load().sasl.admits_anybody())
    }

    fn tls(&self) -> Option<&tls::Server> {
        self.checks.as_ref()?.tls.as_ref()
    }

    fn logins(&self) -> Option<&ArcSwap<Logins>> {
        self.checks.as_ref()?.logins.as_ref()
    }
}

impl Logins {
    fn new(listener: &Listener, credentials: &Arc<dyn Credentials>) -> Result<Self, AuthenticatorError> {
        let sasl = sasl::Server::new(&listener.security, credentials.clone());
        Ok(Logins {
            sasl: sasl.map_err(|error| AuthenticatorError::new(&listener.name, error))?,
            properties: listener.security.clone(),
        })
    }

    /// How long a login by a mechanism holds that was made now, if not for ever.
    fn lifetime(&self, mechanism: &str, login: &sasl::Login) -> Option<Duration> {
        let own = format!("{}.{MAX_REAUTH}", mechanism.to_ascii_lowercase());
        let most = self.properties.get(&own).or_else(|| self.properties.get(MAX_REAUTH));
        let most = most.and_then(|most| most.parse::<i64>().ok()).filter(|most| *most > 0);
        let left = login.expires_ms.map(|expires| expires.saturating_sub(now_ms()));
        // A client reads 0 as "for ever".
        let lifetime = most.into_iter().chain(left).min()?.max(1);
        Some(Duration::from_millis(lifetime.unsigned_abs()))
    }
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
