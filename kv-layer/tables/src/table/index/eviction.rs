//! Evicts indexes when memory is short. Queries then scan the table, with the same results.
//!
//! Invariant: an index that enforces a unique constraint is never evicted. A constraint is added before it asks for its index, and
//! eviction checks for one under the lock of the index list. So either the index stays, or the constraint builds it again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use model::{Error, Result};

use super::IndexDefinition;
use crate::store::{CacheHolder, CachePriority, EvictableCache, IndexKind};
use crate::table::Table;

/// An index that did not fit is not built again for this long.
const REBUILD_DELAY_MS: u64 = 60_000;

impl CacheHolder for Table {
    fn caches(self: Arc<Self>) -> Vec<EvictableCache> {
        // An index may have become unique, or ceased to be, since the last write.
        self.update_memory_reservation();
        let mut caches = self.text_caches();
        caches.extend(self.history_cache());
        for definition in self.indexes.definitions() {
            let (table, priority) = (self.clone(), self.cache_priority(&definition.kind));
            if priority < CachePriority::Required {
                caches.push(EvictableCache {
                    priority,
                    idle_ms: self.idle_ms(&definition.used_ms),
                    evict: Box::new(move || table.evict_index(&definition)),
                });
            }
        }
        caches
    }
}

impl Table {
    /// Builds an index if necessary, and returns `false` if there is no memory for it.
    pub(crate) async fn try_build_index(self: &Arc<Self>, kind: &IndexKind) -> Result<bool> {
        match self.build_index(kind).await {
            Err(Error::Full(_)) => Ok(false),
            built => built.map(|()| true),
        }
    }

    /// The approximate bytes of the unique indexes, and of the others.
    pub(crate) fn index_sizes(&self) -> (usize, usize) {
        if !self.indexes.has_any() {
            return (0, 0);
        }
        let (mut unique, mut cached) = (0, self.indexes.loading.load(Relaxed));
        for index in self.indexes.list.read().iter() {
            match self.cache_priority(&index.definition.kind) {
                CachePriority::Required => unique += index.blocks.size(),
                _ => cached += index.blocks.size(),
            }
        }
        (unique, cached)
    }

    /// Fails if an index that is being built may not grow further.
    pub(super) fn check_index_memory(&self, kind: &IndexKind) -> Result<()> {
        self.update_memory_reservation();
        match self.cache_priority(kind) {
            CachePriority::Required => self.memory().check_limit(),
            priority if self.memory().make_room(0, priority) => Ok(()),
            _ => Err(self.mark_evicted(kind)),
        }
    }

    /// Fails if it is too early to build an evicted index again.
    pub(super) fn check_rebuild_delay(&self, kind: &IndexKind) -> Result<()> {
        let mut evicted = self.indexes.evicted.lock();
        evicted.retain(|(_, at_ms)| self.node.clock().monotonic_ms() < at_ms + REBUILD_DELAY_MS);
        match evicted.iter().any(|(other, _)| other == kind) && self.cache_priority(kind) < CachePriority::Required {
            true => Err(out_of_memory_error(kind)),
            false => Ok(()),
        }
    }

    /// Delays the next build, and returns the error for the waiters of the current one.
    pub(super) fn mark_evicted(&self, kind: &IndexKind) -> Error {
        self.indexes
            .evicted
            .lock()
            .push((kind.clone(), self.node.clock().monotonic_ms()));
        tracing::warn!(partition = %self.partition, index = %kind,
            "no memory for an index, so its queries scan the table; raise weir.tables.memory.bytes");
        out_of_memory_error(kind)
    }

    /// Records a use of an index.
    pub(super) fn mark_index_used(&self, used_ms: &AtomicU64) {
        used_ms.store(self.node.clock().monotonic_ms(), Relaxed);
    }

    pub(super) fn idle_ms(&self, used_ms: &AtomicU64) -> u64 {
        self.node.clock().monotonic_ms().saturating_sub(used_ms.load(Relaxed))
    }

    pub(super) fn cache_priority(&self, kind: &IndexKind) -> CachePriority {
        match kind {
            IndexKind::Keys => CachePriority::Implicit,
            _ if self.uniques.0.load().iter().any(|constraint| constraint.kind == *kind) => CachePriority::Required,
            IndexKind::Fields(_) => CachePriority::Declared,
        }
    }

    fn evict_index(&self, definition: &Arc<IndexDefinition>) {
        let kind = &definition.kind;
        self.remove_index(definition, || {
            (self.cache_priority(kind) < CachePriority::Required).then(|| self.mark_evicted(kind))
        });
    }
}

fn out_of_memory_error(kind: &IndexKind) -> Error {
    Error::Full(format!("index {kind} does not fit weir.tables.memory.bytes"))
}
