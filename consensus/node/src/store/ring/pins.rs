//! The partitions whose batches are durable only in the ring. No I/O.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use storage::journal::GroupId;
use storage::log::AppendedRange;

use crate::store::partition::Partition;

/// Keeps the ring from being freed beyond `first`.
#[derive(Clone)]
pub(super) struct Pin {
    pub(super) partition: Weak<Partition>,
    /// The partition's latest batches in the ring. All its unsynced batches are in the same segment.
    pub(super) batches: AppendedRange,
    /// The ring position of the partition's first pinned frame.
    first: u64,
    last: u64,
}

#[derive(Default)]
pub(super) struct Pins(BTreeMap<GroupId, Pin>);

impl Pins {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn contains(&self, group: GroupId) -> bool {
        self.0.contains_key(&group)
    }

    pub(super) fn batches_of(&self, group: GroupId) -> Option<AppendedRange> {
        self.0.get(&group).map(|pin| pin.batches.clone())
    }

    pub(super) fn all(&self) -> Vec<(GroupId, Pin)> {
        self.0.iter().map(|(group, pin)| (*group, pin.clone())).collect()
    }

    /// The position up to which the ring may be freed, if anything limits it.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.0.values().map(|pin| pin.first).min()
    }

    /// False while a closed earlier instance of the partition holds the pin, that is, until its own segment is synced.
    pub(super) fn can_pin(&self, partition: &Arc<Partition>) -> bool {
        let known = self.0.get(&partition.id);
        known.is_none_or(|pin| pin.partition.as_ptr() == Arc::as_ptr(partition))
    }

    pub(super) fn add(&mut self, partition: &Arc<Partition>, batches: &AppendedRange, position: u64) {
        let pin = Pin {
            partition: Arc::downgrade(partition),
            batches: batches.clone(),
            first: self.0.get(&partition.id).map_or(position, |pin| pin.first),
            last: position,
        };
        self.0.insert(partition.id, pin);
    }

    /// Unpins a partition's frames below `position`, after their batches were synced in its segment.
    pub(super) fn unpin_below(&mut self, group: GroupId, partition: *const Partition, position: u64) {
        let Some(pin) = self.0.get_mut(&group).filter(|pin| pin.partition.as_ptr() == partition) else {
            return;
        };
        pin.first = pin.first.max(position);
        if pin.last < position {
            self.0.remove(&group);
        }
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        self.0.remove(&group);
    }
}
