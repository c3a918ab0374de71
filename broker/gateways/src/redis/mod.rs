//! Tables over Redis' protocol: strings and collections by their keys, in the database that a client has selected.
//!
//! [`parse`] cuts what arrives into commands, [`gate`] lets those pass that are allowed, [`run`] has them done in turns, and [`serve`] reads and writes. What a command does
//! stands in the crate [`redis_commands`], as a decision on the rows that it sees. In a cluster [`route`] finds the node
//! that has to do it, and [`others`] passes it on. [`sweep`] deletes what collections have left behind.

mod apart;
mod aside;
mod channels;
mod flow;
mod gate;
mod others;
pub mod parse;
mod route;
mod run;
mod serve;
mod session;
mod sweep;
mod timer;
mod turn;
mod typed;
mod waiting;
mod watched;
mod whole;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use node::Node;
use redis_commands::hub::Hub;
use redis_commands::lua::Scripts;
use redis_commands::{commands, number, reply, rows, talk};
use tables::{Tables, Topic, Values};
use talk::{Client, Talker};
use weir_network::connection::Control;
use weir_network::connection::handover::{Door, HandedOver};
use weir_network::peers::Cluster;

use crate::Rights;

/// The topic of database 0; the others have their number behind it.
const TOPIC: &str = "redis";

/// The door.
pub struct Redis {
    inner: Arc<Inner>,
}

struct Inner {
    tables: Arc<Tables>,
    rights: Arc<Rights>,
    /// Whether a write makes a topic that does not exist.
    creates: bool,
    /// The other nodes, if there are any.
    cluster: Option<Arc<Cluster>>,
    node: Arc<Node>,
    hub: Arc<Hub>,
    scripts: Scripts,
    /// For scripts that run.
    places: aside::Places,
    sweeper: sweep::Sweeper,
    began: Instant,
    connections: AtomicUsize,
    next_id: AtomicU64,
}

impl Redis {
    /// Serves these tables. `creates`: a write makes a topic that does not exist. `cluster`: the nodes that write what this one does not.
    pub fn new(
        node: Arc<Node>,
        tables: Arc<Tables>,
        rights: Arc<Rights>,
        creates: bool,
        cluster: Option<Arc<Cluster>>,
    ) -> Self {
        let inner = Inner {
            tables,
            rights,
            creates,
            cluster,
            node,
            hub: Arc::default(),
            scripts: Scripts::default(),
            places: aside::Places::default(),
            sweeper: sweep::Sweeper::default(),
            began: Instant::now(),
            connections: AtomicUsize::new(0),
            next_id: AtomicU64::new(1),
        };
        Redis { inner: Arc::new(inner) }
    }
}

impl Door for Redis {
    fn serve(&self, stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            inner.connections.fetch_add(1, Relaxed);
            let _counted = Counted(inner.clone());
            serve::serve(inner, stream, &control).await;
        })
    }
}

/// A connection counts until this is dropped, however it ends.
struct Counted(Arc<Inner>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Relaxed);
    }
}

impl Inner {
    /// The table of a database: one with a number is Redis' own, else it is named.
    fn topic(&self, database: &str) -> Topic {
        let name = match number::whole(database.as_bytes()) {
            Some(0) => TOPIC.to_owned(),
            Some(number) => format!("{TOPIC}-{number}"),
            None => database.to_owned(),
        };
        Topic::new(self.tables.clone(), &name, Values::Bytes, Vec::new())
    }

    fn talker<'s>(&'s self, client: &'s mut Client) -> Talker<'s> {
        Talker {
            client,
            connections: self.connections.load(Relaxed),
            scripts: &self.scripts,
            runs_for: self.began.elapsed(),
        }
    }
}
