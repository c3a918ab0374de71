//! The limit on the producers that all logs of a node track together.
//!
//! Invariant: every producer of every [`ProducerStates`](super::ProducerStates) that shares the budget counts until it is removed.
//! Records already in a log are always tracked, even over the limit: only new producers are rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Eviction starts at the first percentage of the limit, and ends at the second. The rest is for the producers that arrive until
/// the next pass.
const EVICTION_PERCENT: (usize, usize) = (80, 70);

/// A producer limit and the current count. Clones share the count.
#[derive(Debug, Clone)]
pub struct ProducerBudget {
    max: usize,
    used: Arc<AtomicUsize>,
    evicted: Arc<AtomicU64>,
}

impl ProducerBudget {
    /// Approximate memory per producer and partition, with the unused part of its tree node.
    pub const ENTRY_BYTES: usize = 320;

    pub fn new(max: usize) -> Self {
        ProducerBudget {
            max,
            used: Arc::default(),
            evicted: Arc::default(),
        }
    }

    pub fn max(&self) -> usize {
        self.max
    }

    /// Number of producers currently tracked.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Whether the limit is reached.
    pub fn is_full(&self) -> bool {
        self.used() >= self.max
    }

    /// Number of producers that were removed before `producer.id.expiration.ms`, to make room.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    pub(super) fn record_evictions(&self, count: usize) {
        self.evicted.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Near the limit, frees room by calling `evict` with each of `logs` and ever shorter idle times in milliseconds. The producers
    /// that have been idle longest thus go first, whichever log has them.
    pub fn make_room<L>(&self, logs: &[L], expiration_ms: i64, mut evict: impl FnMut(&L, i64)) {
        let is_above = |percent: usize| self.used().saturating_mul(100) > self.max.saturating_mul(percent);
        let (start, end) = EVICTION_PERCENT;
        if !is_above(start) {
            return;
        }
        for idle_ms in super::eviction_idle_times(expiration_ms) {
            for log in logs.iter().take_while(|_| is_above(end)) {
                evict(log, idle_ms);
            }
        }
    }
}

impl Default for ProducerBudget {
    /// A budget without a limit.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl PartialEq for ProducerBudget {
    /// Whether both share the same counter and limit.
    fn eq(&self, other: &Self) -> bool {
        self.max == other.max && Arc::ptr_eq(&self.used, &other.used)
    }
}

/// One log's part of the count, released on drop.
#[derive(Debug)]
pub(super) struct BudgetUsage {
    budget: ProducerBudget,
    count: usize,
}

impl BudgetUsage {
    pub(super) fn new(budget: ProducerBudget) -> Self {
        BudgetUsage { budget, count: 0 }
    }

    pub(super) fn budget(&self) -> &ProducerBudget {
        &self.budget
    }

    pub(super) fn set(&mut self, count: usize) {
        // Apply only the difference: even a momentary overcount could reject a producer.
        if count > self.count {
            self.budget.used.fetch_add(count - self.count, Ordering::Relaxed);
        } else {
            self.budget.used.fetch_sub(self.count - count, Ordering::Relaxed);
        }
        self.count = count;
    }
}

impl Clone for BudgetUsage {
    fn clone(&self) -> Self {
        let mut usage = BudgetUsage::new(self.budget.clone());
        usage.set(self.count);
        usage
    }
}

impl Drop for BudgetUsage {
    fn drop(&mut self) {
        self.set(0);
    }
}
