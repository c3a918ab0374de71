//! The controller's recovery of [offline replicas](super::offline_replicas). A corrupt replica is rebuilt if the others form a
//! majority. Without a majority, an operator must accept the possible data loss of an unclean recovery.

use std::collections::BTreeMap;

use consensus::node_of;
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::leader_epochs::recovery_epoch;

use crate::metadata::decide::{Refusal, RefusalKind, renew};
use crate::metadata::image::{Image, Partition};
use crate::metadata::record::{Record, Renewal};
use crate::node::Node;
use crate::transport::OfflineReplica;

/// The initial delay between rebuilds of a replica. It doubles each time, so that a failing disk is not refilled
/// continuously.
const INITIAL_BACKOFF_MS: u64 = 2_000;
/// The backoff also resets if the replica stays healthy for this long after the delay.
const MAX_BACKOFF_MS: u64 = 3_600_000;

/// For each replica that this controller has rebuilt: when (monotonic clock), and the delay before the next rebuild.
#[derive(Debug, Default)]
pub(crate) struct RebuildBackoff(Mutex<BTreeMap<(GroupId, i32), (u64, u64)>>);

impl RebuildBackoff {
    fn try_acquire(&self, replica: (GroupId, i32), now_ms: u64) -> bool {
        let mut all = self.0.lock();
        let wait_ms = match all.get(&replica) {
            Some((last_ms, wait_ms)) if now_ms < last_ms + wait_ms => return false,
            Some((_, wait_ms)) => (2 * wait_ms).min(MAX_BACKOFF_MS),
            None => INITIAL_BACKOFF_MS,
        };
        all.insert(replica, (now_ms, wait_ms));
        true
    }

    fn prune(&self, now_ms: u64) {
        self.0
            .lock()
            .retain(|_, (last_ms, wait_ms)| now_ms < *last_ms + *wait_ms + MAX_BACKOFF_MS);
    }
}

/// Sorts replicas with the most complete log first. A corrupt replica wins only if its readable part is ahead.
fn sort_by_progress(survivors: &mut [OfflineReplica]) {
    survivors.sort_by_key(|it| std::cmp::Reverse((it.reach.last_term, it.end, !it.is_damaged, it.reach.last_index)));
}

impl Node {
    /// On the controller, rebuilds the corrupt replicas that their groups do not need for a majority.
    pub(super) fn rebuild_corrupt_replicas(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        self.rebuilds.prune(now_ms);
        for OfflineReplica { group, member, .. } in self.offline.corrupt_replicas() {
            let Some((node, leader)) = node_of(member).zip(self.live_leader(group)) else {
                continue;
            };
            // While the leader still lists this replica as in sync, it may also be relying on other corrupt replicas.
            if leader.in_sync.contains(&node) || leader.indispensable.contains(&node) {
                continue;
            }
            self.propose_or_warn("rebuilding a corrupt replica", |image| {
                let record = renew(image, group, member, Renewal::Replica { node });
                let record = record.filter(|_| self.rebuilds.try_acquire((group, node), now_ms));
                if let Some(topic) = image.topic_by_id(group.topic_id).filter(|_| record.is_some()) {
                    tracing::warn!(topic = %topic.name, partition = group.partition, node, "rebuilding a corrupt replica");
                }
                record.into_iter().collect()
            });
        }
    }

    /// The replicas of a partition that have reported themselves offline, with the most complete log first.
    pub fn survivors(&self, group: GroupId, assignment: &Partition) -> Vec<OfflineReplica> {
        let report = |node: &i32| self.offline.get(group, assignment.member(*node)?);
        let mut survivors: Vec<OfflineReplica> = assignment.replicas.iter().filter_map(report).collect();
        sort_by_progress(&mut survivors);
        survivors
    }

    /// Returns the metadata record for an unclean recovery of a leaderless partition from the log on `node`. Records
    /// that only other replicas have are lost.
    pub fn recover(&self, image: &Image, group: GroupId, node: i32) -> Result<Record, Refusal> {
        let refusal = |message: String| Refusal::new(RefusalKind::Limit, message);
        let assignment = image.partition(group);
        let assignment =
            assignment.ok_or_else(|| Refusal::new(RefusalKind::NoTopic, "the partition does not exist"))?;
        if let Some(leader) = self.live_leader(group) {
            return Err(refusal(format!(
                "node {} is its leader, so it needs no recovery",
                leader.node_id
            )));
        }
        let survivors = self.survivors(group, assignment);
        let terms = survivors
            .iter()
            .map(|it| it.reach.term)
            .chain(assignment.last_recovery().map(|it| it.term));
        let last_epoch = self
            .peers
            .leaders()
            .last_known_leader(group)
            .map_or(0, |it| it.epoch.max(0) as u64);
        let term = recovery_epoch(terms.fold(last_epoch, u64::max), self.context.clock.wall_ms());
        let chosen = survivors.iter().find(|it| node_of(it.member) == Some(node));
        // Replicas report on their own timers, so the first to report need not be the best.
        let is_unreported =
            |id: &&i32| self.is_alive(**id) && !survivors.iter().any(|it| node_of(it.member) == Some(**id));
        if let Some((chosen, unreported)) = chosen.zip(assignment.replicas.iter().find(is_unreported))
            && !self
                .offline
                .has_report_window_elapsed(group, chosen.member, self.context.clock.monotonic_ms())
        {
            return Err(refusal(format!(
                "node {unreported} has not reported its log end yet: retry in a few seconds"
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

    const GROUP: GroupId = GroupId::new(uuid::Uuid::nil(), 0);

    #[test]
    fn sorts_survivors_by_term_then_end_offset_then_health() {
        // Each pair is the last entry's term (negative if the replica is corrupt) and the end offset.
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
            sort_by_progress(&mut all);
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
    fn rebuild_backoff_doubles() {
        let backoff = RebuildBackoff::default();
        for (now_ms, allowed) in [(0, true), (1_999, false), (2_000, true), (5_999, false), (6_000, true)] {
            assert_eq!(backoff.try_acquire((GROUP, 1), now_ms), allowed, "{now_ms}");
        }
    }
}
