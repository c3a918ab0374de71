//! The broker as a client of its own cluster, for gateways that read or write data on any node.
//!
//! Invariant: these connections have a node's identity and bypass ACLs. Code that uses one on behalf of a client must
//! check the ACLs first, and reveal nothing about topics or groups that the client may not see.

use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use client::{ClientError, Options, Way};
use security::client::{Settings, Stream};
use tokio::net::{TcpListener, TcpStream};
use weir_config::HostPort;

use crate::peers::Cluster;

/// Opens client connections to this node and the others, for Kafka's protocol or an enabled gateway.
pub struct InternalClient {
    node_id: i32,
    cluster: Option<Arc<Cluster>>,
    accept: Box<dyn Fn(std::net::TcpStream) + Send + Sync>,
}

#[derive(Debug)]
struct NodeBootstrapConnector(Arc<InternalClient>, i32);

impl InternalClient {
    /// `accept` serves a local connection with a node's identity.
    pub fn new(
        node_id: i32,
        cluster: Option<Arc<Cluster>>,
        accept: impl Fn(std::net::TcpStream) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let accept = Box::new(accept);
        Arc::new(InternalClient {
            node_id,
            cluster,
            accept,
        })
    }

    /// Creates a Kafka client with this client id and request timeout.
    pub async fn kafka(self: &Arc<Self>, name: &str, timeout: Duration) -> Result<Arc<client::Cluster>, ClientError> {
        client::Cluster::connect_by(options(name, timeout), Some(self.clone())).await
    }

    /// Like [`Self::kafka`], but bootstraps from `broker` instead of this node.
    pub async fn kafka_at(
        self: &Arc<Self>,
        broker: i32,
        name: &str,
        timeout: Duration,
    ) -> Result<Arc<client::Cluster>, ClientError> {
        let connector = Arc::new(NodeBootstrapConnector(self.clone(), broker));
        client::Cluster::connect_by(options(name, timeout), Some(connector)).await
    }

    /// Completes when the link to a node has stalled, so that a connection just opened to it must be closed.
    pub async fn stalled(&self, node_id: i32) -> io::Error {
        match &self.cluster {
            Some(cluster) => cluster.wait_for_stall(node_id).await,
            None => std::future::pending().await,
        }
    }

    /// Opens a loopback connection to this node.
    pub async fn here(&self) -> io::Result<Stream> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let client = TcpStream::connect(listener.local_addr()?).await?;
        let client_address = client.local_addr()?;
        // Drop connections from any other process that found the temporary port.
        let server = loop {
            match listener.accept().await? {
                (server, peer) if peer == client_address => break server,
                _ => {}
            }
        };
        client.set_nodelay(true)?;
        (self.accept)(server.into_std()?);
        Ok(Stream::Plain(client))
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

    fn has_stalled_since(&self, id: i32, opened: Instant) -> bool {
        self.cluster.as_ref().is_some_and(|it| it.has_stalled_since(id, opened))
    }
}

impl Way for NodeBootstrapConnector {
    fn reach(&self, id: Option<i32>) -> Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + '_>> {
        self.0.reach(id.or(Some(self.1)))
    }

    fn has_stalled_since(&self, id: i32, opened: Instant) -> bool {
        self.0.has_stalled_since(id, opened)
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
