//! The provider's keys as they are now: got at the start, again at intervals, and when a token seems to be of a new one.
//!
//! No login waits for the provider. While that cannot be reached, the keys that it gave last stay in force.

use std::sync::Arc;
use std::time::Duration;
use std::{panic, thread};

use arc_swap::ArcSwap;
use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::keys::KeySet;
use crate::Properties;
use crate::sasl::SaslError;
use crate::sasl::endpoint::Endpoint;
use crate::sasl::mechanism::number;

const WHAT: &str = "the OAUTHBEARER signing keys";
/// After tokens have made us ask the provider, they cannot for so long, whatever strangers send.
const REST: Duration = Duration::from_secs(10);
/// A file is read so often.
const FILE_INTERVAL: Duration = Duration::from_secs(1);
const MIN_WAIT: Duration = Duration::from_millis(10);

pub(in crate::sasl) struct KeySource {
    endpoint: Endpoint,
    keys: ArcSwap<KeySet>,
    refresh_requested: Notify,
    interval: Duration,
    /// After a failure; it doubles up to `longest_backoff`.
    first_backoff: Duration,
    longest_backoff: Duration,
}

impl KeySource {
    /// Blocks until there are keys, or until it has tried for the longest backoff.
    pub(super) fn new(endpoint: Endpoint, settings: &Properties) -> Result<Self, SaslError> {
        let time = |name: &str, default: u64| {
            let millis = number(settings, &format!("sasl.oauthbearer.jwks.endpoint.{name}"), default)?;
            Ok::<_, SaslError>(Duration::from_millis(millis).max(MIN_WAIT))
        };
        let longest_interval = if endpoint.is_file() {
            FILE_INTERVAL
        } else {
            Duration::MAX
        };
        let interval = time("refresh.ms", 3_600_000)?.min(longest_interval);
        let first_backoff = time("retry.backoff.ms", 100)?;
        let longest_backoff = time("retry.backoff.max.ms", 10_000)?;
        let keys = wait_for_keys(&endpoint, first_backoff, longest_backoff)?;
        if keys.len() == 0 {
            let problem =
                "the key set has no supported signing key: RSA of 2048 bits or more, P-256, P-384, P-521 or Ed25519";
            return Err(endpoint.failed(WHAT, problem));
        }
        Ok(KeySource {
            endpoint,
            keys: ArcSwap::from_pointee(keys),
            refresh_requested: Notify::new(),
            interval,
            first_backoff,
            longest_backoff,
        })
    }

    pub(super) fn current(&self) -> Arc<KeySet> {
        self.keys.load_full()
    }

    /// The provider may have keys that we lack.
    pub(super) fn request_refresh(&self) {
        self.refresh_requested.notify_one();
    }

    pub(in crate::sasl) async fn keep_fresh(&self) {
        loop {
            let is_requested = timeout(self.interval, self.refresh_requested.notified()).await.is_ok();
            self.refresh().await;
            if is_requested {
                sleep(REST.min(self.interval)).await;
            }
        }
    }

    /// Asks until there is an answer. One without keys counts: they are revoked.
    async fn refresh(&self) {
        let (mut backoff, mut said) = (self.first_backoff, None);
        let keys = loop {
            match get(&self.endpoint).await {
                Ok(keys) => break keys,
                Err(error) if said.as_ref() == Some(&error) => {}
                Err(error) => {
                    tracing::warn!("{error}; keeping the previous keys");
                    said = Some(error);
                }
            }
            sleep(backoff).await;
            backoff = backoff.saturating_mul(2).min(self.longest_backoff);
        };
        if said.is_some() || keys != *self.current() {
            tracing::info!(keys = keys.len(), from = %self.endpoint, "reloaded {WHAT}");
            self.keys.store(Arc::new(keys));
        }
    }
}

async fn get(endpoint: &Endpoint) -> Result<KeySet, SaslError> {
    let json = endpoint.ask(WHAT, None).await?;
    KeySet::read(&json).map_err(|problem| endpoint.failed(WHAT, problem))
}

/// On a thread of its own, since the caller may be on a runtime or on none.
fn wait_for_keys(endpoint: &Endpoint, mut backoff: Duration, max_wait: Duration) -> Result<KeySet, SaslError> {
    let attempts = async {
        let began = Instant::now();
        loop {
            match get(endpoint).await {
                Err(_) if !endpoint.is_file() && began.elapsed() + backoff < max_wait => sleep(backoff).await,
                result => return result,
            }
            backoff = backoff.saturating_mul(2);
        }
    };
    let run = || {
        let runtime = Builder::new_current_thread().enable_all().build();
        runtime
            .map_err(|error| endpoint.failed(WHAT, error.to_string()))?
            .block_on(attempts)
    };
    thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|cause| panic::resume_unwind(cause))
}
