//! Authentication on a listener: TLS and SASL.
//!
//! Invariant: unauthenticated connections have separate limits on count, time, memory and CPU ([`PreAuthLimits`]), so
//! they cannot slow down authenticated clients.
//!
//! Invariant: each request, and each chunk of a stream, checks that its password, token, ticket or certificate is still valid.
//!
//! An [`Authenticator`] holds a listener's security settings, and an [`IncomingConnection`] is one connection to it.
//! Kafka clients authenticate through a [`Session`], other clients as a [`Caller`]. [`reload`] keeps certificates and
//! settings up to date.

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

/// The setting that limits the lifetime of a SASL session.
const MAX_REAUTH_PROPERTY: &str = "connections.max.reauth.ms";

/// A listener's security settings cannot be applied.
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
    /// `None` if the listener has neither TLS nor SASL.
    security: Option<ListenerSecurity>,
}

struct ListenerSecurity {
    pre_auth: Arc<PreAuthLimits>,
    tls: Option<tls::Server>,
    sasl_state: Option<ArcSwap<SaslState>>,
    /// Rejects all connections until the stored dynamic settings, which may be stricter, can be applied.
    is_disabled: AtomicBool,
}

/// A listener's SASL server and the settings it was built from.
struct SaslState {
    sasl: sasl::Server,
    properties: Properties,
}

impl Authenticator {
    /// An authenticator without TLS or SASL. An empty name is for peer connections, which are authenticated elsewhere.
    pub fn open(name: &str) -> Arc<Self> {
        Arc::new(Authenticator {
            name: name.into(),
            security: None,
        })
    }

    /// Reads a listener's certificates and keys, if it has TLS.
    pub fn tls_of(listener: &Listener) -> Result<Option<tls::Server>, AuthenticatorError> {
        let read =
            || tls::Server::new(&listener.security).map_err(|error| AuthenticatorError::new(&listener.name, error));
        listener.protocol.has_tls().then(read).transpose()
    }

    /// Creates a listener's authenticator. `tls` comes from [`Authenticator::tls_of`].
    pub fn new(
        listener: &Listener,
        tls: Option<tls::Server>,
        credentials: &Arc<dyn Credentials>,
        pre_auth: &Arc<PreAuthLimits>,
    ) -> Result<Arc<Self>, AuthenticatorError> {
        assert_eq!(tls.is_some(), listener.protocol.has_tls(), "{}", listener.name);
        let sasl_state = listener
            .protocol
            .has_sasl()
            .then(|| SaslState::new(listener, credentials));
        let sasl_state = sasl_state.transpose()?.map(ArcSwap::from_pointee);
        let pre_auth = pre_auth.clone();
        Ok(Arc::new(Authenticator {
            name: listener.name.as_str().into(),
            security: (tls.is_some() || sasl_state.is_some()).then_some(ListenerSecurity {
                pre_auth,
                tls,
                sasl_state,
                is_disabled: AtomicBool::new(false),
            }),
        }))
    }

    /// The listener's name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Whether the listener requires SASL but has no credentials that a client could log in with.
    pub fn lacks_credentials(&self) -> bool {
        self.sasl_state()
            .is_some_and(|logins| !logins.load().sasl.can_authenticate())
    }

    fn tls(&self) -> Option<&tls::Server> {
        self.security.as_ref()?.tls.as_ref()
    }

    fn sasl_state(&self) -> Option<&ArcSwap<SaslState>> {
        self.security.as_ref()?.sasl_state.as_ref()
    }

    /// Why a connection's certificate or login no longer holds, or `None` if both do.
    fn revocation(
        &self,
        certificate: Option<&tls::ClientCertificate>,
        login: Option<&sasl::Login>,
    ) -> Option<&'static str> {
        if certificate.is_some_and(|it| self.tls().is_some_and(|tls| !tls.still_trusts(it))) {
            return Some("its certificate has expired or is no longer trusted");
        }
        let login = login?;
        self.sasl_state()?.load().sasl.revocation(login, now_ms)
    }
}

impl SaslState {
    fn new(listener: &Listener, credentials: &Arc<dyn Credentials>) -> Result<Self, AuthenticatorError> {
        let sasl = sasl::Server::new(&listener.security, credentials.clone());
        Ok(SaslState {
            sasl: sasl.map_err(|error| AuthenticatorError::new(&listener.name, error))?,
            properties: listener.security.clone(),
        })
    }

    /// The lifetime of a session that starts now, or `None` if it never expires.
    fn session_lifetime(&self, mechanism: &str, login: &sasl::Login) -> Option<Duration> {
        let mechanism_key = format!("{}.{MAX_REAUTH_PROPERTY}", mechanism.to_ascii_lowercase());
        let max_ms = self
            .properties
            .get(&mechanism_key)
            .or_else(|| self.properties.get(MAX_REAUTH_PROPERTY));
        let max_ms = max_ms
            .and_then(|max_ms| max_ms.parse::<i64>().ok())
            .filter(|max_ms| *max_ms > 0);
        let remaining = login.expires_ms.map(|expires| expires.saturating_sub(now_ms()));
        // Clients interpret 0 as no expiry.
        let lifetime = max_ms.into_iter().chain(remaining).min()?.max(1);
        Some(Duration::from_millis(lifetime.unsigned_abs()))
    }
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
