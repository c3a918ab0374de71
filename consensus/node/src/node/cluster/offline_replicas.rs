//! Offline replicas: those that are corrupt or cannot elect a leader. Their nodes report them to all peers every second, for
//! [`replica_recovery`](super::replica_recovery).

use std::collections::BTreeMap;

use consensus::LogProgress;
use parking_lot::Mutex;
use storage::journal::GroupId;

use crate::metadata::fault::FaultKind;
use crate::node::Node;
use crate::transport::{OfflineReplica, OutboundFrame};

/// A group that has been leaderless this long is not merely holding an election.
const LEADERLESS_TIMEOUT_MS: u64 = 3_000;
const REPORT_TTL_MS: u64 = 3_000;
const MAX_REPLICAS_PER_FRAME: usize = 10_000;

/// The offline replicas that this node knows of. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct OfflineReplicas {
    /// When each local replica became leaderless. A new member starts a new timer, since another node may have just
    /// recovered the group.
    leaderless: Mutex<BTreeMap<(GroupId, u64), u64>>,
    /// The latest report for each member.
    reports: Mutex<BTreeMap<(GroupId, u64), OfflineReport>>,
}

#[derive(Debug, Clone, Copy)]
struct OfflineReport {
    replica: OfflineReplica,
    /// The times of the first and the latest report.
    first_ms: u64,
    last_ms: u64,
}

impl OfflineReplicas {
    /// A member's recent report that it is offline, if any.
    pub(super) fn get(&self, group: GroupId, member: u64) -> Option<OfflineReplica> {
        self.reports.lock().get(&(group, member)).map(|report| report.replica)
    }

    /// Whether a member has been reporting for so long that all other live members of its group must have reported too.
    pub(super) fn has_report_window_elapsed(&self, group: GroupId, member: u64, now_ms: u64) -> bool {
        let report = self.reports.lock();
        report
            .get(&(group, member))
            .is_some_and(|report| now_ms >= report.first_ms + LEADERLESS_TIMEOUT_MS + REPORT_TTL_MS)
    }

    pub(super) fn corrupt_replicas(&self) -> Vec<OfflineReplica> {
        self.reports
            .lock()
            .values()
            .map(|report| report.replica)
            .filter(|it| it.is_damaged)
            .collect()
    }
}

impl Node {
    /// Reports the local offline replicas to all nodes. Call once a second.
    pub(super) fn report_offline_replicas(&self) {
        let now_ms = self.context.clock.monotonic_ms();
        self.offline
            .reports
            .lock()
            .retain(|_, report| now_ms < report.last_ms + REPORT_TTL_MS);
        for chunk in self.find_offline_replicas(now_ms).chunks(MAX_REPLICAS_PER_FRAME) {
            self.on_offline_report(self.meta.node_id, chunk.to_vec());
            self.peers
                .for_each(|outbox| outbox.push(OutboundFrame::OfflineReplicas(chunk.to_vec())));
        }
    }

    fn find_offline_replicas(&self, now_ms: u64) -> Vec<OfflineReplica> {
        let mut leaderless = self.offline.leaderless.lock();
        let before = std::mem::take(&mut *leaderless);
        let mut offline = Vec::new();
        for partition in self
            .hosted
            .topics
            .load_full()
            .partitions()
            .filter(|it| it.may_be_replicated())
        {
            let group = partition.id;
            let has_leader = self.live_leader(group).is_some();
            if has_leader && partition.known_leader().is_some() {
                continue;
            }
            let mut since_ms = now_ms;
            if !has_leader {
                since_ms = before.get(&(group, partition.member)).copied().unwrap_or(now_ms);
                leaderless.insert((group, partition.member), since_ms);
            }
            let Some(progress) = partition.lock_replica_unless_stuck().map(|replica| replica.reach()) else {
                continue;
            };
            // A replica with suspected corruption stays in service until that is verified.
            let is_damaged = progress.is_none() && partition.fault().is_some_and(|it| it.kind == FaultKind::Damaged);
            if is_damaged || (progress.is_some() && now_ms >= since_ms + LEADERLESS_TIMEOUT_MS) {
                let by_journal = || LogProgress {
                    term: self.context.journal.group(group).map_or(0, |it| it.hard_state.term),
                    last_term: partition.end().epoch.max(0) as u64,
                    last_index: 0,
                };
                offline.push(OfflineReplica {
                    group,
                    member: partition.member,
                    is_damaged,
                    reach: progress.unwrap_or_else(by_journal),
                    end: partition.reader().end_offset(),
                });
            }
        }
        offline
    }

    pub(super) fn on_offline_report(&self, from: i32, offline: Vec<OfflineReplica>) {
        let (image, now_ms) = (self.image(), self.context.clock.monotonic_ms());
        let is_from_sender =
            |it: &OfflineReplica| image.partition(it.group).and_then(|known| known.member(from)) == Some(it.member);
        let mut reports = self.offline.reports.lock();
        for replica in offline.into_iter().filter(is_from_sender) {
            let member = (replica.group, replica.member);
            let first_ms = reports.get(&member).map_or(now_ms, |report| report.first_ms);
            let report = OfflineReport {
                replica,
                first_ms,
                last_ms: now_ms,
            };
            reports.insert(member, report);
        }
    }
}
