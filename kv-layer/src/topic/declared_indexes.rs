//! A program creates the indexes that its row type declares only once, so that an operator can drop one.

use parking_lot::Mutex;
use uuid::Uuid;

use super::Topic;

/// The id of the topic for which the declared indexes were created. A recreated topic has a new id.
#[derive(Debug, Default)]
pub struct DeclaredIndexes(Mutex<Option<Uuid>>);

impl DeclaredIndexes {
    /// To this one, if to any.
    pub fn new(topic: Option<Uuid>) -> Self {
        DeclaredIndexes(Mutex::new(topic))
    }

    /// The topic.
    pub fn id(&self) -> Option<Uuid> {
        *self.0.lock()
    }

    pub(super) fn note(&self, topic: Option<Uuid>) {
        *self.0.lock() = topic;
    }
}

impl Topic {
    /// Whether it has had its indexes from here: then it may lack one on purpose.
    pub(super) fn is_given(&self) -> bool {
        let id = self.tables.id_of(&self.name);
        id.is_some() && self.given.id() == id
    }
}
