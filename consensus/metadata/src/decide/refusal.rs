//! Why a change of the metadata is refused.

/// Of which kind a refusal is: a protocol has a code for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// It makes no sense as it is asked.
    Request,
    /// A topic may not have this name.
    TopicName,
    /// There is a topic of this name.
    TopicExists,
    /// There is no such topic.
    NoTopic,
    /// A property may not have this value, or does not exist.
    Config,
    /// A number of partitions that cannot be.
    Partitions,
    /// More replicas than there can be, or none.
    ReplicationFactor,
    /// Brokers that cannot hold a partition.
    ReplicaAssignment,
    /// More than a limit allows.
    Limit,
    /// Nothing is wrong with it, and it cannot be done.
    Failed,
}

/// Why something is refused, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// Its kind.
    pub kind: RefusalKind,
    /// A sentence for the user.
    pub message: String,
}

impl Refusal {
    /// A refusal with its sentence.
    pub fn new(kind: RefusalKind, message: impl Into<String>) -> Self {
        Refusal {
            kind,
            message: message.into(),
        }
    }

    /// There is no topic of that name, told in words that scripts look for.
    pub fn no_topic(name: &str) -> Self {
        let message = format!("Topic '{name}' does not exist: this server does not host this topic-partition.");
        Self::new(RefusalKind::NoTopic, message)
    }

    /// With one more sentence.
    pub(super) fn and(mut self, sentence: &str) -> Self {
        self.message.push(' ');
        self.message.push_str(sentence);
        self
    }
}
