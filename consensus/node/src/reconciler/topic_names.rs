//! Which topics have the name of an earlier, deleted topic. Rebuilt at each start from the metadata log, which is kept whole.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use parking_lot::Mutex;
use uuid::Uuid;

use crate::metadata::record::Record;

/// The first topic that had each name. Names are kept as hashes: a collision only reports a reuse that was none.
#[derive(Debug, Default)]
pub(crate) struct TopicNames(Mutex<BTreeMap<u64, Uuid>>);

impl TopicNames {
    /// Takes a committed record. Seeing one again changes nothing.
    pub(crate) fn see(&self, record: &Record) {
        if let Record::Topic(created) = record {
            self.0.lock().entry(hash(&created.name)).or_insert(created.topic_id);
        }
    }

    /// Whether an earlier topic had the name of this one.
    pub(crate) fn is_reused(&self, name: &str, id: Uuid) -> bool {
        self.0.lock().get(&hash(name)).is_some_and(|first| *first != id)
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}
