//! A program creates the indexes that its row type declares only once, so that an operator can drop one.

use parking_lot::Mutex;
use uuid::Uuid;

use super::Topic;

/// The id of the topic for which the declared indexes were created. A recreated topic has a new id.
#[derive(Debug, Default)]
pub struct DeclaredIndexes(Mutex<Option<Uuid>>);

impl DeclaredIndexes {
    /// `topic` is the id of the topic that already got the indexes, if any.
    pub fn new(topic: Option<Uuid>) -> Self {
        DeclaredIndexes(Mutex::new(topic))
    }

    /// The id of the topic that got the indexes, if any.
    pub fn id(&self) -> Option<Uuid> {
        *self.0.lock()
    }

    pub(super) fn set_topic_id(&self, topic: Option<Uuid>) {
        *self.0.lock() = topic;
    }
}

impl Topic {
    /// Whether this program has already created its indexes. A missing one may then have been dropped on purpose.
    pub(super) fn has_declared_indexes(&self) -> bool {
        let id = self.tables.topic_id_of(&self.name);
        id.is_some() && self.declared.id() == id
    }
}
