//! Who leads which partition, by what the leaders tell all nodes. Clients are sent where it says; nothing of Raft rests on it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use storage::journal::GroupId;
use tokio::sync::Notify;
use uuid::Uuid;

use super::frame::LeaderReport;

/// The leader of a partition, as it has said itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownLeader {
    /// Its node.
    pub node_id: i32,
    /// Its epoch.
    pub epoch: i32,
    /// The nodes whose replicas are in sync; none: nobody leads for now.
    pub in_sync: Box<[i32]>,
    /// The nodes without which it would have no leader now.
    pub indispensable: Box<[i32]>,
}

/// What the leaders have told.
#[derive(Debug, Default)]
pub struct Leaders {
    known: RwLock<BTreeMap<GroupId, KnownLeader>>,
    elections: AtomicU64,
    reported: Notify,
}

impl Leaders {
    /// A node leads these. The highest epoch counts.
    pub(crate) fn told(&self, node_id: i32, led: Vec<LeaderReport>) {
        let mut known = self.known.write();
        for LeaderReport {
            group,
            epoch,
            in_sync,
            indispensable,
        } in led
        {
            if known.get(&group).is_some_and(|known| known.epoch > epoch) {
                continue;
            }
            let leader = KnownLeader {
                node_id,
                epoch,
                in_sync,
                indispensable,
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

    /// How often a partition that had had a leader has elected one, as far as this node has heard.
    pub fn elections(&self) -> u64 {
        self.elections.load(Ordering::Relaxed)
    }

    /// The leader of a partition.
    pub fn of(&self, group: GroupId) -> Option<KnownLeader> {
        let known = self.known.read();
        known.get(&group).filter(|known| !known.in_sync.is_empty()).cloned()
    }

    /// The epoch of a partition's last leader, as far as that is known still. `None`: it has never had one, and is being made.
    pub fn last_epoch(&self, group: GroupId) -> Option<i32> {
        self.known.read().get(&group).map(|known| known.epoch)
    }

    /// Whether a node is said to lead some partition.
    pub fn leads_any(&self, node_id: i32) -> bool {
        let known = self.known.read();
        known.values().any(|it| it.node_id == node_id && !it.in_sync.is_empty())
    }

    /// Who has led a partition last, whether it still does or not.
    pub(crate) fn last(&self, group: GroupId) -> Option<KnownLeader> {
        self.known.read().get(&group).cloned()
    }

    /// What a node is said to lead.
    pub(crate) fn led_by(&self, node_id: i32) -> Vec<LeaderReport> {
        let mut led = self.last_led_by(node_id);
        led.retain(|it| !it.in_sync.is_empty());
        led
    }

    /// What a node has led last, as it would say that it does so no longer.
    pub(crate) fn of_node(&self, node_id: i32) -> Vec<LeaderReport> {
        self.last_led_by(node_id).into_iter().map(LeaderReport::lost).collect()
    }

    fn last_led_by(&self, node_id: i32) -> Vec<LeaderReport> {
        let known = self.known.read();
        let its = known.iter().filter(|(_, it)| it.node_id == node_id);
        let led = its.map(|(group, known)| LeaderReport {
            group: *group,
            epoch: known.epoch,
            in_sync: known.in_sync.clone(),
            indispensable: known.indispensable.clone(),
        });
        led.collect()
    }

    /// A node has begun anew: it leads nothing of what it has told.
    pub fn forget_node(&self, node_id: i32) {
        for known in self.known.write().values_mut().filter(|known| known.node_id == node_id) {
            // On another disk its terms begin anew.
            (known.in_sync, known.epoch) = ([].into(), 0);
        }
    }

    /// The topic was deleted.
    pub(crate) fn forget(&self, topic_id: Uuid) {
        self.known.write().retain(|group, _| group.topic_id != topic_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_epoch_counts() {
        let leaders = Leaders::default();
        let group = GroupId {
            topic_id: Uuid::from_u128(7),
            partition: 0,
        };
        let led = |epoch| {
            vec![LeaderReport {
                group,
                epoch,
                in_sync: [1].into(),
                indispensable: [1].into(),
            }]
        };
        leaders.told(1, led(3));
        leaders.told(2, led(2));
        assert_eq!(leaders.of(group).map(|known| known.node_id), Some(1));
        leaders.told(2, led(4));
        assert_eq!(leaders.of(group).map(|known| known.node_id), Some(2));
        leaders.told(1, led(3).into_iter().map(LeaderReport::lost).collect());
        leaders.forget_node(1);
        assert_eq!(leaders.of(group).map(|known| known.node_id), Some(2));
        leaders.told(2, led(4).into_iter().map(LeaderReport::lost).collect());
        assert_eq!(leaders.of(group), None);
        assert_eq!(
            (leaders.led_by(2).len(), leaders.of_node(2).len()),
            (0, 1),
            "its end is told again"
        );
        leaders.told(2, led(5));
        assert_eq!(leaders.elections(), 2);
        leaders.forget(group.topic_id);
        assert_eq!(leaders.of(group), None);
    }
}
