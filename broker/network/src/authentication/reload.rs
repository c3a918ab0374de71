//! Reloads the listeners' certificate files, dynamic settings and identity provider keys.
//!
//! Invariant: settings that cannot be applied change nothing and are logged once; at startup they keep the listener
//! disabled. Open connections continue unless the new settings reject their credentials.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use security::sasl::Credentials;
use security::{Properties, tls};
use tokio::task::JoinHandle;
use weir_config::{BrokerConfig, Listener};
use weir_metrics::{Collector, Kind, TextWriter};

use super::{Authenticator, AuthenticatorError, SaslState};
use crate::peers::PEER_LISTENER;

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The authenticators of all listeners.
pub struct Authenticators {
    all: Vec<Arc<Authenticator>>,
    /// TLS for peer connections. The cluster code reloads it.
    peer_tls: Option<Arc<tls::Server>>,
    credentials: Arc<dyn Credentials>,
}

/// A listener's state between reloads.
struct ReloadState {
    authenticator: Arc<Authenticator>,
    /// The settings in effect.
    properties: Properties,
    /// The previous reload's error, kept so that it is logged only once.
    last_error: Option<String>,
    /// The task that refreshes the token signing keys.
    key_refresh: Option<JoinHandle<()>>,
    /// The stored dynamic settings have not been applied since startup.
    is_initial: bool,
}

impl Authenticators {
    /// `all` must be in the order of the configured listeners.
    pub fn new(
        all: Vec<Arc<Authenticator>>,
        peer_tls: Option<Arc<tls::Server>>,
        credentials: Arc<dyn Credentials>,
    ) -> Arc<Self> {
        Arc::new(Authenticators {
            all,
            peer_tls,
            credentials,
        })
    }

    /// Returns the authenticator of the named listener.
    pub fn of(&self, name: &str) -> Option<&Arc<Authenticator>> {
        self.all.iter().find(|authenticator| &*authenticator.name == name)
    }

    /// Validates a change of the listeners' settings without applying it. Reads files.
    pub fn check(&self, current: &BrokerConfig, proposed: &BrokerConfig) -> Result<(), AuthenticatorError> {
        let changed = proposed.listeners.all();
        for listener in changed.filter(|listener| current.listeners.all().all(|it| it != *listener)) {
            let Some(authenticator) = self.of(&listener.name) else {
                continue;
            };
            if let Some(Err(error)) = authenticator.tls().map(|tls| tls.check(&listener.security)) {
                return Err(AuthenticatorError::new(&listener.name, error));
            }
            if authenticator.sasl_state().is_some() {
                SaslState::new(listener, &self.credentials)?;
            }
        }
        let [current, proposed] = [current, proposed].map(|config| config.cluster.as_ref()?.tls.as_ref());
        if let Some((tls, proposed)) = self.peer_tls.as_ref().zip(proposed.filter(|_| proposed != current)) {
            tls.check(&proposed.properties)
                .map_err(|error| AuthenticatorError::new(&proposed.listener, error))?;
        }
        Ok(())
    }

    /// Applies `config` over `initial`, the startup settings, and spawns tasks that keep reloading it.
    pub async fn follow(self: &Arc<Self>, initial: &BrokerConfig, config: Arc<ArcSwap<BrokerConfig>>) {
        let pairs = self.all.iter().zip(initial.listeners.all());
        for (authenticator, listener) in pairs.filter(|(authenticator, _)| authenticator.security.is_some()) {
            let mut state = ReloadState {
                authenticator: authenticator.clone(),
                properties: listener.security.clone(),
                last_error: None,
                key_refresh: None,
                is_initial: true,
            };
            state.restart_key_refresh();
            let (credentials, config) = (self.credentials.clone(), config.clone());
            let reload = move |state: ReloadState| {
                let (credentials, config) = (credentials.clone(), config.load_full());
                tokio::task::spawn_blocking(move || state.reload(&config, &credentials))
            };
            let mut state = reload(state).await;
            tokio::spawn(async move {
                while let Ok(before) = state {
                    tokio::time::sleep(RELOAD_INTERVAL).await;
                    state = reload(before).await;
                }
            });
        }
    }
}

impl ReloadState {
    fn reload(mut self, config: &BrokerConfig, credentials: &Arc<dyn Credentials>) -> Self {
        let name = self.authenticator.name.clone();
        let mut listeners = config.listeners.all();
        let changed = listeners.find(|listener| listener.name == *name && listener.security != self.properties);
        let problem = changed.and_then(|listener| self.reconfigure(listener, credentials).err());
        self.is_initial &= problem.is_some();
        let security = self.authenticator.security.as_ref();
        security.inspect(|security| security.is_disabled.store(self.is_initial, Relaxed));
        let read_error = match self.authenticator.tls().map(|tls| tls.reload()) {
            Some(Ok(true)) => {
                tracing::info!(listener = &*name, "reloaded certificates and keys");
                None
            }
            Some(Err(error)) => Some(AuthenticatorError::new(&name, error)),
            _ => None,
        };
        let problem = problem.or(read_error).map(|problem| problem.to_string());
        if let Some(problem) = problem.as_ref().filter(|_| problem != self.last_error) {
            match self.is_initial {
                true => tracing::error!(
                    "{problem}; the listener rejects all connections until this is fixed or reverted with `weir config set --unset`"
                ),
                false => tracing::error!("{problem}; the previous configuration stays in effect"),
            }
        }
        self.last_error = problem;
        self
    }

    fn reconfigure(
        &mut self,
        listener: &Listener,
        credentials: &Arc<dyn Credentials>,
    ) -> Result<(), AuthenticatorError> {
        let sasl_settings = |properties: &Properties| -> Properties {
            properties
                .iter()
                .filter(|(name, _)| !name.starts_with("ssl."))
                .collect()
        };
        let differ = self.authenticator.sasl_state().is_some()
            && sasl_settings(&self.properties) != sasl_settings(&listener.security);
        let logins = differ.then(|| SaslState::new(listener, credentials)).transpose()?;
        if let Some(Err(error)) = self.authenticator.tls().map(|tls| tls.reconfigure(&listener.security)) {
            return Err(AuthenticatorError::new(&listener.name, error));
        }
        if let Some((current, logins)) = self.authenticator.sasl_state().zip(logins) {
            current.store(Arc::new(logins));
            self.restart_key_refresh();
        }
        self.properties = listener.security.clone();
        tracing::info!(listener = listener.name, "applied the listener's new settings");
        Ok(())
    }

    fn restart_key_refresh(&mut self) {
        let logins = self.authenticator.sasl_state().map(|logins| logins.load_full());
        let key_refresh = logins.map(|logins| tokio::spawn(async move { logins.sasl.keep_fresh().await }));
        if let Some(before) = std::mem::replace(&mut self.key_refresh, key_refresh) {
            before.abort();
        }
    }
}

impl Collector for Authenticators {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Expiry time of a listener's certificate in seconds since the Unix epoch.";
        out.family("weir_tls_certificate_expiry_timestamp_seconds", Kind::Gauge, help);
        for authenticator in &self.all {
            if let Some(tls) = authenticator.tls() {
                out.sample(&[("listener", &authenticator.name)], tls.expires_at() / 1000);
            }
        }
        if let Some(tls) = &self.peer_tls {
            out.sample(&[("listener", PEER_LISTENER)], tls.expires_at() / 1000);
        }
    }
}

impl std::fmt::Debug for Authenticators {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.all.iter().map(|it| &it.name)).finish()
    }
}
