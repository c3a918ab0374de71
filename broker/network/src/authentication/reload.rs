//! Reloads the listeners' certificate files, dynamic settings and identity provider keys.
//!
//! Invariant: what cannot be put in force changes nothing, and is said once; at a start it keeps its listener shut. Open connections keep what they began with.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use security::sasl::Credentials;
use security::{Properties, tls};
use tokio::task::JoinHandle;
use weir_config::{BrokerConfig, Listener};
use weir_metrics::{Collector, Kind, TextWriter};

use super::{Authenticator, AuthenticatorError, Logins};
use crate::peers::PEER_LISTENER;

// Released names.
pub use self::Authenticators as Entrances;

const LOG_TARGET: &str = "broker::entrance::renew";

/// So often files and settings are looked at.
const INTERVAL: Duration = Duration::from_secs(1);

/// The authenticators of all listeners.
pub struct Authenticators {
    all: Vec<Arc<Authenticator>>,
    /// The TLS between nodes, which the cluster keeps up to date.
    of_nodes: Option<Arc<tls::Server>>,
    credentials: Arc<dyn Credentials>,
}

/// What is remembered about a listener between two checks.
struct ReloadState {
    entrance: Arc<Authenticator>,
    /// What is in force.
    properties: Properties,
    /// What was wrong the last time.
    problem: Option<String>,
    /// Fetches the keys of tokens.
    fetching: Option<JoinHandle<()>>,
    /// It has the settings of the start still, without those that are stored.
    is_first: bool,
}

impl Authenticators {
    /// These, in the order of the listeners.
    pub fn new(
        all: Vec<Arc<Authenticator>>,
        of_nodes: Option<Arc<tls::Server>>,
        credentials: Arc<dyn Credentials>,
    ) -> Arc<Self> {
        Arc::new(Authenticators {
            all,
            of_nodes,
            credentials,
        })
    }

    /// That of a listener.
    pub fn of(&self, name: &str) -> Option<&Arc<Authenticator>> {
        self.all.iter().find(|entrance| &*entrance.name == name)
    }

    /// Whether the listeners could be what `wanted` says in the place of `now`. It reads files.
    pub fn check(&self, now: &BrokerConfig, wanted: &BrokerConfig) -> Result<(), AuthenticatorError> {
        let changed = wanted.listeners.all();
        for listener in changed.filter(|listener| now.listeners.all().all(|it| it != *listener)) {
            let Some(entrance) = self.of(&listener.name) else {
                continue;
            };
            if let Some(Err(error)) = entrance.tls().map(|tls| tls.check(&listener.security)) {
                return Err(AuthenticatorError::new(&listener.name, error));
            }
            if entrance.logins().is_some() {
                Logins::new(listener, &self.credentials)?;
            }
        }
        let [now, wanted] = [now, wanted].map(|config| config.cluster.as_ref()?.tls.as_ref());
        if let Some((tls, wanted)) = self.of_nodes.as_ref().zip(wanted.filter(|_| wanted != now)) {
            tls.check(&wanted.properties)
                .map_err(|error| AuthenticatorError::new(&wanted.listener, error))?;
        }
        Ok(())
    }

    /// Puts in force what `config` says beyond `first`, of which the entrances were made, and goes on doing so in a task.
    pub async fn follow(self: &Arc<Self>, first: &BrokerConfig, config: Arc<ArcSwap<BrokerConfig>>) {
        let pairs = self.all.iter().zip(first.listeners.all());
        for (entrance, listener) in pairs.filter(|(entrance, _)| entrance.checks.is_some()) {
            let mut kept = ReloadState {
                entrance: entrance.clone(),
                properties: listener.security.clone(),
                problem: None,
                fetching: None,
                is_first: true,
            };
            kept.fetch_keys();
            let (credentials, config) = (self.credentials.clone(), config.clone());
            let look = move |kept: ReloadState| {
                let (credentials, config) = (credentials.clone(), config.load_full());
                tokio::task::spawn_blocking(move || kept.look(&config, &credentials))
            };
            let mut kept = look(kept).await;
            tokio::spawn(async move {
                while let Ok(before) = kept {
                    tokio::time::sleep(INTERVAL).await;
                    kept = look(before).await;
                }
            });
        }
    }
}

impl ReloadState {
    fn look(mut self, config: &BrokerConfig, credentials: &Arc<dyn Credentials>) -> Self {
        let name = self.entrance.name.clone();
        let mut listeners = config.listeners.all();
        let changed = listeners.find(|listener| listener.name == *name && listener.security != self.properties);
        let problem = changed.and_then(|listener| self.change(listener, credentials).err());
        self.is_first &= problem.is_some();
        let checks = self.entrance.checks.as_ref();
        checks.inspect(|checks| checks.is_shut.store(self.is_first, Relaxed));
        let unread = match self.entrance.tls().map(|tls| tls.reload()) {
            Some(Ok(true)) => {
                tracing::info!(target: LOG_TARGET, listener = &*name, "reloaded certificates and keys");
                None
            }
            Some(Err(error)) => Some(AuthenticatorError::new(&name, error)),
            _ => None,
        };
        let problem = problem.or(unread).map(|problem| problem.to_string());
        if let Some(problem) = problem.as_ref().filter(|_| problem != self.problem) {
            match self.is_first {
                true => tracing::error!(
                    target: LOG_TARGET,
                    "{problem}; the listener rejects all connections until this is fixed or reverted with `weir config set --unset`"
                ),
                false => tracing::error!(target: LOG_TARGET, "{problem}; the previous configuration stays in effect"),
            }
        }
        self.problem = problem;
        self
    }

    fn change(&mut self, listener: &Listener, credentials: &Arc<dyn Credentials>) -> Result<(), AuthenticatorError> {
        let of_logins = |properties: &Properties| -> Properties {
            properties
                .iter()
                .filter(|(name, _)| !name.starts_with("ssl."))
                .collect()
        };
        let differ = self.entrance.logins().is_some() && of_logins(&self.properties) != of_logins(&listener.security);
        let logins = differ.then(|| Logins::new(listener, credentials)).transpose()?;
        if let Some(Err(error)) = self.entrance.tls().map(|tls| tls.reconfigure(&listener.security)) {
            return Err(AuthenticatorError::new(&listener.name, error));
        }
        if let Some((in_force, logins)) = self.entrance.logins().zip(logins) {
            in_force.store(Arc::new(logins));
            self.fetch_keys();
        }
        self.properties = listener.security.clone();
        tracing::info!(target: LOG_TARGET, listener = listener.name, "applied the listener's new settings");
        Ok(())
    }

    fn fetch_keys(&mut self) {
        let logins = self.entrance.logins().map(|logins| logins.load_full());
        let fetching = logins.map(|logins| tokio::spawn(async move { logins.sasl.keep_fresh().await }));
        if let Some(before) = std::mem::replace(&mut self.fetching, fetching) {
            before.abort();
        }
    }
}

impl Collector for Authenticators {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Expiry time of a listener's certificate in seconds since the Unix epoch.";
        out.family("weir_tls_certificate_expiry_timestamp_seconds", Kind::Gauge, help);
        for entrance in &self.all {
            if let Some(tls) = entrance.tls() {
                out.sample(&[("listener", &entrance.name)], tls.expires_at() / 1000);
            }
        }
        if let Some(tls) = &self.of_nodes {
            out.sample(&[("listener", PEER_LISTENER)], tls.expires_at() / 1000);
        }
    }
}

impl std::fmt::Debug for Authenticators {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.all.iter().map(|it| &it.name)).finish()
    }
}
