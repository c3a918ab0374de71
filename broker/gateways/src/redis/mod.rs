//! The Redis gateway: serves the keys of the selected table as strings and collections.
//!
//! [`connection`] does the I/O, [`weir_redis::parse`] splits the input into commands, [`auth`] authorizes them, and [`runner`] executes them in
//! batches. The commands themselves are in the crate [`weir_redis`]. In a cluster, [`route`] chooses the node and [`forward`] sends
//! the command there. [`sweep`] removes the records of deleted collections.

mod auth;
mod batch;
mod blocked;
mod blocked_remote;
mod connection;
mod cross_partition;
mod flush;
mod forward;
mod forwarded_waits;
mod gather;
mod keyspace;
mod listing;
mod priority;
mod pubsub;
mod route;
mod runner;
mod script_pool;
mod session;
mod session_commands;
mod staged;
mod sweep;
mod timer;
mod view;
mod watched;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use node::{LogLimiter, Node};
use parking_lot::Mutex;
use server_commands::{Client, ServerContext};
use tables::{Tables, Topic, Values};
use weir_network::connection::Control;
use weir_network::connection::handover::{HandedOver, ProtocolHandler};
use weir_network::peers::Cluster;
use weir_redis::connections::Clients;
use weir_redis::lua::Scripts;
use weir_redis::subscriptions::Subscriptions;
use weir_redis::waiters::Waiters;
use weir_redis::{commands, failure, number, reply, rows, server_commands};

use crate::TableAuthorizer;

/// The topic of database 0. Database N uses `redis-N`.
const DEFAULT_DATABASE_TOPIC: &str = "redis";

/// The Redis gateway.
pub struct Redis {
    inner: Arc<GatewayState>,
}

struct GatewayState {
    tables: Arc<Tables>,
    authorizer: Arc<TableAuthorizer>,
    /// Whether a write creates a missing topic.
    auto_create: bool,
    /// `None` on a single broker.
    cluster: Option<Arc<Cluster>>,
    node: Arc<Node>,
    subscriptions: Arc<Subscriptions>,
    clients: Clients,
    waiters: Arc<Waiters>,
    forwarded_waits: forwarded_waits::ForwardedWaits,
    priorities: priority::PriorityLocks,
    scripts: Scripts,
    script_pool: script_pool::ScriptPool,
    sweeper: sweep::Sweeper,
    log_limiter: Mutex<LogLimiter>,
    started_at: Instant,
    connections: AtomicUsize,
    next_id: AtomicU64,
}

impl Redis {
    /// Creates the gateway. With `auto_create`, a write creates a missing topic. `cluster` has the nodes to forward to.
    pub fn new(
        node: Arc<Node>,
        tables: Arc<Tables>,
        authorizer: Arc<TableAuthorizer>,
        auto_create: bool,
        cluster: Option<Arc<Cluster>>,
    ) -> Self {
        // Each node has its own range of client ids, because `CLIENT LIST` shows them together.
        let id_range = cluster.as_ref().map_or(0, |_| node.meta().node_id as u64);
        let inner = GatewayState {
            tables,
            authorizer,
            auto_create,
            cluster,
            node,
            subscriptions: Arc::default(),
            clients: Clients::default(),
            waiters: Arc::default(),
            forwarded_waits: forwarded_waits::ForwardedWaits::default(),
            priorities: priority::PriorityLocks::default(),
            scripts: Scripts::default(),
            script_pool: script_pool::ScriptPool::default(),
            sweeper: sweep::Sweeper::default(),
            log_limiter: Mutex::default(),
            started_at: Instant::now(),
            connections: AtomicUsize::new(0),
            next_id: AtomicU64::new((id_range << 32) + 1),
        };
        Redis { inner: Arc::new(inner) }
    }
}

impl ProtocolHandler for Redis {
    fn serve(&self, stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            inner.connections.fetch_add(1, Relaxed);
            let _counted = ConnectionGuard(inner.clone());
            connection::serve(inner, stream, &control).await;
        })
    }
}

/// Counts a connection as open until it is dropped.
struct ConnectionGuard(Arc<GatewayState>);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Relaxed);
    }
}

impl GatewayState {
    /// Maps a database to its table: a number to `redis` or `redis-N`, anything else to the table of that name.
    fn topic(&self, database: &str) -> Topic {
        let name = match number::whole(database.as_bytes()) {
            Some(0) => DEFAULT_DATABASE_TOPIC.to_owned(),
            Some(number) => format!("{DEFAULT_DATABASE_TOPIC}-{number}"),
            None => database.to_owned(),
        };
        Topic::new(self.tables.clone(), &name, Values::Bytes, Vec::new()).long_lived()
    }

    fn context<'s>(&'s self, client: &'s mut Client) -> ServerContext<'s> {
        ServerContext {
            client,
            connections: self.connections.load(Relaxed),
            scripts: &self.scripts,
            runs_for: self.started_at.elapsed(),
        }
    }
}
