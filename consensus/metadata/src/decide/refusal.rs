//! Errors of rejected metadata changes.

/// The error category, which each protocol maps to its own error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The request is invalid.
    Request,
    /// The topic name is invalid.
    TopicName,
    TopicExists,
    /// There is no such topic.
    NoTopic,
    /// An unknown property or an invalid value.
    Config,
    /// The partition count is invalid.
    Partitions,
    /// The replication factor is below 1 or exceeds the available brokers.
    ReplicationFactor,
    /// The replica assignment is invalid.
    ReplicaAssignment,
    /// A limit would be exceeded.
    Limit,
    /// The request is valid but could not be carried out.
    Failed,
}

/// A rejected metadata change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub kind: RefusalKind,
    /// Tells the user the cause and the remedy.
    pub message: String,
}

impl Refusal {
    pub fn new(kind: RefusalKind, message: impl Into<String>) -> Self {
        Refusal {
            kind,
            message: message.into(),
        }
    }

    /// An unknown topic. Scripts match on this wording.
    pub fn no_topic(name: &str) -> Self {
        let message = format!("Topic '{name}' does not exist: this server does not host this topic-partition.");
        Self::new(RefusalKind::NoTopic, message)
    }

    /// Appends a sentence to the message.
    pub(super) fn with_note(mut self, sentence: &str) -> Self {
        self.message.push(' ');
        self.message.push_str(sentence);
        self
    }
}
