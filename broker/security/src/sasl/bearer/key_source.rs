//! Caches the provider's signing keys (JWKS). They are fetched at startup, periodically, and when a token may use a new
//! key.
//!
//! Logins never wait for the provider. While it is unreachable, the previous keys stay in effect.

use std::sync::Arc;
use std::time::Duration;
use std::{panic, thread};

use arc_swap::ArcSwap;
use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::keys::{Key, KeySet};
use crate::Properties;
use crate::sasl::SaslError;
use crate::sasl::endpoint::Endpoint;
use crate::sasl::mechanism::parse_number_setting;

const RESOURCE_DESCRIPTION: &str = "the OAUTHBEARER signing keys";
/// Rate-limits refreshes triggered by tokens, which unauthenticated clients can send.
const REFRESH_COOLDOWN: Duration = Duration::from_secs(10);
/// How often a key file is re-read.
const FILE_RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const MIN_WAIT: Duration = Duration::from_millis(10);

pub(in crate::sasl) struct KeySource {
    endpoint: Endpoint,
    keys: ArcSwap<KeySet>,
    refresh_requested: Notify,
    interval: Duration,
    /// The delay after the first failure. It doubles up to `max_backoff`.
    first_backoff: Duration,
    max_backoff: Duration,
}

impl KeySource {
    /// Blocks until the keys are loaded, retrying for up to the maximum backoff.
    pub(super) fn new(endpoint: Endpoint, settings: &Properties) -> Result<Self, SaslError> {
        let time = |name: &str, default: u64| {
            let millis = parse_number_setting(settings, &format!("sasl.oauthbearer.jwks.endpoint.{name}"), default)?;
            Ok::<_, SaslError>(Duration::from_millis(millis).max(MIN_WAIT))
        };
        let max_interval = if endpoint.is_file() {
            FILE_RELOAD_INTERVAL
        } else {
            Duration::MAX
        };
        let interval = time("refresh.ms", 3_600_000)?.min(max_interval);
        let first_backoff = time("retry.backoff.ms", 100)?;
        let max_backoff = time("retry.backoff.max.ms", 10_000)?;
        let keys = wait_for_keys(&endpoint, first_backoff, max_backoff)?;
        if keys.len() == 0 {
            let problem =
                "the key set has no supported signing key: RSA of 2048 bits or more, P-256, P-384, P-521 or Ed25519";
            return Err(endpoint.error(RESOURCE_DESCRIPTION, problem));
        }
        Ok(KeySource {
            endpoint,
            keys: ArcSwap::from_pointee(keys),
            refresh_requested: Notify::new(),
            interval,
            first_backoff,
            max_backoff,
        })
    }

    pub(super) fn current(&self) -> Arc<KeySet> {
        self.keys.load_full()
    }

    pub(in crate::sasl) fn contains(&self, key: &Arc<Key>) -> bool {
        self.keys.load().contains(key)
    }

    /// Triggers a background refresh, because the provider may have new keys.
    pub(super) fn request_refresh(&self) {
        self.refresh_requested.notify_one();
    }

    pub(in crate::sasl) async fn refresh_loop(&self) {
        loop {
            let is_requested = timeout(self.interval, self.refresh_requested.notified()).await.is_ok();
            self.refresh().await;
            if is_requested {
                sleep(REFRESH_COOLDOWN.min(self.interval)).await;
            }
        }
    }

    /// Retries until the provider responds. An empty key set is accepted, and revokes all keys.
    async fn refresh(&self) {
        let (mut backoff, mut last_error) = (self.first_backoff, None);
        let keys = loop {
            match fetch_keys(&self.endpoint).await {
                Ok(keys) => break keys,
                Err(error) if last_error.as_ref() == Some(&error) => {}
                Err(error) => {
                    tracing::warn!("{error}; keeping the previous keys");
                    last_error = Some(error);
                }
            }
            sleep(backoff).await;
            backoff = backoff.saturating_mul(2).min(self.max_backoff);
        };
        if last_error.is_some() || keys != *self.current() {
            tracing::info!(keys = keys.len(), from = %self.endpoint, "reloaded {RESOURCE_DESCRIPTION}");
            self.keys.store(Arc::new(keys));
        }
    }
}

async fn fetch_keys(endpoint: &Endpoint) -> Result<KeySet, SaslError> {
    let json = endpoint.fetch(RESOURCE_DESCRIPTION, None).await?;
    KeySet::read(&json).map_err(|problem| endpoint.error(RESOURCE_DESCRIPTION, problem))
}

/// Uses its own thread and runtime, because the caller may or may not be inside a runtime.
fn wait_for_keys(endpoint: &Endpoint, mut backoff: Duration, max_wait: Duration) -> Result<KeySet, SaslError> {
    let attempts = async {
        let began = Instant::now();
        loop {
            match fetch_keys(endpoint).await {
                Err(_) if !endpoint.is_file() && began.elapsed() + backoff < max_wait => sleep(backoff).await,
                result => return result,
            }
            backoff = backoff.saturating_mul(2);
        }
    };
    let run = || {
        let runtime = Builder::new_current_thread().enable_all().build();
        runtime
            .map_err(|error| endpoint.error(RESOURCE_DESCRIPTION, error.to_string()))?
            .block_on(attempts)
    };
    thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|cause| panic::resume_unwind(cause))
}
