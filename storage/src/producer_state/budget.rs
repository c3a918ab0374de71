//! The limit on the producers that all logs of a node track together.
//!
//! Invariant: every producer of every [`ProducerStates`](super::ProducerStates) that shares the budget counts until it is removed.
//! Records already in a log are always tracked, even over the limit: only new producers are rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A producer limit and the current count. Clones share the count.
#[derive(Debug, Clone)]
pub struct ProducerBudget {
    max: usize,
    used: Arc<AtomicUsize>,
}

impl ProducerBudget {
    pub fn new(max: usize) -> Self {
        ProducerBudget {
            max,
            used: Arc::default(),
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
