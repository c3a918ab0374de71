//! The slots, memory and CPU that unauthenticated connections of all listeners share, with their metrics and log lines.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use node::Repeats;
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

const LOG_TARGET: &str = "broker::entrance::hall";

/// Bytes of all large frames of strangers together, and of those of one network.
const LARGE_FRAMES: (u32, u32) = (16 << 20, 2 << 20);
/// Strangers at the admin listener. They have places of their own, so that no flood of the others fails a probe.
const AT_ADMIN: usize = 256;

/// Where somebody has come.
#[derive(Debug, Clone, Copy)]
pub enum Port {
    /// To a listener for clients.
    Clients,
    /// To the admin listener.
    Admin,
}

/// The limits that all secured listeners share.
pub struct PreAuthLimits {
    pub(super) config: HandshakeConfig,
    /// By [`Port`].
    strangers: [Mutex<PreAuthTable<watch::Sender<HandshakeOutcome>>>; 2],
    large_frames: FairSemaphore,
    /// Turns at signing handshakes and checking passwords: for strangers, and for those who log in again.
    turns: [FairSemaphore; 2],
    audit: Arc<Audit>,
    pub(super) limits: Arc<LimitCounters>,
    repeats: Mutex<Repeats>,
    logins: AtomicU64,
    refused_logins: AtomicU64,
    failed_handshakes: AtomicU64,
}

/// How the unauthenticated phase of a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HandshakeOutcome {
    Open,
    Known,
    PutOut,
}

/// Holds a slot for an unauthenticated connection; released on drop.
pub(super) struct PreAuthPermit {
    hall: Arc<PreAuthLimits>,
    port: Port,
    place: PreAuthSlot,
    pub(super) fate: watch::Sender<HandshakeOutcome>,
}

impl PreAuthLimits {
    /// Without strangers. Their handshakes and passwords take half of the processors at most.
    pub fn new(config: HandshakeConfig, audit: Arc<Audit>, limits: Arc<LimitCounters>) -> Arc<Self> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Arc::new(PreAuthLimits {
            strangers: [config.max_handshakes, AT_ADMIN].map(|most| Mutex::new(PreAuthTable::new(most))),
            config,
            large_frames: FairSemaphore::new(LARGE_FRAMES.0, LARGE_FRAMES.1),
            turns: [2, 4]
                .map(|part| (processors / part).max(1) as u32)
                .map(|turns| FairSemaphore::new(turns, turns)),
            audit,
            limits,
            repeats: Mutex::default(),
            logins: AtomicU64::new(0),
            refused_logins: AtomicU64::new(0),
            failed_handshakes: AtomicU64::new(0),
        })
    }

    /// A place for one more, if there is one.
    pub(super) fn enter(self: &Arc<Self>, port: Port, peer: SocketAddr) -> Option<PreAuthPermit> {
        let fate = watch::Sender::new(HandshakeOutcome::Open);
        let entered = self.strangers[port as usize]
            .lock()
            .enter(peer.ip(), fate.clone(), Instant::now());
        if !matches!(entered, Some((_, None))) {
            self.limits.reached(Limit::MaxHandshakes);
        }
        let (place, put_out) = entered?;
        if let Some(put_out) = put_out {
            put_out.send_replace(HandshakeOutcome::PutOut);
        }
        let hall = self.clone();
        Some(PreAuthPermit {
            hall,
            port,
            place,
            fate,
        })
    }

    /// Waits until a stranger may send a large frame.
    pub(super) async fn room_for(&self, peer: SocketAddr, size: usize) -> FairPermit {
        self.large_frames
            .take(peer.ip(), u32::try_from(size).unwrap_or(u32::MAX))
            .await
    }

    /// Computes for a guest in its turn, on a thread that may take its time.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        guest: &IncomingConnection,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let turn = self.turns[usize::from(guest.is_known())]
            .take(guest.info().peer.ip(), 1)
            .await;
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        done.await
    }

    /// Checks a password or a token so.
    pub(super) async fn check<T: Send + 'static>(
        &self,
        guest: &IncomingConnection,
        work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let done = self.compute(guest, work);
        done.await.unwrap_or_else(|error| {
            Err(Refusal {
                told: "Authentication failed: see the broker's log".to_owned(),
                reason: error.to_string(),
                user: None,
            })
        })
    }

    pub(super) fn logged_in(&self) {
        self.logins.fetch_add(1, Relaxed);
    }

    /// Notes that a login has failed, and lets the client wait before it hears so: guessing is to be slow.
    pub(super) async fn refused(&self, info: &ConnectionInfo, refusal: &Refusal) {
        self.refused_logins.fetch_add(1, Relaxed);
        let (user, reason) = (refusal.user.as_deref(), refusal.reason.as_str());
        self.audit.login_refused(info, user, reason);
        if let Some(repeated) = self.may_say(info, "login") {
            let (peer, listener) = (info.peer, &*info.listener);
            tracing::warn!(target: LOG_TARGET, %peer, listener, user, reason, repeated, "login refused");
        }
        tokio::time::sleep(self.config.failure_delay).await;
    }

    /// Notes that a handshake of TLS has failed.
    pub(super) fn failed(&self, info: &ConnectionInfo, reason: &str) {
        self.failed_handshakes.fetch_add(1, Relaxed);
        self.audit.login_refused(info, None, reason);
        self.closed(info, reason);
    }

    /// Says why a stranger's connection is closed.
    pub(super) fn closed(&self, info: &ConnectionInfo, reason: &str) {
        if let Some(repeated) = self.may_say(info, reason) {
            let (peer, listener) = (info.peer, &*info.listener);
            tracing::warn!(target: LOG_TARGET, %peer, listener, reason, repeated, "connection closed");
        }
    }

    fn may_say(&self, info: &ConnectionInfo, what: &str) -> Option<Option<u64>> {
        let address = info.peer.ip().to_canonical();
        self.repeats.lock().say(address, what, Instant::now())
    }
}

impl Collector for PreAuthLimits {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Connections that have not authenticated yet.";
        out.gauge(
            "weir_handshakes",
            help,
            self.strangers[Port::Clients as usize].lock().count(),
        );
        let (name, help) = ("weir_tls_handshakes_failed_total", "Failed TLS handshakes.");
        out.counter(name, help, self.failed_handshakes.load(Relaxed));
        out.family("weir_logins_total", Kind::Counter, "Authentication attempts by result.");
        out.sample(&[("outcome", "accepted")], self.logins.load(Relaxed));
        out.sample(&[("outcome", "refused")], self.refused_logins.load(Relaxed));
    }
}

impl PreAuthPermit {
    /// It has shown who it is, and needs its place no longer.
    pub(super) fn become_known(&self) {
        if self.hall.strangers[self.port as usize]
            .lock()
            .leave(self.place)
            .is_some()
        {
            self.fate.send_replace(HandshakeOutcome::Known);
        }
    }

    pub(super) fn is_known(&self) -> bool {
        *self.fate.borrow() == HandshakeOutcome::Known
    }
}

impl Drop for PreAuthPermit {
    fn drop(&mut self) {
        self.hall.strangers[self.port as usize].lock().leave(self.place);
    }
}
