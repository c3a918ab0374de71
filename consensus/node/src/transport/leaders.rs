//! The leader of each partition, from the leaders' broadcasts. Used to route clients; Raft does not depend on it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use storage::journal::GroupId;
use tokio::sync::Notify;
use uuid::Uuid;

use super::frame::LeaderReport;

/// A partition's leader, according to its own report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownLeader {
    pub node_id: i32,
    pub epoch: i32,
    /// The ISR's node ids. Empty if the partition currently has no leader.
    pub in_sync: Box<[i32]>,
    /// The nodes without which the partition would lose its majority.
    pub indispensable: Box<[i32]>,
}

/// The latest leader report for each partition.
#[derive(Debug, Default)]
pub struct Leaders {
    known: RwLock<BTreeMap<GroupId, KnownLeader>>,
    elections: AtomicU64,
    reported: Notify,
}

impl Leaders {
    /// Records a node's leader reports. The highest epoch wins.
    pub(crate) fn record(&self, node_id: i32, reports: Vec<LeaderReport>) {
        let mut known = self.known.write();
        for report in reports {
            let (group, epoch) = (report.group, report.epoch);
            if known.get(&group).is_some_and(|known| known.epoch > epoch) {
                continue;
            }
            let leader = KnownLeader {
                node_id,
                epoch,
                in_sync: report.in_sync,
                indispensable: report.indispensable,
            };
            if known.insert(group, leader).is_some_and(|before| before.epoch < epoch) {
                self.elections.fetch_add(1, Ordering::Relaxed);
            }
        }
        drop(known);
        self.reported.notify_waiters();
    }

    /// Resolves when a node next reports what it leads. Call it before reading the leaders, so that no report is missed.
    pub fn next_report(&self) -> impl Future<Output = ()> + Send + '_ {
        self.reported.notified()
    }

    /// The number of leader elections that this node has seen, excluding each partition's first.
    pub fn elections(&self) -> u64 {
        self.elections.load(Ordering::Relaxed)
    }

    /// The leader of a partition.
    pub fn of(&self, group: GroupId) -> Option<KnownLeader> {
        self.last_known_leader(group).filter(|known| !known.in_sync.is_empty())
    }

    /// The last known leader epoch. `None` for a new partition that has not had a leader.
    pub fn last_epoch(&self, group: GroupId) -> Option<i32> {
        self.known.read().get(&group).map(|known| known.epoch)
    }

    /// Whether a node is the reported leader of any partition.
    pub fn leads_any(&self, node_id: i32) -> bool {
        let known = self.known.read();
        known.values().any(|it| it.node_id == node_id && !it.in_sync.is_empty())
    }

    /// A partition's last known leader, even if it has lost leadership.
    pub(crate) fn last_known_leader(&self, group: GroupId) -> Option<KnownLeader> {
        self.known.read().get(&group).cloned()
    }

    /// The reports of the partitions that a node currently leads.
    pub(crate) fn led_by(&self, node_id: i32) -> Vec<LeaderReport> {
        let mut reports = self.last_led_by(node_id);
        reports.retain(|it| !it.in_sync.is_empty());
        reports
    }

    /// A resignation report for each partition that a node was the last to lead.
    pub(crate) fn resignations_of(&self, node_id: i32) -> Vec<LeaderReport> {
        self.last_led_by(node_id)
            .into_iter()
            .map(LeaderReport::into_resignation)
            .collect()
    }

    fn last_led_by(&self, node_id: i32) -> Vec<LeaderReport> {
        let known = self.known.read();
        let its = known.iter().filter(|(_, it)| it.node_id == node_id);
        let reports = its.map(|(group, known)| LeaderReport {
            group: *group,
            epoch: known.epoch,
            in_sync: known.in_sync.clone(),
            indispensable: known.indispensable.clone(),
        });
        reports.collect()
    }

    /// Clears a node's leaderships, because it has started afresh.
    pub fn forget_node(&self, node_id: i32) {
        for known in self.known.write().values_mut().filter(|known| known.node_id == node_id) {
            // On a replacement disk, its terms start again from 0.
            (known.in_sync, known.epoch) = ([].into(), 0);
        }
    }

    /// Drops the reports of a deleted topic.
    pub(crate) fn remove_topic(&self, topic_id: Uuid) {
        self.known.write().retain(|group, _| group.topic_id != topic_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_with_highest_epoch_wins() {
        let leaders = Leaders::default();
        let group = GroupId::new(Uuid::from_u128(7), 0);
        let reports = |epoch| {
            vec![LeaderReport {
                group,
                epoch,
                in_sync: [1].into(),
                indispensable: [1].into(),
            }]
        };
        leaders.record(1, reports(3));
        leaders.record(2, reports(2));
        assert_eq!(leaders.of(group).map(|known| known.node_id), Some(1));
        leaders.record(2, reports(4));
        assert_eq!(leaders.of(group).map(|known| known.node_id), Some(2));
        leaders.record(1, reports(3).into_iter().map(LeaderReport::into_resignation).collect());
        leaders.forget_node(1);
        assert_eq!(leaders.of(group).map(|known| known.node_id), Some(2));
        leaders.record(2, reports(4).into_iter().map(LeaderReport::into_resignation).collect());
        assert_eq!(leaders.of(group), None);
        assert_eq!(
            (leaders.led_by(2).len(), leaders.resignations_of(2).len()),
            (0, 1),
            "its end is told again"
        );
        leaders.record(2, reports(5));
        assert_eq!(leaders.elections(), 2);
        leaders.remove_topic(group.topic_id);
        assert_eq!(leaders.of(group), None);
    }
}
