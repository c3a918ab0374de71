//! Plans the replica moves and leader changes that balance a cluster. Pure and deterministic.

#![forbid(unsafe_code)]

mod cluster;

pub use cluster::{Broker, BrokerState, Cluster, Partition, Topic};
