//! The leader's view of the in-sync replicas (ISR), which clients see and `min.insync.replicas` counts.
//!
//! A committed batch is on a majority. If `min.insync.replicas` is higher, the acknowledgement waits until that many
//! replicas have it.

mod tie_breaker;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use consensus::{BatchEnd, Follower, Role};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Partition;
use crate::transport::LeaderReport;
use tie_breaker::TieBreaker;

/// A follower counts as alive for this long after its last response.
const FOLLOWER_TIMEOUT_MS: u64 = 3_000;
/// A deposed leader reports the loss to all nodes if no successor appears within this time.
const SUCCESSOR_WAIT_MS: u64 = 1_000;
/// While the ISR is full, followers are checked at this interval instead of every tick. Raft clears their activity
/// flags each second and they respond within 400 ms, so two consecutive checks never both fall in that gap.
const FULL_ISR_CHECK_MS: u64 = 450;
/// An ISR size that means "all replicas".
const ALL_REPLICAS: usize = usize::MAX;

/// A leader's ISR state.
#[derive(Debug)]
pub(super) struct IsrState {
    /// Locked during each update of `count` and `quorum`.
    pub(super) tracker: Mutex<IsrTracker>,
    /// The ISR size; [`ALL_REPLICAS`] if it is full or not known yet.
    count: AtomicUsize,
    /// The minimum number of replicas that have each committed batch.
    pub(super) quorum: AtomicUsize,
    /// The monotonic time since which some member has been out of sync; 0 if none is. Also tracked on followers.
    lagging_since_ms: AtomicU64,
    /// Notified whenever a follower may have made progress.
    pub(super) progress: Notify,
    tie_breaker: TieBreaker,
}

impl Default for IsrState {
    fn default() -> Self {
        IsrState {
            tracker: Mutex::default(),
            count: AtomicUsize::new(ALL_REPLICAS),
            quorum: AtomicUsize::new(0),
            lagging_since_ms: AtomicU64::new(0),
            progress: Notify::new(),
            tie_breaker: TieBreaker::default(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct IsrTracker {
    /// The last report sent to the other nodes.
    reported: Option<LeaderReport>,
    followers: Vec<SeenFollower>,
    /// The commit index at the last check. A follower that has reached it counts as caught up, even if the log has
    /// grown since.
    committed: Option<u64>,
    /// When this replica was first seen as leader, on the monotonic clock.
    since_ms: u64,
    /// When the followers were last checked.
    checked_ms: u64,
    /// When this replica lost leadership without a known successor; 0 otherwise.
    lost_ms: u64,
}

/// A follower's progress as seen by the leader. Times are monotonic; 0 means never in this leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeenFollower {
    /// The follower's Raft member id.
    pub member: u64,
    /// When the follower last responded.
    pub last_contact_ms: u64,
    /// When the follower was last caught up.
    pub full_ms: u64,
}

impl SeenFollower {
    fn is_caught_up(&self, now_ms: u64) -> bool {
        self.full_ms > 0 && now_ms < self.full_ms + FOLLOWER_TIMEOUT_MS
    }

    fn is_in_sync(&self, max_lag_ms: u64, now_ms: u64) -> bool {
        self.full_ms > 0 && now_ms < self.full_ms.saturating_add(max_lag_ms)
    }

    /// Updates the timestamps. The follower is caught up if it has matched `target_index`.
    fn update(&mut self, follower: &Follower, target_index: u64, now_ms: u64) {
        if follower.is_responsive {
            self.last_contact_ms = now_ms;
        }
        if now_ms >= self.last_contact_ms + FOLLOWER_TIMEOUT_MS {
            // After it returns, the follower must catch up before it rejoins the ISR.
            self.full_ms = 0;
        } else if follower.is_responsive && follower.matched >= target_index {
            self.full_ms = now_ms;
        }
    }
}

fn is_caught_up(followers: &[SeenFollower], member: u64, now_ms: u64) -> bool {
    let mut followers = followers.iter();
    followers.any(|seen| seen.member == member && seen.is_caught_up(now_ms))
}

impl Partition {
    /// Whether the ISR is smaller than `min.insync.replicas`, so that acks=all is rejected.
    pub fn lacks_replicas(&self) -> bool {
        self.replication.in_sync.count.load(Ordering::Relaxed) < self.min_replicas()
    }

    /// Whether the ISR is exactly as large as acks=all requires. `copies` counts the replicas and the tie-breaker.
    pub fn is_at_min_isr(&self, copies: usize) -> bool {
        let counted = copies.saturating_sub(self.uncounted_nodes().len());
        self.replication.in_sync.count.load(Ordering::Relaxed).min(counted) == self.min_replicas().min(counted)
    }

    /// Whether every committed batch is on `min.insync.replicas` replicas. Takes no lock.
    pub(crate) fn commit_meets_min_isr(&self) -> bool {
        let quorum = || self.replication.in_sync.quorum.load(Ordering::Relaxed).max(1);
        !self.may_be_replicated() || (self.uncounted_nodes().is_empty() && self.min_replicas() <= quorum())
    }

    /// Whether a committed batch is on `min.insync.replicas` replicas.
    pub(super) fn meets_min_isr(&self, end: BatchEnd) -> bool {
        if !self.may_be_replicated() {
            return true;
        }
        if let Some(is_met) = self.is_on_listed_replicas(end) {
            return is_met;
        }
        let required = self.min_replicas();
        let quorum = self.replication.in_sync.quorum.load(Ordering::Relaxed).max(1);
        if required <= quorum {
            return true;
        }
        let replica = self.lock_replica();
        match replica.role() {
            Role::Leader(_) => replica.is_held_by(end.offset, required),
            // A deposed leader has lost the followers' progress, but the commit itself proves a majority.
            _ => required <= replica.membership().quorum(),
        }
    }

    /// Waits until a batch meets `min.insync.replicas`. Returns `false` if the ISR is too small or leadership is lost.
    pub async fn wait_for_min_isr(&self, end: BatchEnd) -> bool {
        loop {
            let progress = self.replication.in_sync.progress.notified();
            if self.meets_min_isr(end) {
                return true;
            }
            if self.leader_epoch().is_none() || self.lacks_replicas() {
                return false;
            }
            progress.await;
        }
    }

    /// Whether compaction should wait for a member that the leader reports as out of sync. The wait is limited.
    pub(crate) fn awaits_lagging_replica(&self, now_ms: u64) -> bool {
        let led = self.replication.peers.leaders().of(self.id);
        let members = self.members();
        let members = [members.voters, members.outgoing, members.learners].concat();
        let is_lagging = |node| led.as_ref().is_some_and(|led| !led.in_sync.contains(&node));
        let since_ms = &self.replication.in_sync.lagging_since_ms;
        if !members.into_iter().filter_map(consensus::node_of).any(is_lagging) {
            since_ms.store(0, Ordering::Relaxed);
            return false;
        }
        _ = since_ms.compare_exchange(0, now_ms.max(1), Ordering::Relaxed, Ordering::Relaxed);
        now_ms < since_ms.load(Ordering::Relaxed) + self.settings().catch_up.offline_grace_ms
    }

    /// On the leader, each follower's progress.
    pub fn seen_followers(&self) -> Vec<SeenFollower> {
        self.replication.in_sync.tracker.lock().followers.clone()
    }

    /// While this replica leads: the followers' nodes, and how many committed batches each lacks.
    pub fn lags(&self) -> Vec<(i32, u64)> {
        let lags = self.lock_replica_unless_stuck().map(|it| it.lags());
        let lags = lags.into_iter().flatten();
        lags.filter_map(|(member, lag)| Some((consensus::node_of(member)?, lag)))
            .collect()
    }

    /// The node ids of the followers that were recently caught up.
    pub fn full_followers(&self, now_ms: u64) -> Vec<i32> {
        let followers = self.seen_followers();
        let full = followers.iter().filter(|seen| seen.is_caught_up(now_ms));
        full.filter_map(|seen| consensus::node_of(seen.member)).collect()
    }

    /// Returns a predicate for members that recently confirmed being caught up. Excludes dead members, whose matched
    /// index may still look current, and stopping ones.
    pub(crate) fn caught_up_filter(&self, now_ms: u64) -> impl Fn(u64) -> bool + use<> {
        let mut followers = self.seen_followers();
        let was_stopping = |node, seen_ms| self.peers().stopping.was_stopping(node, seen_ms);
        followers.retain(|it| !consensus::node_of(it.member).is_some_and(|node| was_stopping(node, it.full_ms)));
        let own = self.member;
        move |member| member == own || is_caught_up(&followers, member, now_ms)
    }

    /// Whether this replica has reported itself as leader and not retracted that.
    pub(crate) fn has_reported_leadership(&self) -> bool {
        self.replication.in_sync.tracker.lock().reported.is_some()
    }

    /// Updates the ISR. Returns a leader report if it has changed or `force` is set. Call on every tick.
    pub(crate) fn poll_leader_report(&self, own_node: i32, now_ms: u64, force: bool) -> Option<LeaderReport> {
        let in_sync = &self.replication.in_sync;
        let epoch = self.established_epoch();
        let mut state = in_sync.tracker.lock();
        let Some(epoch) = epoch else {
            let last = state.reported.take()?;
            in_sync.count.store(ALL_REPLICAS, Ordering::Relaxed);
            in_sync.quorum.store(0, Ordering::Relaxed);
            let lost_ms = match state.lost_ms {
                0 => now_ms.max(1),
                lost_ms => lost_ms,
            };
            *state = IsrTracker::default();
            // Usually a successor is elected quickly and reports itself.
            if self.is_closed() || self.known_leader().is_some_and(|(leader, _)| leader != own_node) {
                return None;
            }
            if now_ms < lost_ms + SUCCESSOR_WAIT_MS {
                (state.reported, state.lost_ms) = (Some(last), lost_ms);
                return None;
            }
            return Some(last.into_resignation());
        };
        let is_full_isr = |last: &LeaderReport| last.epoch == epoch && last.in_sync.len() > state.followers.len();
        if !force && state.reported.as_ref().is_some_and(is_full_isr) {
            if now_ms < state.checked_ms + FULL_ISR_CHECK_MS {
                return None;
            }
            // A leader is idle only while all its followers respond and are caught up.
            if state.followers.iter().all(|it| it.is_caught_up(now_ms)) && self.is_idle() {
                state.checked_ms = now_ms;
                for follower in &mut state.followers {
                    (follower.last_contact_ms, follower.full_ms) = (now_ms, now_ms);
                }
                return None;
            }
        }
        let Some(replica) = self.try_lock_replica() else {
            // The lock holder may be blocked on disk I/O, so report on the next tick.
            if force {
                state.reported = None;
            }
            return None;
        };
        (state.lost_ms, state.checked_ms) = (0, now_ms);
        let (followers, committed, members) = (replica.followers(), replica.committed_index(), replica.membership());
        // The pending change may be a demotion.
        let may_commit_alone = members.voters.len() == 2 && replica.is_changing_members();
        drop(replica);
        if state.committed.is_none() {
            state.since_ms = now_ms;
        }
        let target_index = state.committed.replace(committed).unwrap_or(committed);
        let before = std::mem::take(&mut state.followers);
        for follower in followers {
            let known = before.iter().find(|known| known.member == follower.member);
            let mut known = known.copied().unwrap_or(SeenFollower {
                member: follower.member,
                last_contact_ms: 0,
                full_ms: 0,
            });
            known.update(&follower, target_index, now_ms);
            state.followers.push(known);
        }
        let max_lag_ms = self.settings().in_sync.max_lag_ms;
        let others = state.followers.iter().filter(|it| it.is_in_sync(max_lag_ms, now_ms));
        let others = others.filter_map(|it| consensus::node_of(it.member));
        let mut nodes: Vec<i32> = others.chain([own_node]).collect();
        nodes.sort_unstable();
        // A new leader has not heard from all followers yet, and must not reject writes because of that.
        let is_new = now_ms < state.since_ms + FOLLOWER_TIMEOUT_MS;
        let uncounted = self.uncounted_nodes().iter().filter(|it| nodes.contains(it)).count();
        self.update_listed_in_sync(own_node, &nodes, now_ms);
        let count = match nodes.len() {
            count if count <= state.followers.len() && !is_new => count - uncounted,
            _ => ALL_REPLICAS,
        };
        in_sync.count.store(count, Ordering::Relaxed);
        let quorum = if may_commit_alone { 1 } else { members.quorum() };
        in_sync.quorum.store(quorum, Ordering::Relaxed);
        let followers = &state.followers;
        let is_current = |member| member == self.member || is_caught_up(followers, member, now_ms);
        let report = LeaderReport {
            group: self.id,
            epoch,
            in_sync: nodes.into(),
            indispensable: members.indispensable(is_current).into(),
        };
        let is_new = state.reported.as_ref() != Some(&report);
        state.reported = Some(report.clone());
        (is_new || force).then_some(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follower_is_in_sync_if_responsive_and_recently_caught_up() {
        let mut seen = SeenFollower {
            member: 2,
            last_contact_ms: 0,
            full_ms: 0,
        };
        let mut check = |now_ms, matched, is_responsive| {
            let follower = Follower {
                member: 2,
                matched,
                is_responsive,
            };
            seen.update(&follower, 10, now_ms);
            seen.is_in_sync(30_000, now_ms)
        };
        assert!(!check(50_000, 9, true), "it never had everything");
        assert!(check(51_000, 10, true));
        assert!(check(80_000, 9, true), "it lags");
        assert!(!check(81_000, 9, true), "it lags for too long");
        assert!(check(82_000, 10, true) && check(84_900, 10, false));
        assert!(!check(85_000, 10, false), "it is gone");
        assert!(!check(86_000, 9, true), "it is back, and has to catch up");
    }
}
