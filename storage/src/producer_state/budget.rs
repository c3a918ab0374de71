//! The limit on the producers that all logs of a node track together.
//!
//! Invariant: every producer of every [`ProducerStates`](super::ProducerStates) that shares the budget counts until it is removed.
//! Records already in a log are always tracked, even over the limit: only new producers are rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit, and how many there are; clones are of the same room.
#[derive(Debug, Clone)]
pub struct ProducerBudget {
    max: usize,
    used: Arc<AtomicUsize>,
}

impl ProducerBudget {
    /// For so many producers.
    pub fn new(max: usize) -> Self {
        ProducerBudget {
            max,
            used: Arc::default(),
        }
    }

    /// The limit.
    pub fn max(&self) -> usize {
        self.max
    }

    /// Producers that are remembered.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Whether there is no room for another.
    pub fn is_full(&self) -> bool {
        self.used() >= self.max
    }
}

impl Default for ProducerBudget {
    /// Without a limit.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl PartialEq for ProducerBudget {
    /// Whether it is the same room.
    fn eq(&self, other: &Self) -> bool {
        self.max == other.max && Arc::ptr_eq(&self.used, &other.used)
    }
}

/// What one log takes of the room.
#[derive(Debug)]
pub(super) struct Share {
    room: ProducerBudget,
    count: usize,
}

impl Share {
    pub(super) fn of(room: ProducerBudget) -> Self {
        Share { room, count: 0 }
    }

    pub(super) fn room(&self) -> &ProducerBudget {
        &self.room
    }

    pub(super) fn set(&mut self, count: usize) {
        // Never more than there are, not even for a moment: somebody would be refused.
        if count > self.count {
            self.room.used.fetch_add(count - self.count, Ordering::Relaxed);
        } else {
            self.room.used.fetch_sub(self.count - count, Ordering::Relaxed);
        }
        self.count = count;
    }
}

impl Clone for Share {
    fn clone(&self) -> Self {
        let mut share = Share::of(self.room.clone());
        share.set(self.count);
        share
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}
