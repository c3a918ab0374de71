//! Forwards a partition's notifications to its coordinator, without keeping the coordinator alive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use super::Coordinator;
use crate::machine::Machine;
use node::{Errand, Follower, Node};

/// See the module.
pub(super) struct PartitionWatcher {
    errand: Arc<Errand>,
    has_failed: Arc<AtomicBool>,
}

impl PartitionWatcher {
    pub(super) fn new<M: Machine>(node: &Node, coordinator: Weak<Coordinator<M>>) -> Self {
        let has_failed = Arc::new(AtomicBool::new(false));
        let told = has_failed.clone();
        let follow = move || match coordinator.upgrade() {
            Some(coordinator) if told.load(Ordering::Acquire) => coordinator.failed(),
            Some(coordinator) => coordinator.advanced(),
            None => {}
        };
        PartitionWatcher {
            errand: node.errands().errand(follow),
            has_failed,
        }
    }
}

impl Follower for PartitionWatcher {
    fn committed(&self, _: i64) {
        self.errand.ask();
    }

    /// Of a partition that is here alone, loading begins when it is opened, and ends when all that it had is committed.
    fn leads(&self, _: Option<i32>) {
        self.errand.ask();
    }

    fn failed(&self) {
        self.has_failed.store(true, Ordering::Release);
        self.errand.ask();
    }
}
