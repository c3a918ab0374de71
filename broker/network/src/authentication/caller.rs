//! Authenticates clients of the other protocols, which send a plain password or token.

use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use security::Proof;
use security::sasl::Refusal;

use super::{IncomingConnection, now_ms};
use crate::connection::ConnectionInfo;

/// What somebody logs in with.
pub enum Credential {
    /// A user's name and password.
    Password(String, String),
    /// A signed token.
    Bearer(String),
}

impl Credential {
    /// What HTTP's header `Authorization` has.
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
#[derive(Debug, Clone)]
pub struct Caller {
    info: Arc<ConnectionInfo>,
    ends: Option<Instant>,
}

impl Caller {
    /// The connection, with the identity that it has now.
    pub fn info(&self) -> &ConnectionInfo {
        &self.info
    }

    /// Whether it has shown who it is.
    pub fn has_logged_in(&self) -> bool {
        !matches!(self.info.identity().proof, Proof::Nothing | Proof::Node)
    }

    /// Whether the login has not run out.
    pub fn holds(&self) -> bool {
        self.ends.is_none_or(|ends| Instant::now() < ends)
    }
}

impl IncomingConnection {
    /// Who it is without a login; `None` where the listener asks for one.
    pub fn as_it_comes(&self) -> Option<Caller> {
        (!self.asks_for_login()).then(|| Caller {
            info: self.info().clone(),
            ends: None,
        })
    }

    /// Who it is by a credential, if that is right. A listener without SASL does not look at it.
    pub async fn log_in(&self, credential: Credential) -> Option<Caller> {
        let Some(logins) = self.entrance.logins().map(|logins| logins.load_full()) else {
            return self.as_it_comes();
        };
        let (hall, came) = (self.hall(), self.info());
        let check = move || -> Result<_, Refusal> {
            let login = match &credential {
                Credential::Password(user, password) => logins.sasl.check_password(user, password, now_ms())?,
                Credential::Bearer(token) => logins.sasl.check_bearer(token, now_ms())?,
            };
            // It holds no longer than by any mechanism that would take it.
            let is_bearer = matches!(credential, Credential::Bearer(_));
            let mechanisms = logins.sasl.mechanisms().into_iter();
            let taking = mechanisms.filter(|mechanism| (*mechanism == "OAUTHBEARER") == is_bearer);
            let lifetime = taking.filter_map(|mechanism| logins.lifetime(mechanism, &login)).min();
            Ok((lifetime, login.identity))
        };
        match hall.check(self, check).await {
            Ok((lifetime, identity)) => {
                hall.logged_in();
                self.become_known();
                let info = ConnectionInfo::new(came.id, came.peer, came.local, came.listener.clone());
                Some(Caller {
                    info: Arc::new(info.of(identity)),
                    ends: lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime)),
                })
            }
            Err(refusal) => {
                hall.refused(came, &refusal).await;
                None
            }
        }
    }
}
