//! A partition's subscribers ([`Follower`], not Raft followers).
//!
//! Invariant: appends and flushes never wait for a subscriber. A subscriber only records the event and schedules a task
//! ([`BackgroundTask`](crate::BackgroundTask)), so opening a thousand new partitions delays no sync.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use storage::log::Segment;

/// A subscriber to a partition whose records the node itself processes: metadata, consumer groups or tables.
///
/// Callbacks may run in the middle of an append. They should only record the event, and must not take a lock that an
/// appender may hold.
pub trait Follower: Send + Sync {
    /// All records below `end` are committed.
    fn committed(&self, end: i64);
    /// `Some`: this node is the leader in this epoch, and has committed its first entry. `None`: it was deposed.
    fn leads(&self, epoch: Option<i32>);
    /// The partition has failed or was closed. A reopened partition needs a new subscriber.
    fn failed(&self);
    /// Compaction has replaced the old segments with a new one.
    fn cleaned(&self, _new: &Arc<Segment>, _old: &[Arc<Segment>]) {}
}

/// An optional shared value that can be replaced concurrently. Reading an empty slot costs one atomic load.
pub(crate) struct SharedOption<T: ?Sized> {
    is_set: AtomicBool,
    value: RwLock<Option<Arc<T>>>,
}

impl<T: ?Sized> Default for SharedOption<T> {
    fn default() -> Self {
        SharedOption {
            is_set: AtomicBool::new(false),
            value: RwLock::new(None),
        }
    }
}

impl<T: ?Sized> SharedOption<T> {
    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    pub(crate) fn get(&self) -> Option<Arc<T>> {
        match self.is_set() {
            true => self.value.read().clone(),
            false => None,
        }
    }

    pub(crate) fn set(&self, value: Option<Arc<T>>) {
        let mut held = self.value.write();
        self.is_set.store(value.is_some(), Ordering::Release);
        *held = value;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_option_can_be_set_and_cleared() {
        let slot: SharedOption<str> = SharedOption::default();
        assert!(slot.get().is_none());
        slot.set(Some("one".into()));
        assert_eq!(slot.get().as_deref(), Some("one"));
        slot.set(None);
        assert!(!slot.is_set() && slot.get().is_none());
    }
}
