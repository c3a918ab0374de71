//! The partitions of this node, found by topic name or id without a lock.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use storage::journal::GroupId;
use uuid::Uuid;

use super::Partition;

/// A topic's partitions on this node.
#[derive(Debug, Clone)]
pub struct LocalTopic {
    pub name: Arc<str>,
    pub id: Uuid,
    pub partitions: BTreeMap<i32, Arc<Partition>>,
}

/// A snapshot of all topics with partitions on this node.
#[derive(Debug, Clone, Default)]
pub struct Topics {
    by_id: BTreeMap<Uuid, Arc<LocalTopic>>,
    ids: BTreeMap<Arc<str>, Uuid>,
}

/// The current [`Topics`], replaced atomically on each change.
#[derive(Debug, Default)]
pub struct TopicMap(ArcSwap<Topics>);

impl TopicMap {
    /// The current snapshot, for short-lived use.
    pub fn load(&self) -> Guard<Arc<Topics>> {
        self.0.load()
    }

    /// The current snapshot, for long-lived use.
    pub fn load_full(&self) -> Arc<Topics> {
        self.0.load_full()
    }

    /// Copy-on-write update. Callers must not run concurrently.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Topics)) {
        let mut topics = Topics::clone(&self.0.load());
        change(&mut topics);
        self.0.store(Arc::new(topics));
    }

    pub(crate) fn remove(&self, id: GroupId) {
        self.update(|topics| topics.remove_partition(id));
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        self.load().by_name(topic)?.partitions.get(&index).cloned()
    }

    pub fn partition_by_id(&self, topic: Uuid, index: i32) -> Option<Arc<Partition>> {
        self.load().by_id(topic)?.partitions.get(&index).cloned()
    }
}

impl Topics {
    pub fn by_name(&self, name: &str) -> Option<&Arc<LocalTopic>> {
        self.by_id.get(self.ids.get(name)?)
    }

    pub fn by_id(&self, id: Uuid) -> Option<&Arc<LocalTopic>> {
        self.by_id.get(&id)
    }

    /// The local replica of a partition.
    pub(crate) fn partition(&self, id: GroupId) -> Option<&Arc<Partition>> {
        self.by_id(id.topic_id)?.partitions.get(&id.partition)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<LocalTopic>> {
        self.by_id.values()
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.by_id.values().flat_map(|topic| topic.partitions.values())
    }

    pub(crate) fn partitions_in(&self, dir: &crate::store::dirs::LogDir) -> impl Iterator<Item = &Arc<Partition>> {
        let index = dir.index;
        self.partitions().filter(move |it| it.dir().index == index)
    }

    pub(crate) fn insert(&mut self, partition: Arc<Partition>) {
        let topic = self.by_id.entry(partition.id.topic_id).or_insert_with(|| {
            Arc::new(LocalTopic {
                name: partition.topic.clone(),
                id: partition.id.topic_id,
                partitions: BTreeMap::new(),
            })
        });
        Arc::make_mut(topic)
            .partitions
            .insert(partition.id.partition, partition.clone());
        self.ids.insert(partition.topic.clone(), partition.id.topic_id);
    }

    /// Removes a partition but keeps its topic's entry.
    pub(crate) fn remove_partition(&mut self, id: GroupId) {
        if let Some(topic) = self.by_id.get_mut(&id.topic_id) {
            Arc::make_mut(topic).partitions.remove(&id.partition);
        }
    }

    pub(crate) fn remove(&mut self, id: Uuid) -> Option<Arc<LocalTopic>> {
        let topic = self.by_id.remove(&id)?;
        if self.ids.get(&topic.name) == Some(&id) {
            self.ids.remove(&topic.name);
        }
        Some(topic)
    }
}
