//! Connections between the nodes of a cluster.
//!
//! Each node dials each other. A connection is either a stream, on which only who dialled sends ([`dial`], [`listen`]), or a call,
//! a question and its answer ([`call`]), or it has what clients ask ([`clients`]), or brokers for their transactions ([`brokers`]). Who is spoken to is proven by a common secret ([`handshake`], [`secret`]).
//! All of them are encrypted where Kafka's settings ask for TLS between nodes ([`keys`], [`wire`]). Where a link is cut they go through a third node ([`relay`]).

mod bootstrap;
mod brokers;
mod call;
mod clients;
mod cluster;
mod dial;
mod files;
mod forwarded;
mod handshake;
mod keys;
mod listen;
mod relay;
mod secret;
mod table_rpc;
mod wire;

pub use brokers::Lane;
pub use call::RequestOrigin;
pub use clients::ByCluster;
pub use cluster::PEER_LISTENER;
pub use cluster::{Cluster, ClusterError, Forwarded, Joined};
pub use forwarded::ForwardedRequests;
pub use keys::Session;
