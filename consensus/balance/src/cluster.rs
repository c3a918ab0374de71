//! The planner's input.

/// Brokers and the replicas on them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The brokers. One that a partition names but this list does not is [unavailable](BrokerState::Unavailable).
    pub brokers: Vec<Broker>,
    /// The topics.
    pub topics: Vec<Topic>,
    /// Brokers whose bytes differ by no more than this, or than a tenth of the mean, count as equal.
    pub byte_tolerance: u64,
}

/// A broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Its `node.id`.
    pub id: i32,
    /// Its rack. Brokers without one count as one rack.
    pub rack: Option<String>,
    /// Whether it gives and takes replicas.
    pub state: BrokerState,
    /// The bytes that it may still take. Negative if it is already too full.
    pub room: i64,
}

/// Whether a broker gives and takes replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerState {
    /// It is to have its share.
    Active,
    /// It is to have no replicas: it is cordoned or dead.
    Leaving,
    /// It keeps its replicas and gets no others.
    Unavailable,
}

/// A topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    /// Whether all its replicas on one broker must move together, as those of a table must.
    pub together: bool,
    /// Its partitions.
    pub partitions: Vec<Partition>,
}

/// A partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partition {
    /// Distinct broker ids, the preferred leader first.
    pub replicas: Vec<i32>,
    /// Whether the last replica is a tie-breaker, which never becomes the preferred leader. It stays last.
    pub has_tie_breaker: bool,
    /// The size of one replica.
    pub bytes: u64,
    /// Whether it must stay as it is. It still counts for its brokers.
    pub pinned: bool,
}
