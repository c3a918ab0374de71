//! The TCP server: listens, accepts connections and shuts them down.
//!
//! Invariant: a connection is counted until its task ends, so `max.connections` and `max.connections.per.ip` (with
//! overrides) always hold, and shutdown knows when all connections have closed.
//!
//! At `max.connections` no more are accepted until one closes; new ones wait in the kernel's backlog. Above the limit
//! for its address a connection is closed at once, as in Kafka. The limits can change at any time; connections above a
//! new limit stay.

mod connection_limits;
mod connection_rate;
mod workers;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use node::LogLimiter;
use parking_lot::Mutex;
use security::Identity;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tracing::{debug, info, warn};
use weir_config::quotas::QuotaConfig;
use weir_metrics::{Limit, Metrics};

use crate::authentication::{Authenticator, IncomingConnection, Port};
use crate::connection::driver::Ended;
use crate::connection::handover::ProtocolHandler;
use crate::connection::stream::ReadAhead;
use crate::connection::{Connection, ConnectionInfo, Control, Limits, Service, Shared};
use crate::peers::Session;
use crate::quotas::Quotas;
use crate::traces::Traces;
use connection_limits::{ConnectionLimits, LimitReached};
use connection_rate::ConnectionRate;

pub use workers::Workers;

/// Backoff after `accept` fails, such as for lack of descriptors or memory.
const ACCEPT_BACK_OFF: Duration = Duration::from_millis(100);

/// How long shutdown waits for aborted connections to close.
const ABORT_TIMEOUT: Duration = Duration::from_millis(500);

/// Limits on the number of connections.
#[derive(Debug, Clone)]
pub struct ConnectionQuotas {
    /// `max.connections`.
    pub max_connections: usize,
    /// `max.connections.per.ip`.
    pub max_per_ip: usize,
    /// `max.connections.per.ip.overrides`.
    pub per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// Connection creation rates and per-listener limits.
    pub arrivals: QuotaConfig,
}

impl Default for ConnectionQuotas {
    fn default() -> Self {
        let max = i32::MAX as usize;
        Self {
            max_connections: max,
            max_per_ip: max,
            per_ip_overrides: BTreeMap::new(),
            arrivals: QuotaConfig::default(),
        }
    }
}

/// The Kafka front end: listeners and their connections.
pub struct Server<S> {
    shared: Arc<Shared<S>>,
    workers: Workers,
    quotas: ArcSwap<ConnectionQuotas>,
    slots: ConnectionLimits,
    rate: ConnectionRate,
    stopping: watch::Sender<bool>,
    /// Notified when a connection closes or the quotas change.
    changed: Notify,
    log_limiter: Mutex<LogLimiter>,
}

impl<S: Service> Server<S> {
    /// Creates a server without listeners. Connections run on `workers`.
    pub fn new(
        service: Arc<S>,
        workers: Workers,
        limits: Limits,
        quotas: ConnectionQuotas,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::new(Shared::new(service, limits, metrics)),
            workers,
            quotas: ArcSwap::from_pointee(quotas),
            slots: ConnectionLimits::default(),
            rate: ConnectionRate::default(),
            stopping: watch::Sender::new(false),
            changed: Notify::new(),
            log_limiter: Mutex::default(),
        })
    }

    /// Accepts connections until [`Server::stop`], in a task of its own. A listener may have several sockets.
    pub fn listen(self: &Arc<Self>, socket: TcpListener, authenticator: Arc<Authenticator>) {
        let server = self.clone();
        let mut stopping = self.stopping.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = server.accept_loop(socket, authenticator) => {}
                // An error means that the server was dropped.
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        });
    }

    /// Serves a connection on which another node forwards client requests.
    pub fn take(self: &Arc<Self>, stream: std::net::TcpStream, session: Option<Session>) {
        let server = self.clone();
        self.workers.spawn(async move {
            let accepted = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream));
            let accepted = accepted.and_then(|stream| Ok((stream.peer_addr()?, stream)));
            match accepted {
                Ok((peer, stream)) => server.admit(stream, peer, &Authenticator::open(""), session).await,
                Err(error) => debug!(%error, "peer connection closed"),
            }
        });
    }

    /// Returns the handler for controller listener connections on the peer port. It serves only Kafka's protocol.
    pub fn controller_listener(
        self: &Arc<Self>,
        authenticator: Arc<Authenticator>,
    ) -> impl Fn(std::net::TcpStream) + Send + Sync + use<S> {
        // `admit` gives a node's identity to the connections of the unnamed listener.
        assert!(!authenticator.name().is_empty(), "admin clients would count as nodes");
        let _ = self.shared.doors.controller_listener.set(authenticator.name().clone());
        let server = self.clone();
        move |stream| {
            let (accepting, authenticator) = (server.clone(), authenticator.clone());
            server.workers.spawn(async move {
                let accepted = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream));
                let Ok((peer, stream)) = accepted.and_then(|stream| Ok((stream.peer_addr()?, stream))) else {
                    return;
                };
                // The peer port never stops accepting, so a connection above the limit cannot wait in its backlog.
                let stream = accepting.rate.check_ip_rate(stream, peer.ip());
                if let Some(stream) = stream.filter(|_| accepting.has_capacity(authenticator.name())) {
                    accepting.admit(stream, peer, &authenticator, None).await;
                }
            });
        }
    }

    /// Sets the admin listener's address, shown to HTTP clients that use the wrong port.
    pub fn set_admin(&self, address: SocketAddr) {
        let _ = self.shared.admin.set(address);
    }

    /// Enables tracing of slow requests.
    pub fn set_traces(&self, traces: Arc<Traces>) {
        let _ = self.shared.traces.set(traces);
    }

    /// Enables HTTP on the client listeners.
    pub fn open_http(&self, handler: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.http.set(handler);
    }

    /// Enables gRPC. `http` serves the gRPC calls that other nodes forward over HTTP.
    pub fn open_grpc(&self, handler: Arc<dyn ProtocolHandler>, http: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.grpc.set(handler);
        let _ = self.shared.doors.http_of_nodes.set(http);
    }

    /// Enables the Redis protocol on the client listeners.
    pub fn open_redis(&self, handler: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.redis.set(handler);
    }

    /// Enables the PostgreSQL protocol on the client listeners.
    pub fn open_postgres(&self, handler: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.postgres.set(handler);
    }

    /// Enables per-IP connection rate quotas, and client quotas for non-Kafka protocols.
    pub fn set_client_quotas(&self, quotas: Arc<Quotas>) {
        let _ = self.shared.doors.quotas.set(quotas.clone());
        let _ = self.rate.quotas.set(quotas);
    }

    /// Replaces the connection limits.
    pub fn set_quotas(&self, quotas: ConnectionQuotas) {
        self.quotas.store(Arc::new(quotas));
        self.changed.notify_waiters();
    }

    pub fn connections(&self) -> usize {
        self.slots.open_count()
    }

    /// The open connections of each named listener that has had one.
    pub fn connections_by_listener(&self) -> BTreeMap<Arc<str>, usize> {
        self.rate.open_by_listener()
    }

    /// The fraction of the worker threads that are waiting for events now.
    pub fn idle_worker_ratio(&self) -> f64 {
        self.workers.idle_ratio()
    }

    /// Stops accepting connections and requests, and lets requests in flight finish until the deadline. Returns the
    /// number of connections that had to be aborted.
    pub async fn stop(&self, deadline: Duration) -> usize {
        self.stopping.send_replace(true);
        self.slots.shutdown_handles().iter().for_each(|control| control.drain());
        self.shared.service.drain();
        if tokio::time::timeout(deadline, self.wait_all_closed()).await.is_ok() {
            return 0;
        }
        let aborted = self.slots.shutdown_handles();
        aborted.iter().for_each(|control| control.abort());
        // Aborted tasks end at their next poll, unless they are blocked on a hung disk.
        let _ = tokio::time::timeout(ABORT_TIMEOUT, self.wait_all_closed()).await;
        aborted.len()
    }

    /// Stops the worker threads and drops their remaining tasks. Blocks; call it after [`Server::stop`].
    pub fn end_workers(&self) {
        self.workers.end();
    }

    async fn wait_all_closed(&self) {
        loop {
            let closed = self.changed.notified();
            if self.connections() == 0 {
                return;
            }
            closed.await;
        }
    }

    async fn accept_loop(self: &Arc<Self>, socket: TcpListener, authenticator: Arc<Authenticator>) {
        let (network, name) = (&self.shared.metrics.network, authenticator.name());
        loop {
            self.wait_for_capacity(name).await;
            match socket.accept().await {
                Ok((stream, peer)) => {
                    let Some(stream) = self.rate.check_ip_rate(stream, peer.ip()) else {
                        continue;
                    };
                    let pause =
                        self.rate
                            .throttle_time(name, &self.quotas.load().arrivals, &self.shared.metrics.limits);
                    if let Some(pause) = pause {
                        tokio::time::sleep(pause).await;
                    }
                    self.admit(stream, peer, &authenticator, None).await;
                }
                Err(error) => {
                    network.accept_errors.increment(1);
                    // Do not back off just because a client disconnected before it was accepted.
                    if error.kind() != io::ErrorKind::ConnectionAborted {
                        if let Some(repeated) = self.log_limiter.lock().allow(None, &error.to_string(), Instant::now())
                        {
                            warn!(%error, repeated, "cannot accept connections, retrying{}", accept_error_hint(&error));
                        }
                        tokio::time::sleep(ACCEPT_BACK_OFF).await;
                    }
                }
            }
        }
    }

    fn has_capacity(&self, listener: &str) -> bool {
        let quotas = self.quotas.load();
        self.connections() < quotas.max_connections.max(1) && self.rate.has_capacity(listener, &quotas.arrivals)
    }

    /// Waits until another connection fits. Limits below 1 count as 1.
    async fn wait_for_capacity(&self, listener: &str) {
        let mut counted = false;
        loop {
            let changed = self.changed.notified();
            if self.has_capacity(listener) {
                return;
            }
            if !counted {
                self.shared.metrics.limits.reached(Limit::MaxConnections);
                counted = true;
            }
            changed.await;
        }
    }

    /// `session` is the established TLS session of a peer connection.
    async fn admit(
        self: &Arc<Self>,
        stream: TcpStream,
        peer: SocketAddr,
        authenticator: &Arc<Authenticator>,
        session: Option<Session>,
    ) {
        let ip = peer.ip().to_canonical();
        let slot = loop {
            match self.acquire_slot(ip, authenticator.name()) {
                Ok(slot) => break slot,
                // The limit was lowered meanwhile, or another listener took the slot.
                Err(LimitReached::Broker) => self.wait_for_capacity(authenticator.name()).await,
                Err(LimitReached::Address) => {
                    self.shared.metrics.network.refused_per_ip.increment(1);
                    self.shared.metrics.limits.reached(Limit::MaxConnectionsPerIp);
                    const PER_IP_LIMIT_MESSAGE: &str = "max.connections.per.ip is reached";
                    match self.log_limiter.lock().allow(ip, PER_IP_LIMIT_MESSAGE, Instant::now()) {
                        Some(repeated) => {
                            info!(%peer, repeated, "connection closed: {PER_IP_LIMIT_MESSAGE}")
                        }
                        None => debug!(%peer, "connection closed: {PER_IP_LIMIT_MESSAGE}"),
                    }
                    return;
                }
            }
        };
        let local = match stream.set_nodelay(true).and_then(|()| stream.local_addr()) {
            Ok(local) => local,
            // The client has already disconnected.
            Err(error) => return debug!(%peer, %error, "connection ended"),
        };
        let mut info = ConnectionInfo::new(slot.id, peer, local, authenticator.name().clone());
        if authenticator.name().is_empty() {
            info = info.of(Identity::node());
        }
        let Ok(incoming) = IncomingConnection::new(authenticator.clone(), Port::Clients, info) else {
            return;
        };
        // Move the socket to the worker's reactor.
        let stream = match stream.into_std() {
            Ok(stream) => stream,
            Err(error) => return debug!(%peer, %error, "connection ended"),
        };
        self.workers.spawn(async move {
            let id = slot.id;
            let stream = match TcpStream::from_std(stream) {
                Ok(stream) => stream,
                Err(error) => return warn!(id, %peer, %error, "connection closed"),
            };
            let stop = slot.control.stopped();
            let _ = incoming
                .beside(pin!(slot.serve(stream, session, &incoming)), stop)
                .await;
        });
    }

    /// Counts a connection against the limits, or fails if one is reached.
    fn acquire_slot(self: &Arc<Self>, ip: IpAddr, listener: &Arc<str>) -> Result<ConnectionSlot<S>, LimitReached> {
        let quotas = self.quotas.load();
        if !self.rate.try_acquire(listener, &quotas.arrivals) {
            return Err(LimitReached::Broker);
        }
        let (id, control) = self.slots.acquire(ip, &quotas).inspect_err(|_| {
            self.rate.release(listener);
            self.changed.notify_waiters();
        })?;
        // `stop` sets the flag before it lists the connections, so either it or this check drains the new one.
        if *self.stopping.borrow() {
            control.drain();
        }
        self.shared.metrics.network.accepted.increment(1);
        self.shared.metrics.network.connections.increment(1.0);
        Ok(ConnectionSlot {
            server: self.clone(),
            id,
            ip,
            listener: listener.clone(),
            control,
        })
    }
}

/// A suggested fix to append to an `accept` error.
fn accept_error_hint(error: &io::Error) -> &'static str {
    match rustix::io::Errno::from_io_error(error) {
        Some(rustix::io::Errno::MFILE) => ": raise the open file limit (LimitNOFILE)",
        _ => "",
    }
}

/// Counts a connection against the limits until dropped.
struct ConnectionSlot<S> {
    server: Arc<Server<S>>,
    id: u64,
    ip: IpAddr,
    listener: Arc<str>,
    control: Arc<Control>,
}

impl<S: Service> ConnectionSlot<S> {
    /// Serves the connection and logs why it ended.
    async fn serve(&self, socket: TcpStream, session: Option<Session>, incoming: &IncomingConnection) {
        let stream = match session {
            // Boxed so that the large TLS future does not enlarge plaintext connections.
            Some(session) => Box::pin(session.over(ReadAhead::new(socket)))
                .await
                .ok()
                .map(Into::into),
            None => incoming.open_stream(socket).await.ok(),
        };
        let Some(stream) = stream else { return };
        let (id, peer, server) = (self.id, incoming.info().peer, &self.server);
        let mut connection = Connection::new(stream, server.shared.clone(), incoming.clone(), self.control.clone());
        match connection.run().await {
            Ended::Elsewhere(handler) => handler.serve(connection.hand_over(), self.control.clone()).await,
            Ended::Refused(reason) => match server.log_limiter.lock().allow(self.ip, &reason, Instant::now()) {
                Some(repeated) => warn!(id, %peer, reason, repeated, "connection closed"),
                None => debug!(id, %peer, reason, "connection closed"),
            },
            reason @ (Ended::Idle | Ended::FrameTimeout) => {
                info!(id, %peer, %reason, "connection closed")
            }
            reason => debug!(id, %peer, %reason, "connection ended"),
        }
    }
}

impl<S> Drop for ConnectionSlot<S> {
    fn drop(&mut self) {
        self.server.slots.release(self.id, self.ip);
        self.server.rate.release(&self.listener);
        self.server.shared.metrics.network.connections.decrement(1.0);
        self.server.changed.notify_waiters();
    }
}
