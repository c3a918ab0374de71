//! Which replicas are in sync, as the partition's leader sees them: clients are told, and `min.insync.replicas` counts them.
//!
//! What is committed is kept by a majority. Where more are asked for, who waits for a batch waits until so many have it.

mod tie_breaker;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use consensus::{BatchEnd, Follower, Membership};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::Partition;
use crate::transport::LeaderReport;
use tie_breaker::TieBreaker;

/// So long a replica counts as there that was not heard.
const HEARD_MS: u64 = 3_000;
/// Who has lost the lead says so to all nodes if nobody else leads for so long.
const TAKEN_OVER_MS: u64 = 1_000;
/// While all followers are in sync they are looked at so often, and not at each tick. Raft forgets each second whom it has heard, and
/// hears them again within 400 ms: no two looks in a row fall in between.
const WHOLE_MS: u64 = 450;
/// As many as there are.
const ALL: usize = usize::MAX;

/// What a leader knows of its followers.
#[derive(Debug)]
pub(super) struct InSync {
    seen: Mutex<FollowerLags>,
    /// How many replicas are in sync; [`ALL`] while nothing is known of the others.
    count: AtomicUsize,
    /// How many have what is committed, at least.
    quorum: AtomicUsize,
    /// Since when a member is known not to be in sync, on the monotonic clock; 0: all are. Followers know that, too.
    away_ms: AtomicU64,
    /// Told whenever something was heard of a follower.
    pub(super) moved: Notify,
    tie_breaker: TieBreaker,
}

impl Default for InSync {
    fn default() -> Self {
        InSync {
            seen: Mutex::default(),
            count: AtomicUsize::new(ALL),
            quorum: AtomicUsize::new(0),
            away_ms: AtomicU64::new(0),
            moved: Notify::new(),
            tie_breaker: TieBreaker::default(),
        }
    }
}

/// Keeps [`InSync`] from being updated.
pub(super) struct FrozenInSync<'a> {
    in_sync: &'a InSync,
    _seen: MutexGuard<'a, FollowerLags>,
}

impl InSync {
    pub(super) fn try_freeze(&self) -> Option<FrozenInSync<'_>> {
        let _seen = self.seen.try_lock()?;
        Some(FrozenInSync { in_sync: self, _seen })
    }
}

impl FrozenInSync<'_> {
    /// The leader may soon commit alone.
    pub(super) fn lower_quorum(&self) {
        self.in_sync.quorum.store(1, Ordering::SeqCst);
    }
}

#[derive(Debug, Default)]
struct FollowerLags {
    /// What the other nodes were last told.
    told: Option<LeaderReport>,
    followers: Vec<SeenFollower>,
    /// What was committed when they were last looked at: who has that now has everything, though more comes all the time.
    committed: Option<u64>,
    /// When this replica was seen to lead, on the monotonic clock.
    since_ms: u64,
    /// When they were last looked at.
    looked_ms: u64,
    /// When it was seen to lead no longer, and nobody else to do it; 0: that is not so.
    lost_ms: u64,
}

/// When a follower was last well, on the monotonic clock; 0: not since this replica leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeenFollower {
    /// The member.
    pub member: u64,
    /// It was heard.
    pub heard_ms: u64,
    /// It had everything.
    pub full_ms: u64,
}

impl SeenFollower {
    fn is_full(&self, now_ms: u64) -> bool {
        self.full_ms > 0 && now_ms < self.full_ms + HEARD_MS
    }

    fn is_in_sync(&self, max_lag_ms: u64, now_ms: u64) -> bool {
        self.full_ms > 0 && now_ms < self.full_ms.saturating_add(max_lag_ms)
    }

    /// Notes how it stands; it has everything if it has all up to `everything`.
    fn look(&mut self, follower: &Follower, everything: u64, now_ms: u64) {
        if follower.is_heard {
            self.heard_ms = now_ms;
        }
        if now_ms >= self.heard_ms + HEARD_MS {
            // When it is back it has to catch up before anybody counts on it.
            self.full_ms = 0;
        } else if follower.is_heard && follower.matched >= everything {
            self.full_ms = now_ms;
        }
    }
}

fn is_full(followers: &[SeenFollower], member: u64, now_ms: u64) -> bool {
    let mut followers = followers.iter();
    followers.any(|seen| seen.member == member && seen.is_full(now_ms))
}

impl Partition {
    /// Whether fewer replicas are in sync than `min.insync.replicas` asks for: then acks=all is refused.
    pub fn lacks_replicas(&self) -> bool {
        self.replication.in_sync.count.load(Ordering::Relaxed) < self.min_replicas()
    }

    /// Whether a committed batch is kept by as many replicas as are asked for.
    pub(super) fn is_kept(&self, end: BatchEnd) -> bool {
        if !self.has_company() {
            return true;
        }
        if let Some(is_kept) = self.is_kept_by_listed(end) {
            return is_kept;
        }
        let wanted = self.min_replicas();
        let quorum = self.replication.in_sync.quorum.load(Ordering::Relaxed).max(1);
        wanted <= quorum || self.lock_replica().is_held_by(end.offset, wanted)
    }

    /// Waits until it is; `false` where too few are in sync by now, or another node leads.
    pub(super) async fn kept(&self, end: BatchEnd) -> bool {
        loop {
            let moved = self.replication.in_sync.moved.notified();
            if self.is_kept(end) {
                return true;
            }
            if self.leader_epoch().is_none() || self.lacks_replicas() {
                return false;
            }
            moved.await;
        }
    }

    /// Whether a member is not in sync, as the leader tells, and has not been so for longer than the cleaner waits.
    pub(crate) fn awaits_replica(&self, now_ms: u64) -> bool {
        let led = self.replication.peers.leaders().of(self.id);
        let Membership {
            voters,
            outgoing,
            learners,
        } = self.members();
        let members = [voters, outgoing, learners].into_iter().flatten();
        let is_away = |node| led.as_ref().is_some_and(|led| !led.in_sync.contains(&node));
        let away_ms = &self.replication.in_sync.away_ms;
        if !members.filter_map(consensus::node_of).any(is_away) {
            away_ms.store(0, Ordering::Relaxed);
            return false;
        }
        _ = away_ms.compare_exchange(0, now_ms.max(1), Ordering::Relaxed, Ordering::Relaxed);
        now_ms < away_ms.load(Ordering::Relaxed) + self.settings().catch_up.spared_ms
    }

    /// The followers, as this replica has seen them while it leads.
    pub fn seen_followers(&self) -> Vec<SeenFollower> {
        self.replication.in_sync.seen.lock().followers.clone()
    }

    /// While this replica leads: the followers' nodes, and how many committed batches each lacks.
    pub fn lags(&self) -> Vec<(i32, u64)> {
        let lags = self.lock_replica_unless_stuck().map(|it| it.lags());
        let lags = lags.into_iter().flatten();
        lags.filter_map(|(member, lag)| Some((consensus::node_of(member)?, lag)))
            .collect()
    }

    /// The nodes whose replicas follow this one, and had everything a moment ago.
    pub fn full_followers(&self, now_ms: u64) -> Vec<i32> {
        let followers = self.seen_followers();
        let full = followers.iter().filter(|seen| seen.is_full(now_ms));
        full.filter_map(|seen| consensus::node_of(seen.member)).collect()
    }

    /// The members that had everything a moment ago, and said so: one that has died keeps what it had, and helps nobody. Nor
    /// does one that is stopping.
    pub(crate) fn who_is_there(&self, now_ms: u64) -> impl Fn(u64) -> bool + use<> {
        let mut followers = self.seen_followers();
        let was_stopping = |node, seen_ms| self.peers().stopping.was_stopping(node, seen_ms);
        followers.retain(|it| !consensus::node_of(it.member).is_some_and(|node| was_stopping(node, it.full_ms)));
        let own = self.member;
        move |member| member == own || is_full(&followers, member, now_ms)
    }

    /// Whether it has told that it leads, and not taken that back.
    pub(crate) fn has_told_lead(&self) -> bool {
        self.replication.in_sync.seen.lock().told.is_some()
    }

    /// What is to be told of its lead, if that has changed since it was told; everything where `all`. To be called at each tick.
    pub(crate) fn lead_to_tell(&self, own_node: i32, now_ms: u64, all: bool) -> Option<LeaderReport> {
        let in_sync = &self.replication.in_sync;
        let epoch = self.leadership.established_epoch().filter(|_| !self.is_withdrawn());
        let mut seen = in_sync.seen.lock();
        let Some(epoch) = epoch else {
            let told = seen.told.take()?;
            in_sync.count.store(ALL, Ordering::Relaxed);
            in_sync.quorum.store(0, Ordering::Relaxed);
            let lost_ms = match seen.lost_ms {
                0 => now_ms.max(1),
                lost_ms => lost_ms,
            };
            *seen = FollowerLags::default();
            // Mostly another one leads within a moment, and tells it.
            if self.is_closed() || self.known_leader().is_some_and(|(leader, _)| leader != own_node) {
                return None;
            }
            if now_ms < lost_ms + TAKEN_OVER_MS {
                (seen.told, seen.lost_ms) = (Some(told), lost_ms);
                return None;
            }
            return Some(told.lost());
        };
        let is_whole = |told: &LeaderReport| told.epoch == epoch && told.in_sync.len() > seen.followers.len();
        if !all && seen.told.as_ref().is_some_and(is_whole) {
            if now_ms < seen.looked_ms + WHOLE_MS {
                return None;
            }
            // A leader is idle only while all its followers answer and have everything.
            if seen.followers.iter().all(|it| it.is_full(now_ms)) && self.is_idle() {
                seen.looked_ms = now_ms;
                for follower in &mut seen.followers {
                    (follower.heard_ms, follower.full_ms) = (now_ms, now_ms);
                }
                return None;
            }
        }
        let Some(replica) = self.try_lock_replica() else {
            // Who has it may wait for the disk: it is told at the next tick.
            if all {
                seen.told = None;
            }
            return None;
        };
        (seen.lost_ms, seen.looked_ms) = (0, now_ms);
        let (followers, committed, members) = (replica.followers(), replica.committed_index(), replica.membership());
        // The pending change may be a demotion.
        let may_commit_alone = members.voters.len() == 2 && replica.is_changing_members();
        drop(replica);
        if seen.committed.is_none() {
            seen.since_ms = now_ms;
        }
        let everything = seen.committed.replace(committed).unwrap_or(committed);
        let before = std::mem::take(&mut seen.followers);
        for follower in followers {
            let known = before.iter().find(|known| known.member == follower.member);
            let mut known = known.copied().unwrap_or(SeenFollower {
                member: follower.member,
                heard_ms: 0,
                full_ms: 0,
            });
            known.look(&follower, everything, now_ms);
            seen.followers.push(known);
        }
        let max_lag_ms = self.settings().in_sync.max_lag_ms;
        let others = seen.followers.iter().filter(|it| it.is_in_sync(max_lag_ms, now_ms));
        let others = others.filter_map(|it| consensus::node_of(it.member));
        let mut nodes: Vec<i32> = others.chain([own_node]).collect();
        nodes.sort_unstable();
        // One that has only begun to lead has not heard all yet, and refuses nobody for that.
        let is_new = now_ms < seen.since_ms + HEARD_MS;
        let uncounted = self.uncounted_node().is_some_and(|node| nodes.contains(&node));
        self.note_listed_in_sync(own_node, &nodes, now_ms);
        let count = match nodes.len() {
            count if count <= seen.followers.len() && !is_new => count - usize::from(uncounted),
            _ => ALL,
        };
        in_sync.count.store(count, Ordering::Relaxed);
        let quorum = if may_commit_alone { 1 } else { members.quorum() };
        in_sync.quorum.store(quorum, Ordering::Relaxed);
        let followers = &seen.followers;
        let is_there = |member| member == self.member || is_full(followers, member, now_ms);
        let led = LeaderReport {
            group: self.id,
            epoch,
            in_sync: nodes.into(),
            indispensable: members.indispensable(is_there).into(),
        };
        let is_new = seen.told.as_ref() != Some(&led);
        seen.told = Some(led.clone());
        (is_new || all).then_some(led)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_in_sync_was_heard_and_had_everything_not_long_ago() {
        let mut seen = SeenFollower {
            member: 2,
            heard_ms: 0,
            full_ms: 0,
        };
        let mut look = |now_ms, matched, is_heard| {
            let follower = Follower {
                member: 2,
                matched,
                is_heard,
            };
            seen.look(&follower, 10, now_ms);
            seen.is_in_sync(30_000, now_ms)
        };
        assert!(!look(50_000, 9, true), "it never had everything");
        assert!(look(51_000, 10, true));
        assert!(look(80_000, 9, true), "it lags");
        assert!(!look(81_000, 9, true), "it lags for too long");
        assert!(look(82_000, 10, true) && look(84_900, 10, false));
        assert!(!look(85_000, 10, false), "it is gone");
        assert!(!look(86_000, 9, true), "it is back, and has to catch up");
    }
}
