//! Limits on the connection creation rate and on connections per listener (KIP-402, KIP-612).
//!
//! Above the broker's or listener's rate, a connection is delayed by up to one window while later ones wait in the
//! kernel's backlog. Above its address's rate, it is closed after a delay that does not block other connections.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use security::quota::Rate;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use weir_config::quotas::QuotaConfig;
use weir_metrics::{Limit, LimitCounters};

use crate::quotas::Quotas;

/// Maximum rejected connections held open for their throttle time; further ones are closed immediately.
const MAX_THROTTLED_CONNECTIONS: usize = 256;

/// Counts new connections.
pub(super) struct ConnectionRate {
    /// The source of per-IP quotas.
    pub(super) quotas: OnceLock<Arc<Quotas>>,
    started: Instant,
    broker_rate: Mutex<Rate>,
    listeners: Mutex<HashMap<Arc<str>, ListenerState>>,
    held: Arc<Semaphore>,
}

#[derive(Default)]
struct ListenerState {
    open: usize,
    rate: Rate,
}

impl Default for ConnectionRate {
    fn default() -> Self {
        ConnectionRate {
            quotas: OnceLock::new(),
            started: Instant::now(),
            broker_rate: Mutex::default(),
            listeners: Mutex::default(),
            held: Arc::new(Semaphore::new(MAX_THROTTLED_CONNECTIONS)),
        }
    }
}

impl ConnectionRate {
    /// Returns `None` and closes the connection if its address exceeds its connection rate.
    pub(super) fn check_ip_rate(&self, stream: TcpStream, address: IpAddr) -> Option<TcpStream> {
        let Some(pause) = self.quotas.get().and_then(|it| it.refuses_connection(address)) else {
            return Some(stream);
        };
        if let Ok(permit) = self.held.clone().try_acquire_owned() {
            tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                drop((stream, permit));
            });
        }
        None
    }

    /// Counts a new connection and returns its delay, if any.
    pub(super) fn throttle_time(
        &self,
        listener: &Arc<str>,
        config: &QuotaConfig,
        limits: &LimitCounters,
    ) -> Option<Duration> {
        let (windows, now_ms) = (config.windows, self.started.elapsed().as_millis() as u64);
        let count = |rate: &mut Rate, limit: usize| {
            rate.add(1.0, windows, now_ms);
            rate.pause_ms(0.0, limit as f64, windows, now_ms).min(windows.millis)
        };
        let broker_ms = config
            .max_creation_rate
            .map(|limit| count(&mut self.broker_rate.lock(), limit));
        let per_listener = config.of(listener).max_creation_rate;
        let per_listener = per_listener.map(|limit| {
            count(
                &mut self.listeners.lock().entry(listener.clone()).or_default().rate,
                limit,
            )
        });
        let pause_ms = broker_ms.max(per_listener).filter(|pause_ms| *pause_ms > 0)?;
        limits.reached(Limit::MaxConnectionCreationRate);
        Some(Duration::from_millis(pause_ms))
    }

    /// Whether a listener can accept another connection. Limits below 1 count as 1.
    pub(super) fn has_capacity(&self, listener: &str, config: &QuotaConfig) -> bool {
        let open = self.listeners.lock().get(listener).map_or(0, |it| it.open);
        open < max_connections(listener, config)
    }

    /// Counts a connection as open, unless the listener is at its limit.
    pub(super) fn try_acquire(&self, listener: &Arc<str>, config: &QuotaConfig) -> bool {
        let mut listeners = self.listeners.lock();
        let open = &mut listeners.entry(listener.clone()).or_default().open;
        let has_capacity = *open < max_connections(listener, config);
        *open += usize::from(has_capacity);
        has_capacity
    }

    pub(super) fn open_by_listener(&self) -> BTreeMap<Arc<str>, usize> {
        let listeners = self.listeners.lock();
        let named = listeners.iter().filter(|(name, _)| !name.is_empty());
        named.map(|(name, state)| (name.clone(), state.open)).collect()
    }

    pub(super) fn release(&self, listener: &str) {
        if let Some(counted) = self.listeners.lock().get_mut(listener) {
            counted.open -= 1;
        }
    }
}

fn max_connections(listener: &str, config: &QuotaConfig) -> usize {
    config
        .of(listener)
        .max_connections
        .map_or(usize::MAX, |most| most.max(1))
}
