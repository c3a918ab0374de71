//! The partitions whose batches are durable only in the ring. No I/O.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};

use storage::journal::GroupId;
use storage::log::AppendedRange;

use crate::store::partition::Partition;

/// Keeps the ring from being freed beyond `first`.
#[derive(Clone)]
pub(super) struct Pin {
    pub(super) partition: Weak<Partition>,
    /// Some of the partition's batches in the ring. All its unsynced batches are in the same segment.
    pub(super) batches: AppendedRange,
    /// The ring position of the partition's first pinned frame.
    first: u64,
    last: u64,
    /// The bytes that were added since its tail was last due to be written.
    collected: u64,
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

    pub(super) fn get(&self, group: GroupId) -> Option<&Pin> {
        self.0.get(&group)
    }

    pub(super) fn groups(&self) -> Vec<GroupId> {
        self.0.keys().copied().collect()
    }

    /// The position up to which the ring may be freed, if anything limits it.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.0.values().map(|pin| pin.first).min()
    }

    /// Whether these partitions can be pinned, with at most `max` pins in all. A closed earlier instance of a partition holds its pin
    /// until its own segment is synced.
    pub(super) fn can_pin<'a>(&self, mut partitions: impl Iterator<Item = &'a Arc<Partition>>, max: usize) -> bool {
        let mut count = self.len();
        partitions.all(|partition| match self.0.get(&partition.id) {
            Some(pin) => pin.partition.as_ptr() == Arc::as_ptr(partition),
            None => {
                count += 1;
                count <= max
            }
        })
    }

    /// Pins the frame at `position`. If the partition has collected `piece_bytes` before these batches, returns how many.
    pub(super) fn add(
        &mut self,
        partition: &Arc<Partition>,
        batches: &AppendedRange,
        position: u64,
        piece_bytes: u64,
    ) -> Option<u64> {
        let pin = match self.0.entry(partition.id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(Pin {
                partition: Arc::downgrade(partition),
                batches: batches.clone(),
                first: position,
                last: position,
                collected: 0,
            }),
        };
        pin.last = position;
        if !pin.batches.is_in_segment_of(batches) {
            pin.batches = batches.clone();
        }
        let piece = (pin.collected >= piece_bytes.max(1)).then(|| std::mem::take(&mut pin.collected));
        pin.collected += batches.bytes();
        piece
    }

    /// Unpins a partition's frames below `position`, after their batches were synced in its segment.
    pub(super) fn unpin_below(&mut self, group: GroupId, partition: *const Partition, position: u64) {
        let Some(pin) = self.0.get_mut(&group).filter(|pin| pin.partition.as_ptr() == partition) else {
            return;
        };
        (pin.first, pin.collected) = (pin.first.max(position), 0);
        if pin.last < position {
            self.0.remove(&group);
        }
    }

    pub(super) fn remove(&mut self, group: GroupId) {
        self.0.remove(&group);
    }
}
