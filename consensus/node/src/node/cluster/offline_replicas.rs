//! Offline replicas: those that are corrupt or cannot elect a leader. Their nodes report them to all peers every second, for
//! [`replica_recovery`](super::replica_recovery).

use std::collections::BTreeMap;

use consensus::LogProgress;
use parking_lot::Mutex;
use storage::journal::GroupId;

use crate::node::Node;
use crate::store::fault::FaultKind;
use crate::transport::{OfflineReplica, OutboundFrame};

/// A group that has no leader for so long is not just electing one.
const LEADERLESS_MS: u64 = 3_000;
/// So long it counts what a node has told.
const TOLD_MS: u64 = 3_000;
/// Replicas that one frame speaks of.
const AT_ONCE: usize = 10_000;

/// The offline replicas that this node knows of. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct OfflineReplicas {
    /// Since when the members here have no leader. One that is new waits anew: the group may just have been founded by another.
    leaderless: Mutex<BTreeMap<(GroupId, u64), u64>>,
    /// What was told of each member.
    told: Mutex<BTreeMap<(GroupId, u64), OfflineReport>>,
}

#[derive(Debug, Clone, Copy)]
struct OfflineReport {
    stranded: OfflineReplica,
    /// When it was told for the first time, and for the last.
    first_ms: u64,
    last_ms: u64,
}

impl OfflineReplicas {
    /// What a member has said of itself a moment ago.
    pub(super) fn of(&self, group: GroupId, member: u64) -> Option<OfflineReplica> {
        self.told.lock().get(&(group, member)).map(|told| told.stranded)
    }

    /// Whether a member has said so for long enough that all others of its group that can have, too.
    pub(super) fn is_old(&self, group: GroupId, member: u64, now_ms: u64) -> bool {
        let told = self.told.lock();
        told.get(&(group, member))
            .is_some_and(|told| now_ms >= told.first_ms + LEADERLESS_MS + TOLD_MS)
    }

    /// Those that are damaged.
    pub(super) fn damaged(&self) -> Vec<OfflineReplica> {
        self.told
            .lock()
            .values()
            .map(|told| told.stranded)
            .filter(|it| it.is_damaged)
            .collect()
    }
}

impl Node {
    /// Tells all nodes of the replicas here that cannot go on: to be called each second.
    pub(super) fn report_offline(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        self.offline
            .told
            .lock()
            .retain(|_, told| now_ms < told.last_ms + TOLD_MS);
        for some in self.stranded(now_ms).chunks(AT_ONCE) {
            self.on_offline_report(self.meta.node_id, some.to_vec());
            self.peers
                .each(|_, outbox| outbox.push(OutboundFrame::Stranded(some.to_vec())));
        }
    }

    fn stranded(&self, now_ms: u64) -> Vec<OfflineReplica> {
        let mut leaderless = self.offline.leaderless.lock();
        let before = std::mem::take(&mut *leaderless);
        let mut stranded = Vec::new();
        for partition in self
            .hosted
            .topics
            .load_full()
            .partitions()
            .filter(|it| it.has_company())
        {
            let group = partition.id;
            let is_led = self.living_leader(group).is_some();
            if is_led && partition.known_leader().is_some() {
                continue;
            }
            let mut since_ms = now_ms;
            if !is_led {
                since_ms = before.get(&(group, partition.member)).copied().unwrap_or(now_ms);
                leaderless.insert((group, partition.member), since_ms);
            }
            let Some(reach) = partition.lock_replica_unless_stuck().map(|replica| replica.reach()) else {
                continue;
            };
            // What a reader only takes for damage is in service until it is verified.
            let is_damaged = reach.is_none() && partition.trouble().is_some_and(|it| it.kind == FaultKind::Damaged);
            if is_damaged || (reach.is_some() && now_ms >= since_ms + LEADERLESS_MS) {
                let by_journal = || LogProgress {
                    term: self.context.journal.group(group).map_or(0, |it| it.hard_state.term),
                    last_term: partition.end().epoch.max(0) as u64,
                    last_index: 0,
                };
                stranded.push(OfflineReplica {
                    group,
                    member: partition.member,
                    is_damaged,
                    reach: reach.unwrap_or_else(by_journal),
                    end: partition.reader().end_offset(),
                });
            }
        }
        stranded
    }

    /// A node has told of its replicas.
    pub(super) fn on_offline_report(&self, from: i32, stranded: Vec<OfflineReplica>) {
        let (image, now_ms) = (self.image(), self.context.clock.monotonic_ms());
        let is_its_own =
            |it: &OfflineReplica| image.partition(it.group).and_then(|known| known.member(from)) == Some(it.member);
        let mut told = self.offline.told.lock();
        for stranded in stranded.into_iter().filter(is_its_own) {
            let member = (stranded.group, stranded.member);
            let first_ms = told.get(&member).map_or(now_ms, |told| told.first_ms);
            told.insert(
                member,
                OfflineReport {
                    stranded,
                    first_ms,
                    last_ms: now_ms,
                },
            );
        }
    }
}
