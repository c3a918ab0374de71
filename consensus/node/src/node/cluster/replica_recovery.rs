//! The controller's recovery of [offline replicas](super::offline_replicas). A corrupt replica is rebuilt if the others form a
//! majority. Without a majority, an operator must accept the possible data loss of an unclean recovery.

use std::collections::BTreeMap;

use consensus::node_of;
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::leader_epochs::recovery_epoch;

use crate::base::log;
use crate::metadata::Decision;
use crate::metadata::decide::{Refusal, RefusalKind, renew};
use crate::metadata::image::{Image, Partition};
use crate::metadata::record::{Record, Renewal};
use crate::node::Node;
use crate::transport::OfflineReplica;

const LOG_TARGET: &str = "broker::node::peers::rescue";
/// A replica that is damaged again waits this long, then twice as long, and so on: a dying disk is not filled all day.
const WAIT_MS: u64 = 2_000;
/// The longest wait; who is well for so long after it is forgotten.
const MAX_WAIT_MS: u64 = 3_600_000;

/// For each replica that this controller has rebuilt: when (monotonic clock), and the delay before the next rebuild.
#[derive(Debug, Default)]
pub(crate) struct RebuildBackoff(Mutex<BTreeMap<(GroupId, i32), (u64, u64)>>);

impl RebuildBackoff {
    fn may_be(&self, replica: (GroupId, i32), now_ms: u64) -> bool {
        let mut all = self.0.lock();
        let wait_ms = match all.get(&replica) {
            Some((last_ms, wait_ms)) if now_ms < last_ms + wait_ms => return false,
            Some((_, wait_ms)) => (2 * wait_ms).min(MAX_WAIT_MS),
            None => WAIT_MS,
        };
        all.insert(replica, (now_ms, wait_ms));
        true
    }

    fn forget_old(&self, now_ms: u64) {
        self.0
            .lock()
            .retain(|_, (last_ms, wait_ms)| now_ms < *last_ms + *wait_ms + MAX_WAIT_MS);
    }
}

/// Sorts the replicas of a group so that the one which has most comes first. A damaged one does only if more of it can be read
/// than any other has.
fn best_first(survivors: &mut [OfflineReplica]) {
    survivors.sort_by_key(|it| std::cmp::Reverse((it.reach.last_term, it.end, !it.is_damaged, it.reach.last_index)));
}

impl Node {
    /// As the controller, has the damaged replicas made anew that their groups can do without.
    pub(super) fn rebuild_corrupt(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        self.rebuilds.forget_old(now_ms);
        for OfflineReplica { group, member, .. } in self.offline.damaged() {
            let Some((node, leader)) = node_of(member).zip(self.living_leader(group)) else {
                continue;
            };
            // While the leader counts it as in sync, it may count on others that are damaged as well.
            if leader.in_sync.contains(&node) || leader.indispensable.contains(&node) {
                continue;
            }
            self.decide("rebuilding a corrupt replica", |image| {
                let record = renew(image, group, member, Renewal::Replica { node });
                let record = record.filter(|_| self.rebuilds.may_be((group, node), now_ms));
                if let Some(topic) = image.topic_by_id(group.topic_id).filter(|_| record.is_some()) {
                    log::warn!(topic = %topic.name, partition = group.partition, node, "rebuilding a corrupt replica");
                }
                Decision {
                    records: record.into_iter().collect(),
                    response: (),
                }
            });
        }
    }

    /// The replicas of a partition that have said that they cannot go on, the one that has most first.
    pub fn survivors(&self, group: GroupId, known: &Partition) -> Vec<OfflineReplica> {
        let told = |node: &i32| self.offline.of(group, known.member(*node)?);
        let mut survivors: Vec<OfflineReplica> = known.replicas.iter().filter_map(told).collect();
        best_first(&mut survivors);
        survivors
    }

    /// The record that founds a partition without a leader anew, with the log that this node has. What only others have is lost.
    pub fn recover(&self, image: &Image, group: GroupId, node: i32) -> Result<Record, Refusal> {
        let refusal = |message: String| Refusal::new(RefusalKind::Limit, message);
        let known = image.partition(group);
        let known = known.ok_or_else(|| Refusal::new(RefusalKind::NoTopic, "the partition does not exist"))?;
        if let Some(leader) = self.living_leader(group) {
            return Err(refusal(format!(
                "node {} is its leader, so it needs no recovery",
                leader.node_id
            )));
        }
        let survivors = self.survivors(group, known);
        let terms = survivors
            .iter()
            .map(|it| it.reach.term)
            .chain(known.refounded().map(|it| it.term));
        let last_led = self.peers.leaders().last(group).map_or(0, |it| it.epoch.max(0) as u64);
        let term = recovery_epoch(terms.fold(last_led, u64::max), self.context.clock.wall_ms());
        let chosen = survivors.iter().find(|it| node_of(it.member) == Some(node));
        // Each waits by its own clock before it tells: the first one need not be the best.
        let is_untold = |id: &&i32| self.lives(**id) && !survivors.iter().any(|it| node_of(it.member) == Some(**id));
        if let Some((chosen, untold)) = chosen.zip(known.replicas.iter().find(is_untold))
            && !self
                .offline
                .is_old(group, chosen.member, self.context.clock.monotonic_ms())
        {
            return Err(refusal(format!(
                "node {untold} has not reported its log end yet: retry in a few seconds"
            )));
        }
        let record = chosen.and_then(|it| renew(image, group, it.member, Renewal::Group { node, term }));
        record.ok_or_else(|| {
            refusal(format!("node {node} has not reported its replica as leaderless: check that the node is running, and retry in a few seconds"))
        })
    }
}

#[cfg(test)]
mod tests {
    use consensus::LogProgress;

    use super::*;

    const GROUP: GroupId = GroupId {
        topic_id: uuid::Uuid::nil(),
        partition: 0,
    };

    #[test]
    fn the_survivor_with_the_newest_entry_is_the_best_unless_a_damaged_one_has_more() {
        // The term of each one's last entry, negative where it is damaged, and its end.
        let best = |all: &[(i64, i64)]| {
            let survivor = |(&(last_term, end), member): (&(i64, i64), u64)| OfflineReplica {
                group: GROUP,
                member,
                is_damaged: last_term < 0,
                reach: LogProgress {
                    last_term: last_term.unsigned_abs(),
                    last_index: 0,
                    term: 9,
                },
                end,
            };
            let mut all: Vec<_> = all.iter().zip(1..).map(survivor).collect();
            best_first(&mut all);
            all[0].member
        };
        assert_eq!(best(&[(2, 50), (2, 60)]), 2);
        assert_eq!(
            best(&[(2, 90), (3, 60)]),
            2,
            "what a deposed leader had more was never committed"
        );
        assert_eq!(best(&[(-2, 60), (2, 60)]), 2);
        assert_eq!(best(&[(-2, 90), (3, 60)]), 2);
        assert_eq!(best(&[(2, 5), (-2, 40), (-2, 60)]), 3);
    }

    #[test]
    fn what_is_damaged_again_waits_longer_each_time() {
        let renewed = RebuildBackoff::default();
        for (now_ms, may) in [(0, true), (1_999, false), (2_000, true), (5_999, false), (6_000, true)] {
            assert_eq!(renewed.may_be((GROUP, 1), now_ms), may, "{now_ms}");
        }
    }
}
