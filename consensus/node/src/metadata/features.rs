//! The features whose levels a cluster agrees on (KIP-584), as this release has them.
//!
//! A feature switches on protocols in clients and brokers: only what is served whole is listed. `metadata.version` says
//! in which schemas the metadata's records are written.

/// A feature, and the levels of it that are supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// Lowest level.
    pub min: i16,
    /// Highest level, at which a new cluster begins.
    pub max: i16,
}

/// From level 1 on groups may use the consumer protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";
/// From level 1 on there are share groups (KIP-932).
pub const SHARE_VERSION: &str = "share.version";
/// From level 1 on groups may use the streams protocol (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";
/// At level 2 clients leave it to the brokers to add partitions to a transaction, and each transaction has an epoch of its own (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Every feature of this release, ordered by name. Level 30 is Kafka's 4.3-IV0.
pub const SUPPORTED: [Feature; 5] = [
    Feature {
        name: GROUP_VERSION,
        min: 0,
        max: 1,
    },
    Feature {
        name: "metadata.version",
        min: 30,
        max: 30,
    },
    Feature {
        name: SHARE_VERSION,
        min: 0,
        max: 1,
    },
    Feature {
        name: STREAMS_VERSION,
        min: 0,
        max: 1,
    },
    Feature {
        name: TRANSACTION_VERSION,
        min: 0,
        max: 2,
    },
];
