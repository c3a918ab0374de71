//! Limits on the connection creation rate and on connections per listener (KIP-402, KIP-612).
//!
//! Above the rate of the broker or a listener a connection waits, one window at most, and those behind it in the kernel's backlog. Above
//! the rate of its address it is closed after such a pause, which holds nobody else up.

use std::collections::HashMap;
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

/// So many refused connections are kept open for their pause; further ones are closed at once.
const MAX_HELD: usize = 256;

/// Counts new connections.
pub(super) struct ConnectionRate {
    /// Where addresses' quotas are.
    pub(super) quotas: OnceLock<Arc<Quotas>>,
    begun: Instant,
    of_broker: Mutex<Rate>,
    listeners: Mutex<HashMap<Arc<str>, OfListener>>,
    held: Arc<Semaphore>,
}

#[derive(Default)]
struct OfListener {
    open: usize,
    rate: Rate,
}

impl Default for ConnectionRate {
    fn default() -> Self {
        ConnectionRate {
            quotas: OnceLock::new(),
            begun: Instant::now(),
            of_broker: Mutex::default(),
            listeners: Mutex::default(),
            held: Arc::new(Semaphore::new(MAX_HELD)),
        }
    }
}

impl ConnectionRate {
    /// The connection, unless its address makes too many.
    pub(super) fn unless_too_many(&self, stream: TcpStream, address: IpAddr) -> Option<TcpStream> {
        let Some(pause) = self.quotas.get().and_then(|it| it.refuses_connection(address)) else {
            return Some(stream);
        };
        if let Ok(place) = self.held.clone().try_acquire_owned() {
            tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                drop((stream, place));
            });
        }
        None
    }

    /// Counts a new connection; how long it has to wait, if at all.
    pub(super) fn pause(&self, listener: &Arc<str>, config: &QuotaConfig, limits: &LimitCounters) -> Option<Duration> {
        let (windows, now_ms) = (config.windows, self.begun.elapsed().as_millis() as u64);
        let count = |rate: &mut Rate, limit: usize| {
            rate.add(1.0, windows, now_ms);
            rate.pause_ms(0.0, limit as f64, windows, now_ms).min(windows.millis)
        };
        let of_broker = config
            .max_creation_rate
            .map(|limit| count(&mut self.of_broker.lock(), limit));
        let own = config.of(listener).max_creation_rate;
        let own = own.map(|limit| {
            count(
                &mut self.listeners.lock().entry(listener.clone()).or_default().rate,
                limit,
            )
        });
        let pause_ms = of_broker.max(own).filter(|pause_ms| *pause_ms > 0)?;
        limits.reached(Limit::MaxConnectionCreationRate);
        Some(Duration::from_millis(pause_ms))
    }

    /// Whether a listener may have one connection more; one it always may.
    pub(super) fn has_room(&self, listener: &str, config: &QuotaConfig) -> bool {
        let open = self.listeners.lock().get(listener).map_or(0, |it| it.open);
        open < most(listener, config)
    }

    /// Counts a connection as open, if there is room for it.
    pub(super) fn enter(&self, listener: &Arc<str>, config: &QuotaConfig) -> bool {
        let mut listeners = self.listeners.lock();
        let open = &mut listeners.entry(listener.clone()).or_default().open;
        let has_room = *open < most(listener, config);
        *open += usize::from(has_room);
        has_room
    }

    /// A connection that has entered is closed.
    pub(super) fn leave(&self, listener: &str) {
        if let Some(counted) = self.listeners.lock().get_mut(listener) {
            counted.open -= 1;
        }
    }
}

fn most(listener: &str, config: &QuotaConfig) -> usize {
    config
        .of(listener)
        .max_connections
        .map_or(usize::MAX, |most| most.max(1))
}
