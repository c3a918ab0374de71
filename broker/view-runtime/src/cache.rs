//! Caches the changes that each source batch maps to, so that the batch is parsed once for all partitions of a view. A
//! miss costs only CPU.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use storage::memory::Budget;
use uuid::Uuid;
use weir_view::MappedBatch;

const MIN_BYTES: usize = 2 << 20;
/// A view's partitions read a batch at about the same time, so older entries would only fill the cache.
const MAX_AGE_MS: u64 = 60_000;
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
    /// The key, size and insertion time of each entry, oldest first.
    queue: VecDeque<(Key, usize, u64)>,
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

    pub(super) fn insert(&self, key: Key, batch: Arc<MappedBatch>, bytes: usize, now_ms: u64) {
        let mut entries = self.entries.lock();
        entries.batches.insert(key, batch);
        entries.queue.push_back((key, bytes, now_ms));
        entries.bytes += bytes;
        while let Some(&(oldest, bytes, inserted_ms)) = entries.queue.front()
            && (entries.bytes > self.capacity || inserted_ms + MAX_AGE_MS < now_ms)
        {
            entries.queue.pop_front();
            entries.batches.remove(&oldest);
            entries.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_by_age_and_by_size() {
        let cache = BatchCache::new(0);
        let key = |offset: i64| (Uuid::nil(), 0, offset, 0);
        let batch = Arc::new(MappedBatch::new(0..1, 0, false));
        let cached = || [0, 1, 2, 3].map(|offset| cache.get(&key(offset)).is_some());
        cache.insert(key(0), batch.clone(), 1, 0);
        cache.insert(key(1), batch.clone(), 1, 1);
        cache.insert(key(2), batch.clone(), 1, MAX_AGE_MS + 1);
        assert_eq!(cached(), [false, true, true, false]);
        cache.insert(key(3), batch, cache.capacity - 1, MAX_AGE_MS + 1);
        assert_eq!(cached(), [false, false, true, true]);
    }
}
