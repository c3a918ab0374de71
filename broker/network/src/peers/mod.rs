//! Connections between the nodes of a cluster.
//!
//! Each node dials each other. A connection is either a stream, on which only who dialled sends ([`dial`], [`listen`]), or a call,
//! a question and its answer ([`call`]), or it has what clients ask ([`client_forwarding`]), or brokers for their transactions
//! ([`brokers`]). Who is spoken to is proven by a common secret ([`handshake`], [`secret`]). All of them are encrypted where
//! Kafka's settings ask for TLS between nodes ([`credentials`], [`socket`]). Where a link is cut they go through a third node
//! ([`relay`]). The same port is Kafka's controller listener ([`admin_clients`]).

mod admin_clients;
mod bootstrap;
mod brokers;
mod call;
mod client_forwarding;
mod cluster;
mod credentials;
mod dial;
mod file_transfer;
mod forwarded;
mod handshake;
mod listen;
mod relay;
mod secret;
mod socket;
mod stalls;
mod table_rpc;
mod view_rpc;

pub use brokers::Lane;
pub use call::RequestOrigin;
pub use client_forwarding::ByCluster;
pub use cluster::PEER_LISTENER;
pub use cluster::{Cluster, ClusterError, Forwarded, Joined};
pub use credentials::Session;
pub use forwarded::ForwardedRequests;
