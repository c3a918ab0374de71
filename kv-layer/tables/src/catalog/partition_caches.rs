//! Keeps idle topic handles from holding the memory and files of tables that were deleted or have moved away.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::LocalPartitions;

type Cache = Mutex<Option<Arc<LocalPartitions>>>;

/// The caches of the [long-lived](crate::Topic::long_lived) handles.
#[derive(Default)]
pub(crate) struct PartitionCaches(Mutex<Vec<Weak<Cache>>>);

impl PartitionCaches {
    pub(crate) fn register(&self, cache: &Arc<Cache>) {
        let mut caches = self.0.lock();
        if caches.len() == caches.capacity() {
            caches.retain(|cache| cache.strong_count() > 0);
            // Leaves room, so that the search costs constant time per registration.
            let live = caches.len();
            caches.reserve(live);
        }
        caches.push(Arc::downgrade(cache));
    }

    pub(super) fn release_retired_tables(&self) {
        let caches = Vec::from_iter(self.0.lock().iter().filter_map(Weak::upgrade));
        for cache in caches {
            let mut cache = cache.lock();
            if let Some(remaining) = cache.as_ref().and_then(|local| local.without_retired_tables()) {
                *cache = Some(Arc::new(remaining));
            }
        }
    }
}
