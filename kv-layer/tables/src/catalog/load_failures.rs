//! Partitions whose table cannot be loaded or lags, for health checks. Their logs are in service, so nothing else reports them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use model::Result;
use node::Partition;
use node::metadata::decide::is_table;
use node::watchdog::{Pending, Work};
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::Tables;
use super::partitions::outage_reason;
use crate::table::{Table, load_error};

/// A partition whose table failed to load the last time that it was tried. A later request for it tries again.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClosedTable {
    pub topic: String,
    pub partition: i32,
    /// The error that its requests get.
    pub reason: String,
}

/// The last load failure of each partition. An entry is kept until a retry succeeds.
#[derive(Default)]
pub(super) struct LoadFailures(Mutex<BTreeMap<GroupId, (Weak<Partition>, String)>>);

impl LoadFailures {
    pub(super) fn record_result(&self, partition: &Arc<Partition>, opened: &Result<Arc<Table>>) {
        let mut failures = self.0.lock();
        failures.retain(|id, (replica, _)| *id != partition.id && replica.strong_count() > 0);
        if let Err(error) = opened {
            let reason = load_error(error.clone(), partition).to_string();
            failures.insert(partition.id, (Arc::downgrade(partition), reason));
        }
    }

    /// Whether the last attempt for this replica failed.
    pub(super) fn has_failed(&self, partition: &Arc<Partition>) -> bool {
        let failures = self.0.lock();
        let failed = failures.get(&partition.id);
        failed.is_some_and(|(replica, _)| std::ptr::eq(replica.as_ptr(), Arc::as_ptr(partition)))
    }

    /// Forgets the topics that are no longer tables.
    pub(super) fn retain(&self, is_table: impl Fn(&str) -> bool) {
        let mut failures = self.0.lock();
        failures.retain(|_, (replica, _)| replica.upgrade().is_some_and(|it| is_table(&it.topic)));
    }
}

const TABLE_APPLY_WORK: Work = Work {
    kind: "table_stalled",
    symptom: "the table is not applying committed records",
    advice: "check the broker's log",
};

impl Tables {
    /// The loaded tables that lag behind their logs, or wait for the rows of a commit.
    pub fn pending_work(&self) -> Vec<Pending> {
        let lagging = self
            .serving_tables()
            .into_iter()
            .filter(|it| it.applied_offset() < it.reader.committed() || !it.is_open());
        lagging
            .map(|it| {
                TABLE_APPLY_WORK
                    .at(it.applied_offset())
                    .of(&it.partition.topic, it.partition.id.partition)
            })
            .collect()
    }

    /// The partitions on this node whose log is in service and whose table cannot be loaded.
    pub fn closed(&self) -> Vec<ClosedTable> {
        let (failures, image) = (self.failures.0.lock().clone(), self.node.image().clone());
        let closed = failures.into_iter().filter_map(|(id, (replica, reason))| {
            let now = self.node.topics().partition_by_id(id.topic_id, id.partition)?;
            let is_current = std::ptr::eq(replica.as_ptr(), Arc::as_ptr(&now)) && is_table(&image, &now.topic);
            (is_current && outage_reason(&now).is_none()).then(|| ClosedTable {
                topic: now.topic.to_string(),
                partition: id.partition,
                reason,
            })
        });
        closed.collect()
    }
}
