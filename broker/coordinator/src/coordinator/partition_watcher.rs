//! Forwards a partition's notifications to its coordinator, without keeping the coordinator alive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use super::Coordinator;
use crate::machine::Machine;
use node::{BackgroundTask, Follower, Node};

pub(super) struct PartitionWatcher {
    task: Arc<BackgroundTask>,
    has_failed: Arc<AtomicBool>,
}

impl PartitionWatcher {
    pub(super) fn new<M: Machine>(node: &Node, coordinator: Weak<Coordinator<M>>) -> Self {
        let has_failed = Arc::new(AtomicBool::new(false));
        let failed = has_failed.clone();
        let notify = move || match coordinator.upgrade() {
            Some(coordinator) if failed.load(Ordering::Acquire) => coordinator.on_partition_failed(),
            Some(coordinator) => coordinator.on_partition_changed(),
            None => {}
        };
        PartitionWatcher {
            task: node.task_pool().background_task(notify),
            has_failed,
        }
    }
}

impl Follower for PartitionWatcher {
    fn committed(&self, _: i64) {
        self.task.schedule();
    }

    /// An unreplicated partition starts loading when it is opened, and finishes after its whole log is committed.
    fn leads(&self, _: Option<i32>) {
        self.task.schedule();
    }

    fn failed(&self) {
        self.has_failed.store(true, Ordering::Release);
        self.task.schedule();
    }
}
