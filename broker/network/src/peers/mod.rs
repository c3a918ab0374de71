//! Connections between the nodes of a cluster.
//!
//! Each node dials every other node. A connection is a one-way message stream ([`dial`], [`listen`]), a single RPC
//! ([`call`]), or carries forwarded client requests ([`client_forwarding`]) or inter-broker Kafka requests
//! ([`pool`]). Nodes authenticate with a shared secret ([`handshake`], [`secret`]), and use TLS if Kafka's settings
//! require it between nodes ([`credentials`], [`socket`]). If a link is down, connections go through a third node
//! ([`relay`]). The peer port is also Kafka's controller listener ([`admin_clients`]).

mod admin_clients;
mod bootstrap;
mod call;
mod client_forwarding;
mod cluster;
mod credentials;
mod dial;
mod file_transfer;
mod forwarded;
mod handshake;
mod listen;
mod pool;
mod relay;
mod rpc;
mod secret;
mod socket;
mod stalls;
mod table_rpc;
mod view_rpc;

pub use call::RequestOrigin;
pub use client_forwarding::ByCluster;
pub use cluster::PEER_LISTENER;
pub use cluster::{Cluster, ClusterError, Forwarded, Joined};
pub use credentials::Session;
pub use forwarded::ForwardedRequests;
pub use pool::Lane;
