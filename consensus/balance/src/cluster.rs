//! The planner's input.

/// Brokers and the replicas on them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cluster {
    /// A broker that has replicas but is not listed here counts as [unavailable](BrokerState::Unavailable).
    pub brokers: Vec<Broker>,
    pub topics: Vec<Topic>,
    /// Brokers whose bytes differ by no more than this, or than a tenth of the mean, count as equal.
    pub byte_tolerance: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    /// All brokers without a rack count as one rack.
    pub rack: Option<String>,
    pub state: BrokerState,
    /// The disk space available for new replicas, in bytes. Negative if the broker is already too full.
    pub room: i64,
}

/// Whether replicas may move to or from a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerState {
    /// Gets an equal share of the replicas.
    Active,
    /// Cordoned or dead: all replicas should move away.
    Leaving,
    /// Keeps its replicas and gets no new ones.
    Unavailable,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    pub partitions: Vec<Partition>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partition {
    /// Distinct broker ids, the preferred leader first.
    pub replicas: Vec<i32>,
    /// Whether the last replica is a tie-breaker, which never becomes the preferred leader. It stays last.
    pub has_tie_breaker: bool,
    /// The size of one replica.
    pub bytes: u64,
    /// A pinned partition is never changed, but still counts towards its brokers' load.
    pub pinned: bool,
}
