//! The memory budget for the committed offsets and names of all groups.
//!
//! Invariant: every committed offset and every group is charged. At the limit, a commit is accepted only if it is no
//! larger than the offset it replaces, so that existing consumers can continue.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::member_memory::MemoryCharge;
use weir_metrics::{Limit, LimitCounters, Usage};

/// Limit and usage of offset memory. Clones share the usage counter.
#[derive(Debug, Clone)]
pub struct OffsetMemory {
    max: usize,
    used: Arc<AtomicUsize>,
    limits: Arc<LimitCounters>,
}

impl Default for OffsetMemory {
    /// 32 MiB.
    fn default() -> Self {
        Self::new(32 << 20)
    }
}

impl OffsetMemory {
    /// `max` is `weir.max.offsets.bytes`.
    pub fn new(max: usize) -> Self {
        Self {
            max,
            used: Arc::default(),
            limits: Arc::default(),
        }
    }

    /// Returns this budget with rejections counted in `limits`.
    #[must_use]
    pub fn counted_in(self, limits: Arc<LimitCounters>) -> Self {
        Self { limits, ..self }
    }

    /// Whether `bytes` more fit in the budget. If not, counts a rejection.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        let fits = bytes == 0 || self.used.load(Ordering::Relaxed).saturating_add(bytes) <= self.max;
        if !fits {
            self.limits.reached(Limit::MaxOffsetsBytes);
        }
        fits
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            limit: Limit::MaxOffsetsBytes,
            used: self.used.load(Ordering::Relaxed),
            max: self.max,
        }
    }

    /// Creates an empty charge against this budget.
    pub(crate) fn new_charge(&self) -> MemoryCharge {
        MemoryCharge::new(&self.used)
    }
}
