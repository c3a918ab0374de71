//! The broker as a client of its own cluster, for gateways that read or write data on any node.
//!
//! Invariant: these connections are a node's, to which everything is allowed. Who uses one for a visitor asks
//! the ACLs first, and tells the caller nothing of a topic or group that it may not see.

use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use client::{ClientError, Options, Way};
use security::client::{Settings, Stream};
use tokio::net::{TcpListener, TcpStream};
use weir_config::HostPort;

use crate::peers::Cluster;

// Released names.
pub use self::InternalClient as Inside;

/// Opens client connections to this node and the others, for Kafka's protocol or an enabled gateway.
pub struct InternalClient {
    node_id: i32,
    cluster: Option<Arc<Cluster>>,
    door: Box<dyn Fn(std::net::TcpStream) + Send + Sync>,
}

#[derive(Debug)]
struct BootstrapAt(Arc<InternalClient>, i32);

impl InternalClient {
    /// `door` takes a connection as one of a node.
    pub fn new(
        node_id: i32,
        cluster: Option<Arc<Cluster>>,
        door: impl Fn(std::net::TcpStream) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let door = Box::new(door);
        Arc::new(InternalClient { node_id, cluster, door })
    }

    /// A Kafka client of its own, which has `timeout` for each question.
    pub async fn kafka(self: &Arc<Self>, name: &str, timeout: Duration) -> Result<Arc<client::Cluster>, ClientError> {
        client::Cluster::connect_by(options(name, timeout), Some(self.clone())).await
    }

    /// The same, but what any broker can answer is asked of this one, not of this node.
    pub async fn kafka_at(
        self: &Arc<Self>,
        broker: i32,
        name: &str,
        timeout: Duration,
    ) -> Result<Arc<client::Cluster>, ClientError> {
        let way = Arc::new(BootstrapAt(self.clone(), broker));
        client::Cluster::connect_by(options(name, timeout), Some(way)).await
    }

    /// Returns when a connection that has just been made to another node is to be closed, because the link hangs.
    #[doc(hidden)]
    pub async fn stalled(&self, node_id: i32) -> io::Error {
        match &self.cluster {
            Some(cluster) => cluster.stalled(node_id).await,
            None => std::future::pending().await,
        }
    }

    /// A connection to this node.
    pub async fn here(&self) -> io::Result<Stream> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let near = TcpStream::connect(listener.local_addr()?).await?;
        let own = near.local_addr()?;
        // Whoever else has found the port in this moment is hung up on.
        let far = loop {
            match listener.accept().await? {
                (far, peer) if peer == own => break far,
                _ => {}
            }
        };
        near.set_nodelay(true)?;
        (self.door)(far.into_std()?);
        Ok(Stream::Plain(near))
    }
}

impl Way for InternalClient {
    fn reach(&self, id: Option<i32>) -> Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + '_>> {
        Box::pin(async move {
            match (id, &self.cluster) {
                (Some(id), Some(cluster)) if id != self.node_id => cluster.reach(id).await,
                _ => self.here().await,
            }
        })
    }
}

impl Way for BootstrapAt {
    fn reach(&self, id: Option<i32>) -> Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + '_>> {
        self.0.reach(id.or(Some(self.1)))
    }
}

fn options(name: &str, timeout: Duration) -> Options {
    let here = HostPort {
        host: "localhost".to_owned(),
        port: 0,
    };
    Options {
        bootstrap: vec![here],
        timeout,
        client_id: name.to_owned(),
        security: Settings::default(),
        on_delay: None,
    }
}

impl fmt::Debug for InternalClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Inside")
    }
}
