//! The slots, memory and CPU that unauthenticated connections of all listeners share, with their metrics and log lines.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use node::LogLimiter;
use parking_lot::Mutex;
use security::sasl::Refusal;
use tokio::sync::watch;
use tokio::task::JoinError;
use weir_config::HandshakeConfig;
use weir_metrics::{Collector, Kind, Limit, LimitCounters, TextWriter};

use super::IncomingConnection;
use super::fair_semaphore::{FairPermit, FairSemaphore};
use super::unauthenticated::{PreAuthSlot, PreAuthTable};
use crate::audit::Audit;
use crate::connection::ConnectionInfo;

/// Memory for large frames of unauthenticated connections: (total, per network).
const LARGE_FRAME_MEMORY_LIMITS: (u32, u32) = (16 << 20, 2 << 20);
/// The admin listener has separate slots, so a flood on client listeners cannot fail a health probe.
const MAX_ADMIN_HANDSHAKES: usize = 256;

/// The type of listener that accepted a connection.
#[derive(Debug, Clone, Copy)]
pub enum Port {
    Clients,
    Admin,
}

/// The limits that all secured listeners share.
pub struct PreAuthLimits {
    pub(super) config: HandshakeConfig,
    /// Indexed by [`Port`].
    slots: [Mutex<PreAuthTable<watch::Sender<HandshakeOutcome>>>; 2],
    large_frames: FairSemaphore,
    /// Limits concurrent handshake signing and password checks. First logins and re-authentications each have their own
    /// semaphore.
    cpu_permits: [FairSemaphore; 2],
    audit: Arc<Audit>,
    pub(super) limits: Arc<LimitCounters>,
    log_limiter: Mutex<LogLimiter>,
    logins: AtomicU64,
    refused_logins: AtomicU64,
    failed_handshakes: AtomicU64,
}

/// How the unauthenticated phase of a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HandshakeOutcome {
    Pending,
    Authenticated,
    Evicted,
}

/// Holds a slot for an unauthenticated connection; released on drop.
pub(super) struct PreAuthPermit {
    pre_auth: Arc<PreAuthLimits>,
    port: Port,
    slot: PreAuthSlot,
    pub(super) outcome: watch::Sender<HandshakeOutcome>,
}

impl PreAuthLimits {
    /// Handshakes and password checks of unauthenticated connections use at most half of the CPUs.
    pub fn new(config: HandshakeConfig, audit: Arc<Audit>, limits: Arc<LimitCounters>) -> Arc<Self> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Arc::new(PreAuthLimits {
            slots: [config.max_handshakes, MAX_ADMIN_HANDSHAKES].map(|max| Mutex::new(PreAuthTable::new(max))),
            config,
            large_frames: FairSemaphore::new(LARGE_FRAME_MEMORY_LIMITS.0, LARGE_FRAME_MEMORY_LIMITS.1),
            cpu_permits: [2, 4]
                .map(|divisor| (processors / divisor).max(1) as u32)
                .map(|permits| FairSemaphore::new(permits, permits)),
            audit,
            limits,
            log_limiter: Mutex::default(),
            logins: AtomicU64::new(0),
            refused_logins: AtomicU64::new(0),
            failed_handshakes: AtomicU64::new(0),
        })
    }

    /// Takes a slot for a new connection, possibly by evicting another. Returns `None` if no slot is available.
    pub(super) fn admit(self: &Arc<Self>, port: Port, peer: SocketAddr) -> Option<PreAuthPermit> {
        let outcome = watch::Sender::new(HandshakeOutcome::Pending);
        let admitted = self.slots[port as usize]
            .lock()
            .insert(peer.ip(), outcome.clone(), Instant::now());
        if !matches!(admitted, Some((_, None))) {
            self.limits.reached(Limit::MaxHandshakes);
        }
        let (slot, evicted) = admitted?;
        if let Some(evicted) = evicted {
            evicted.send_replace(HandshakeOutcome::Evicted);
        }
        let pre_auth = self.clone();
        Some(PreAuthPermit {
            pre_auth,
            port,
            slot,
            outcome,
        })
    }

    /// Waits for memory for a large frame of an unauthenticated connection.
    pub(super) async fn reserve_frame(&self, peer: SocketAddr, size: usize) -> FairPermit {
        self.large_frames
            .acquire(peer.ip(), u32::try_from(size).unwrap_or(u32::MAX))
            .await
    }

    /// Runs CPU-heavy work on a blocking thread after acquiring a CPU permit.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        incoming: &IncomingConnection,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = self.cpu_permits[usize::from(incoming.is_authenticated())]
            .acquire(incoming.info().peer.ip(), 1)
            .await;
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        done.await
    }

    /// Runs a password or token check on a blocking thread.
    pub(super) async fn check_credentials<T: Send + 'static>(
        &self,
        incoming: &IncomingConnection,
        work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let done = self.run_blocking(incoming, work);
        done.await.unwrap_or_else(|error| {
            Err(Refusal {
                client_message: "Authentication failed: see the broker's log".to_owned(),
                reason: error.to_string(),
                user: None,
            })
        })
    }

    pub(super) fn record_login(&self) {
        self.logins.fetch_add(1, Relaxed);
    }

    /// Records a failed login, and delays the response to slow down password guessing.
    pub(super) async fn login_failed(&self, info: &ConnectionInfo, refusal: &Refusal) {
        self.refused_logins.fetch_add(1, Relaxed);
        let (user, reason) = (refusal.user.as_deref(), refusal.reason.as_str());
        self.audit.login_refused(info, user, reason);
        if let Some(repeated) = self.rate_limit_log(info, "login") {
            let (peer, listener) = (info.peer, &*info.listener);
            tracing::warn!(%peer, listener, user, reason, repeated, "login refused");
        }
        tokio::time::sleep(self.config.failure_delay).await;
    }

    pub(super) fn record_tls_failure(&self, info: &ConnectionInfo, reason: &str) {
        self.failed_handshakes.fetch_add(1, Relaxed);
        self.audit.login_refused(info, None, reason);
        self.log_close(info, reason);
    }

    /// Clients drop connections that they no longer need at any moment, so this is neither a warning nor a refused login.
    pub(super) fn record_abandoned_handshake(&self, info: &ConnectionInfo) {
        self.failed_handshakes.fetch_add(1, Relaxed);
        let reason = "the client closed the connection during the TLS handshake";
        if let Some(repeated) = self.rate_limit_log(info, reason) {
            let (peer, listener) = (info.peer, &*info.listener);
            tracing::info!(%peer, listener, reason, repeated, "connection closed");
        }
    }

    pub(super) fn log_close(&self, info: &ConnectionInfo, reason: &str) {
        if let Some(repeated) = self.rate_limit_log(info, reason) {
            let (peer, listener) = (info.peer, &*info.listener);
            tracing::warn!(%peer, listener, reason, repeated, "connection closed");
        }
    }

    fn rate_limit_log(&self, info: &ConnectionInfo, reason: &str) -> Option<Option<u64>> {
        let address = info.peer.ip().to_canonical();
        self.log_limiter.lock().allow(address, reason, Instant::now())
    }
}

impl Collector for PreAuthLimits {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Connections that have not authenticated yet.";
        out.gauge(
            "weir_handshakes",
            help,
            self.slots[Port::Clients as usize].lock().count(),
        );
        let (name, help) = ("weir_tls_handshakes_failed_total", "Failed TLS handshakes.");
        out.counter(name, help, self.failed_handshakes.load(Relaxed));
        out.family("weir_logins_total", Kind::Counter, "Authentication attempts by result.");
        out.sample(&[("outcome", "accepted")], self.logins.load(Relaxed));
        out.sample(&[("outcome", "refused")], self.refused_logins.load(Relaxed));
    }
}

impl PreAuthPermit {
    /// Releases the slot after the connection has authenticated.
    pub(super) fn mark_authenticated(&self) {
        if self.pre_auth.slots[self.port as usize]
            .lock()
            .remove(self.slot)
            .is_some()
        {
            self.outcome.send_replace(HandshakeOutcome::Authenticated);
        }
    }

    pub(super) fn is_authenticated(&self) -> bool {
        *self.outcome.borrow() == HandshakeOutcome::Authenticated
    }
}

impl Drop for PreAuthPermit {
    fn drop(&mut self) {
        self.pre_auth.slots[self.port as usize].lock().remove(self.slot);
    }
}
