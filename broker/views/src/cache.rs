//! Caches the changes that each source batch maps to, so that the batch is parsed once for all partitions of a view. A
//! miss costs only CPU.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use storage::memory::Budget;
use uuid::Uuid;
use weir_view::MappedBatch;

const MIN_BYTES: usize = 2 << 20;
const READ_LOCK_STRIPES: usize = 64;

/// The view's id, the source partition, and the batch's base offset and CRC.
pub(super) type Key = (Uuid, i32, i64, u32);

/// Evicts the oldest entries first.
pub(super) struct BatchCache {
    capacity: usize,
    entries: Mutex<Entries>,
    read_locks: [Mutex<()>; READ_LOCK_STRIPES],
}

#[derive(Default)]
struct Entries {
    batches: HashMap<Key, Arc<MappedBatch>>,
    sizes: VecDeque<(Key, usize)>,
    bytes: usize,
}

impl BatchCache {
    /// `table_bytes` is the limit of the tables' memory.
    pub(super) fn new(table_bytes: usize) -> Self {
        BatchCache {
            capacity: Budget::ViewCache.bytes().min((table_bytes / 16).max(MIN_BYTES)),
            entries: Mutex::default(),
            read_locks: std::array::from_fn(|_| Mutex::default()),
        }
    }

    /// All partitions of a view wake for the same records. With this lock one maps them, and the others find them cached.
    pub(super) fn lock_source(&self, view: Uuid, partition: i32) -> MutexGuard<'_, ()> {
        self.read_locks[(view.as_u128() as usize).wrapping_add(partition as usize) % READ_LOCK_STRIPES].lock()
    }

    pub(super) fn get(&self, key: &Key) -> Option<Arc<MappedBatch>> {
        self.entries.lock().batches.get(key).cloned()
    }

    pub(super) fn insert(&self, key: Key, batch: Arc<MappedBatch>, bytes: usize) {
        let mut entries = self.entries.lock();
        entries.batches.insert(key, batch);
        entries.sizes.push_back((key, bytes));
        entries.bytes += bytes;
        while entries.bytes > self.capacity
            && let Some((oldest, bytes)) = entries.sizes.pop_front()
        {
            entries.batches.remove(&oldest);
            entries.bytes -= bytes;
        }
    }
}
