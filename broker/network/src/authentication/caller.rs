//! Authenticates clients of the other protocols, which send a plain password, a token or a Kerberos ticket.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use security::Proof;
use security::sasl::{Login, Refusal, Server, kerberos};
use security::tls::ClientCertificate;

use super::{Authenticator, IncomingConnection, now_ms};
use crate::connection::ConnectionInfo;

pub enum Credential {
    /// A user's name and password.
    Password(String, String),
    /// A signed token.
    Bearer(String),
}

impl Credential {
    /// Parses an HTTP `Authorization` header.
    pub fn of_header(value: &[u8]) -> Option<Self> {
        let (scheme, rest) = str::from_utf8(value).ok()?.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Credential::Bearer(rest.trim().to_owned()));
        }
        let pair = scheme
            .eq_ignore_ascii_case("basic")
            .then(|| BASE64_STANDARD.decode(rest.trim()))?;
        let pair = String::from_utf8(pair.ok()?).ok()?;
        let (user, password) = pair.split_once(':')?;
        Some(Credential::Password(user.to_owned(), password.to_owned()))
    }
}

/// An authenticated client.
#[derive(Clone)]
pub struct Caller {
    info: Arc<ConnectionInfo>,
    /// `None` on a listener without TLS and SASL.
    credentials: Option<Arc<VerifiedCredentials>>,
}

struct VerifiedCredentials {
    authenticator: Arc<Authenticator>,
    certificate: Option<Arc<OnceLock<ClientCertificate>>>,
    login: Option<Login>,
    expires_at: Option<Instant>,
}

impl std::fmt::Debug for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Caller").field(&self.info).finish()
    }
}

impl Caller {
    /// The connection, with the caller's identity.
    pub fn info(&self) -> &ConnectionInfo {
        &self.info
    }

    /// Whether the caller authenticated with a credential or certificate.
    pub fn has_logged_in(&self) -> bool {
        !matches!(self.info.identity().proof, Proof::Nothing | Proof::Node)
    }

    /// Whether the session has not expired, and its password, token, ticket or certificate is still valid.
    pub fn holds(&self) -> bool {
        self.credentials.as_ref().is_none_or(|it| {
            let certificate = it.certificate.as_ref().and_then(|it| it.get());
            it.expires_at.is_none_or(|ends| Instant::now() < ends)
                && it.authenticator.revocation(certificate, it.login.as_ref()).is_none()
        })
    }
}

impl IncomingConnection {
    /// The caller's identity without a login, or `None` if the listener requires SASL.
    pub fn implicit_caller(&self) -> Option<Caller> {
        (!self.requires_login()).then(|| Caller {
            info: self.info().clone(),
            credentials: self.certificate.is_some().then(|| self.verified(None, None)),
        })
    }

    fn verified(&self, login: Option<Login>, expires_at: Option<Instant>) -> Arc<VerifiedCredentials> {
        Arc::new(VerifiedCredentials {
            authenticator: self.authenticator.clone(),
            certificate: self.certificate.clone(),
            login,
            expires_at,
        })
    }

    /// Authenticates with a credential; `None` if it is invalid. A listener without SASL ignores the credential.
    pub async fn log_in(&self, credential: Credential) -> Option<Caller> {
        match credential {
            Credential::Password(user, password) => {
                let check = move |sasl: &Server| sasl.check_password(&user, &password, now_ms());
                self.log_in_with(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"], check)
                    .await
            }
            Credential::Bearer(token) => {
                let check = move |sasl: &Server| sasl.check_bearer(&token, now_ms());
                self.log_in_with(&["OAUTHBEARER"], check).await
            }
        }
    }

    /// Authenticates with an HTTP `Authorization` header, which has a [`Credential`] or a Kerberos token.
    pub async fn log_in_with_header(&self, value: &[u8]) -> Option<Caller> {
        let Some(token) = value.strip_prefix(b"Negotiate ") else {
            return self.log_in(Credential::of_header(value)?).await;
        };
        let token = BASE64_STANDARD.decode(token).ok()?;
        let (has_tls, peer) = (self.authenticator.tls().is_some(), self.info().peer.ip());
        let check = move |sasl: &Server| require_private(sasl.check_ticket(&token, now_ms()), has_tls, peer);
        self.log_in_with(&[kerberos::MECHANISM], check).await
    }

    /// The session gets the shortest lifetime among those of `mechanisms` that are enabled.
    async fn log_in_with(
        &self,
        mechanisms: &'static [&'static str],
        check: impl FnOnce(&Server) -> Result<Login, Refusal> + Send + 'static,
    ) -> Option<Caller> {
        let Some(logins) = self.authenticator.sasl_state().map(|logins| logins.load_full()) else {
            return self.implicit_caller();
        };
        let (pre_auth, original) = (self.pre_auth(), self.info());
        let check = move || -> Result<_, Refusal> {
            let login = check(&logins.sasl)?;
            let enabled = logins.sasl.mechanisms().into_iter();
            let matching = enabled.filter(|mechanism| mechanisms.contains(mechanism));
            let lifetime = matching
                .filter_map(|mechanism| logins.session_lifetime(mechanism, &login))
                .min();
            Ok((lifetime, login))
        };
        match pre_auth.check_credentials(self, check).await {
            Ok((lifetime, login)) => {
                pre_auth.record_login();
                self.mark_authenticated();
                let info = ConnectionInfo::new(original.id, original.peer, original.local, original.listener.clone());
                let expires_at = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
                Some(Caller {
                    info: Arc::new(info.of(login.identity.clone())),
                    credentials: Some(self.verified(Some(login), expires_at)),
                })
            }
            Err(refusal) => {
                pre_auth.login_failed(original, &refusal).await;
                None
            }
        }
    }
}

/// Refuses a Kerberos token that others could have read. It is `verified` even so: that puts it into the replay cache,
/// so that they cannot use it on a listener with TLS.
fn require_private<T>(verified: Result<T, Refusal>, has_tls: bool, peer: IpAddr) -> Result<T, Refusal> {
    match has_tls || peer.to_canonical().is_loopback() {
        true => verified,
        false => Err(Refusal {
            client_message: String::new(),
            reason: "a Kerberos token over HTTP could be replayed without TLS: use a SASL_SSL listener".to_owned(),
            user: None,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kerberos_over_http_needs_tls_beyond_loopback() {
        let check = |has_tls, peer: &str| require_private(Ok(()), has_tls, peer.parse().unwrap());
        for peer in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(check(false, peer), Ok(()), "{peer}");
        }
        for peer in ["192.0.2.1", "2001:db8::1", "::ffff:192.0.2.1"] {
            assert_eq!(check(true, peer), Ok(()), "{peer}");
            assert!(check(false, peer).unwrap_err().reason.contains("SASL_SSL"), "{peer}");
        }
    }
}
