//! The partitions for which a group has, or may have, a state in `__share_group_state`.
//!
//! Invariant: a topic is listed here before a state of it is asked for, and until all of them are deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::group::topics::TopicPartition;

/// What a topic takes beside its name, in memory and in the record, about.
const TOPIC_BYTES: usize = 200;
/// The same for a partition.
const PARTITION_BYTES: usize = 16;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct States {
    /// Asked for, and not known to be made.
    pub(crate) initializing: BTreeMap<Uuid, Listed>,
    pub(crate) initialized: BTreeMap<Uuid, Listed>,
    /// Topics, with their names, whose states are to go.
    pub(crate) deleting: BTreeMap<Uuid, Arc<str>>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Listed {
    pub(crate) name: Arc<str>,
    pub(crate) partitions: BTreeSet<i32>,
}

impl States {
    pub(super) fn is_initialized(&self, partition: TopicPartition) -> bool {
        has(&self.initialized, partition)
    }

    pub(super) fn is_initializing(&self, partition: TopicPartition) -> bool {
        has(&self.initializing, partition)
    }

    /// The topics of all three lists; one may come twice.
    pub(super) fn topics(&self) -> impl Iterator<Item = Uuid> {
        let listed = self.initializing.keys().chain(self.initialized.keys());
        listed.chain(self.deleting.keys()).copied()
    }

    pub(super) fn has_topic(&self, id: Uuid) -> bool {
        self.initializing.contains_key(&id) || self.initialized.contains_key(&id) || self.deleting.contains_key(&id)
    }

    /// A partition's state is about to be asked for.
    pub(super) fn begin(&mut self, name: &Arc<str>, (id, index): TopicPartition) {
        if !self.is_initialized((id, index)) {
            add(&mut self.initializing, name, (id, index));
        }
    }

    /// It is made. Nothing is noted of a topic that was forgotten meanwhile.
    pub(super) fn made(&mut self, (id, index): TopicPartition) {
        let Some(listed) = self.initializing.get_mut(&id) else {
            return;
        };
        if listed.partitions.remove(&index) {
            add(&mut self.initialized, &listed.name, (id, index));
        }
        if listed.partitions.is_empty() {
            self.initializing.remove(&id);
        }
    }

    /// A topic's states are to go.
    pub(super) fn doom(&mut self, id: Uuid) {
        let (initializing, initialized) = (self.initializing.remove(&id), self.initialized.remove(&id));
        if let Some(listed) = initialized.or(initializing) {
            self.deleting.insert(id, listed.name);
        }
    }

    /// They are gone, or the topic is.
    pub(super) fn forget(&mut self, id: Uuid) {
        self.initializing.remove(&id);
        self.initialized.remove(&id);
        self.deleting.remove(&id);
    }

    /// What the lists take.
    pub(super) fn bytes(&self) -> usize {
        let listed = self.initializing.values().chain(self.initialized.values());
        let listed = listed.map(|listed| topic_bytes(&listed.name, listed.partitions.len()));
        listed
            .chain(self.deleting.values().map(|name| topic_bytes(name, 0)))
            .sum()
    }
}

/// What a topic takes in a list, with so many partitions.
pub(super) fn topic_bytes(name: &str, partitions: usize) -> usize {
    TOPIC_BYTES + 2 * name.len() + partitions * PARTITION_BYTES
}

fn has(list: &BTreeMap<Uuid, Listed>, (id, index): TopicPartition) -> bool {
    list.get(&id).is_some_and(|listed| listed.partitions.contains(&index))
}

fn add(list: &mut BTreeMap<Uuid, Listed>, name: &Arc<str>, (id, index): TopicPartition) {
    let listed = list.entry(id).or_insert_with(|| Listed {
        name: Arc::clone(name),
        partitions: BTreeSet::new(),
    });
    listed.partitions.insert(index);
}
