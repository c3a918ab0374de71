//! The TCP server: listens, accepts connections and shuts them down.
//!
//! Invariant: every accepted connection is counted until its task has ended, so that the limits (`max.connections`,
//! `max.connections.per.ip` and its overrides) hold at any moment and a stop knows when nobody is left.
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
use connection_limits::{ConnectionLimits, Full};
use connection_rate::ConnectionRate;

pub use workers::Workers;

/// The name under which operators know what is logged here.
const LOGGER: &str = "broker::server";

/// How long accepting rests after it failed for want of descriptors or memory.
const ACCEPT_BACK_OFF: Duration = Duration::from_millis(100);

/// How long a stop waits for the connections that it has cut.
const CUT_TIMEOUT: Duration = Duration::from_millis(500);

/// How many connections there may be.
#[derive(Debug, Clone)]
pub struct ConnectionQuotas {
    /// `max.connections`.
    pub max_connections: usize,
    /// `max.connections.per.ip`.
    pub max_per_ip: usize,
    /// `max.connections.per.ip.overrides`.
    pub per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// How fast they may come, and the limits of single listeners.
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
    places: ConnectionLimits,
    arrivals: ConnectionRate,
    stopping: watch::Sender<bool>,
    /// A connection has closed, or the quotas are others.
    changed: Notify,
    /// What was logged of connections that were refused.
    repeats: Mutex<LogLimiter>,
}

impl<S: Service> Server<S> {
    /// A server without listeners yet, whose connections live on these threads.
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
            places: ConnectionLimits::default(),
            arrivals: ConnectionRate::default(),
            stopping: watch::Sender::new(false),
            changed: Notify::new(),
            repeats: Mutex::default(),
        })
    }

    /// Accepts connections until [`Server::stop`], in a task of its own. A listener may have several sockets.
    pub fn listen(self: &Arc<Self>, socket: TcpListener, entrance: Arc<Authenticator>) {
        let server = self.clone();
        let mut stopping = self.stopping.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = server.accept_all(socket, entrance) => {}
                // An error means that the sender is gone, with the server.
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        });
    }

    /// Takes a connection that another node has made for its clients, as if one of them had made it here.
    pub fn take(self: &Arc<Self>, stream: std::net::TcpStream, session: Option<Session>) {
        let server = self.clone();
        self.workers.spawn(async move {
            let taken = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream));
            let taken = taken.and_then(|stream| Ok((stream.peer_addr()?, stream)));
            match taken {
                Ok((peer, stream)) => server.admit(stream, peer, &Authenticator::open(""), session).await,
                Err(error) => debug!(target: LOGGER, %error, "peer connection closed"),
            }
        });
    }

    /// Returns what takes the connections of the controller listener, which the peer port accepts. They get only Kafka's protocol.
    pub fn controller_listener(
        self: &Arc<Self>,
        entrance: Arc<Authenticator>,
    ) -> impl Fn(std::net::TcpStream) + Send + Sync + use<S> {
        let _ = self.shared.doors.controller_listener.set(entrance.name().clone());
        let server = self.clone();
        move |stream| {
            let (accepting, entrance) = (server.clone(), entrance.clone());
            server.workers.spawn(async move {
                let taken = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream));
                let Ok((peer, stream)) = taken.and_then(|stream| Ok((stream.peer_addr()?, stream))) else {
                    return;
                };
                // The peer port never stops accepting, so a connection above the limit cannot wait in its backlog.
                let stream = accepting.arrivals.unless_too_many(stream, peer.ip());
                if let Some(stream) = stream.filter(|_| accepting.has_room(entrance.name())) {
                    accepting.admit(stream, peer, &entrance, None).await;
                }
            });
        }
    }

    /// Where the admin listener is, for clients that look for it at this one.
    pub fn set_admin(&self, address: SocketAddr) {
        let _ = self.shared.admin.set(address);
    }

    /// From now on slow requests are traced.
    pub fn set_traces(&self, traces: Arc<Traces>) {
        let _ = self.shared.traces.set(traces);
    }

    /// From now on HTTP is served, too.
    pub fn open_http(&self, door: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.http.set(door);
    }

    /// From now on gRPC is served, too, and to other nodes the HTTP that they pass its calls on by.
    pub fn open_grpc(&self, door: Arc<dyn ProtocolHandler>, http: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.grpc.set(door);
        let _ = self.shared.doors.http_of_nodes.set(http);
    }

    /// From now on Redis' protocol is served, too.
    pub fn open_redis(&self, door: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.redis.set(door);
    }

    /// From now on PostgreSQL's protocol is served, too.
    pub fn open_postgres(&self, door: Arc<dyn ProtocolHandler>) {
        let _ = self.shared.doors.postgres.set(door);
    }

    /// From now on the quotas of addresses hold, and those of clients at the doors.
    pub fn set_client_quotas(&self, quotas: Arc<Quotas>) {
        let _ = self.shared.doors.quotas.set(quotas.clone());
        let _ = self.arrivals.quotas.set(quotas);
    }

    /// From now on these hold.
    pub fn set_quotas(&self, quotas: ConnectionQuotas) {
        self.quotas.store(Arc::new(quotas));
        self.changed.notify_waiters();
    }

    /// Connections open at the moment.
    pub fn connections(&self) -> usize {
        self.places.taken()
    }

    /// Stops: no more connections and requests; those taken are answered until the deadline. Returns how many
    /// connections still had requests in flight then and were cut.
    pub async fn stop(&self, deadline: Duration) -> usize {
        self.stopping.send_replace(true);
        self.places.controls().iter().for_each(|control| control.drain());
        self.shared.service.drain();
        if tokio::time::timeout(deadline, self.all_closed()).await.is_ok() {
            return 0;
        }
        let cut = self.places.controls();
        cut.iter().for_each(|control| control.abort());
        // Their tasks end at their next poll, which only a disk that hangs keeps them from.
        let _ = tokio::time::timeout(CUT_TIMEOUT, self.all_closed()).await;
        cut.len()
    }

    /// Ends the connections' threads, with what requests have left on them. Blocks; call it after [`Server::stop`].
    pub fn end_workers(&self) {
        self.workers.end();
    }

    async fn all_closed(&self) {
        loop {
            let closed = self.changed.notified();
            if self.connections() == 0 {
                return;
            }
            closed.await;
        }
    }

    async fn accept_all(self: &Arc<Self>, socket: TcpListener, entrance: Arc<Authenticator>) {
        let (network, name) = (&self.shared.metrics.network, entrance.name());
        loop {
            self.room(name).await;
            match socket.accept().await {
                Ok((stream, peer)) => {
                    let Some(stream) = self.arrivals.unless_too_many(stream, peer.ip()) else {
                        continue;
                    };
                    let pause = self
                        .arrivals
                        .pause(name, &self.quotas.load().arrivals, &self.shared.metrics.limits);
                    if let Some(pause) = pause {
                        tokio::time::sleep(pause).await;
                    }
                    self.admit(stream, peer, &entrance, None).await;
                }
                Err(error) => {
                    network.accept_errors.increment(1);
                    // The peer that gave up before it was accepted is no reason to rest.
                    if error.kind() != io::ErrorKind::ConnectionAborted {
                        if let Some(repeated) = self.repeats.lock().say(None, &error.to_string(), Instant::now()) {
                            warn!(target: LOGGER, %error, repeated, "cannot accept connections, retrying{}", advice(&error));
                        }
                        tokio::time::sleep(ACCEPT_BACK_OFF).await;
                    }
                }
            }
        }
    }

    fn has_room(&self, listener: &str) -> bool {
        let quotas = self.quotas.load();
        self.connections() < quotas.max_connections.max(1) && self.arrivals.has_room(listener, &quotas.arrivals)
    }

    /// Waits until there may be one connection more; one there always may.
    async fn room(&self, listener: &str) {
        let mut counted = false;
        loop {
            let changed = self.changed.notified();
            if self.has_room(listener) {
                return;
            }
            if !counted {
                self.shared.metrics.limits.reached(Limit::MaxConnections);
                counted = true;
            }
            changed.await;
        }
    }

    /// `session`: the TLS that another node has begun already.
    async fn admit(
        self: &Arc<Self>,
        stream: TcpStream,
        peer: SocketAddr,
        entrance: &Arc<Authenticator>,
        session: Option<Session>,
    ) {
        let ip = peer.ip().to_canonical();
        let place = loop {
            match self.place(ip, entrance.name()) {
                Ok(place) => break place,
                // There is less room than when we began to wait for it, or another listener took it.
                Err(Full::Broker) => self.room(entrance.name()).await,
                Err(Full::Address) => {
                    self.shared.metrics.network.refused_per_ip.increment(1);
                    self.shared.metrics.limits.reached(Limit::MaxConnectionsPerIp);
                    const REASON: &str = "max.connections.per.ip is reached";
                    match self.repeats.lock().say(ip, REASON, Instant::now()) {
                        Some(repeated) => info!(target: LOGGER, %peer, repeated, "connection closed: {REASON}"),
                        None => debug!(target: LOGGER, %peer, "connection closed: {REASON}"),
                    }
                    return;
                }
            }
        };
        let local = match stream.set_nodelay(true).and_then(|()| stream.local_addr()) {
            Ok(local) => local,
            // The peer is gone already.
            Err(error) => return debug!(target: LOGGER, %peer, %error, "connection ended"),
        };
        let mut info = ConnectionInfo::new(place.id, peer, local, entrance.name().clone());
        if entrance.name().is_empty() {
            info = info.of(Identity::node());
        }
        let Ok(guest) = IncomingConnection::new(entrance.clone(), Port::Clients, info) else {
            return;
        };
        // Its reactor is another one from now on.
        let stream = match stream.into_std() {
            Ok(stream) => stream,
            Err(error) => return debug!(target: LOGGER, %peer, %error, "connection ended"),
        };
        self.workers.spawn(async move {
            let id = place.id;
            let stream = match TcpStream::from_std(stream) {
                Ok(stream) => stream,
                Err(error) => return warn!(target: LOGGER, id, %peer, %error, "connection closed"),
            };
            let stop = place.control.stopped();
            let _ = guest.beside(pin!(place.serve(stream, session, &guest)), stop).await;
        });
    }

    /// Counts a connection, if there may be one more.
    fn place(self: &Arc<Self>, ip: IpAddr, listener: &Arc<str>) -> Result<ConnectionSlot<S>, Full> {
        let quotas = self.quotas.load();
        if !self.arrivals.enter(listener, &quotas.arrivals) {
            return Err(Full::Broker);
        }
        let (id, control) = self.places.take(ip, &quotas).inspect_err(|_| {
            self.arrivals.leave(listener);
            self.changed.notify_waiters();
        })?;
        // A stop says so first and looks for connections then: one of the two finds the other.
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

/// What helps where no connection can be accepted.
fn advice(error: &io::Error) -> &'static str {
    match rustix::io::Errno::from_io_error(error) {
        Some(rustix::io::Errno::MFILE) => ": raise the open file limit (LimitNOFILE)",
        _ => "",
    }
}

/// A counted connection, until it is dropped.
struct ConnectionSlot<S> {
    server: Arc<Server<S>>,
    id: u64,
    ip: IpAddr,
    listener: Arc<str>,
    control: Arc<Control>,
}

impl<S: Service> ConnectionSlot<S> {
    /// Serves the connection until it ends, and says why it did.
    async fn serve(&self, socket: TcpStream, session: Option<Session>, guest: &IncomingConnection) {
        let stream = match session {
            // It is large, and other connections are not to have room for it.
            Some(session) => Box::pin(session.over(ReadAhead::new(socket)))
                .await
                .ok()
                .map(Into::into),
            None => guest.greet(socket).await.ok(),
        };
        let Some(stream) = stream else { return };
        let (id, peer, server) = (self.id, guest.info().peer, &self.server);
        let mut connection = Connection::new(stream, server.shared.clone(), guest.clone(), self.control.clone());
        match connection.run().await {
            Ended::Elsewhere(door) => door.serve(connection.hand_over(), self.control.clone()).await,
            Ended::Refused(reason) => match server.repeats.lock().say(self.ip, &reason, Instant::now()) {
                Some(repeated) => warn!(target: LOGGER, id, %peer, reason, repeated, "connection closed"),
                None => debug!(target: LOGGER, id, %peer, reason, "connection closed"),
            },
            reason @ (Ended::Idle | Ended::FrameTimeout) => {
                info!(target: LOGGER, id, %peer, %reason, "connection closed")
            }
            reason => debug!(target: LOGGER, id, %peer, %reason, "connection ended"),
        }
    }
}

impl<S> Drop for ConnectionSlot<S> {
    fn drop(&mut self) {
        self.server.places.give_back(self.id, self.ip);
        self.server.arrivals.leave(&self.listener);
        self.server.shared.metrics.network.connections.decrement(1.0);
        self.server.changed.notify_waiters();
    }
}
