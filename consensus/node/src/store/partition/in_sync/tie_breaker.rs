//! What a [tie-breaker](Image::tie_breaker) changes for a partition's leader.
//!
//! `min.insync.replicas` counts copies, the tie-breaker's included, and is capped at the two that clients see. A tie-breaker that
//! [shares a rack](Image::tie_breaker_shares_rack) does not count: a write then also waits for the listed replicas, as in Kafka.

use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering::Relaxed};

use consensus::{BatchEnd, node_of};
use parking_lot::Mutex;
use storage::planted::Bug;

use crate::metadata::image::Image;
use crate::store::partition::Partition;

/// The replication factor of a partition with a tie-breaker.
const LISTED_REPLICA_COUNT: usize = 2;
const NO_NODE: i32 = -1;
/// The pause between attempts to hand the leadership back, because a failing transfer blocks writes. The previous
/// leader is also skipped for this long, since it may be shutting down or starting.
const HAND_BACK_PAUSE_MS: u64 = 5_000;

/// A replica's knowledge of its partition's tie-breaker.
#[derive(Debug)]
pub(super) struct TieBreaker {
    node: AtomicI32,
    /// See [`Image::uncounted_replicas`].
    uncounted: Mutex<Vec<i32>>,
    /// On the leader: the number of connected in-sync replicas, including the leader but never the tie-breaker.
    listed_in_sync: AtomicUsize,
    /// The last leader on another node.
    previous_leader: AtomicI32,
    hand_back: Mutex<LeaderHandBackState>,
}

/// The attempts to hand the leadership back in one leader epoch. Times are on the monotonic clock.
#[derive(Debug, Default)]
struct LeaderHandBackState {
    epoch: Option<i32>,
    since_ms: u64,
    next_ms: u64,
    attempts: usize,
}

impl Default for TieBreaker {
    fn default() -> Self {
        TieBreaker {
            node: AtomicI32::new(NO_NODE),
            uncounted: Mutex::default(),
            listed_in_sync: AtomicUsize::new(0),
            previous_leader: AtomicI32::new(NO_NODE),
            hand_back: Mutex::default(),
        }
    }
}

impl Partition {
    pub(crate) fn update_tie_breaker(&self, image: &Image) {
        let state = &self.replication.in_sync.tie_breaker;
        *state.uncounted.lock() = image.uncounted_replicas(self.id);
        state.node.store(image.tie_breaker(self.id).unwrap_or(NO_NODE), Relaxed);
    }

    pub(crate) fn tie_breaker(&self) -> Option<i32> {
        Some(self.replication.in_sync.tie_breaker.node.load(Relaxed)).filter(|node| *node != NO_NODE)
    }

    /// The nodes whose copies do not count towards `min.insync.replicas`.
    pub(super) fn uncounted_nodes(&self) -> Vec<i32> {
        let uncounted = &self.replication.in_sync.tie_breaker.uncounted;
        self.tie_breaker().map_or(Vec::new(), |_| uncounted.lock().clone())
    }

    /// `min.insync.replicas`, as it applies to this partition.
    pub(super) fn min_replicas(&self) -> usize {
        let configured = self.settings().in_sync.min_replicas;
        self.tie_breaker()
            .map_or(configured, |_| configured.min(LISTED_REPLICA_COUNT))
    }

    /// Whether enough listed replicas have a committed batch. `None` unless a tie-breaker is excluded from
    /// `min.insync.replicas`.
    pub(super) fn is_on_listed_replicas(&self, end: BatchEnd) -> Option<bool> {
        let uncounted = self.uncounted_nodes();
        if uncounted.is_empty() || Bug::AckedInOneRack.is_planted() {
            return None;
        }
        let in_sync = self.replication.in_sync.tie_breaker.listed_in_sync.load(Relaxed);
        let wanted = self.min_replicas().max(in_sync).min(LISTED_REPLICA_COUNT);
        let counts = |member| node_of(member).is_none_or(|node| !uncounted.contains(&node));
        if wanted < LISTED_REPLICA_COUNT || self.lock_replica().is_held_by_some(end.offset, wanted, counts) {
            return Some(true);
        }
        // A deposed leader has lost the followers' progress, but its successor has every committed batch.
        let is_other_listed = |(leader, _)| !uncounted.contains(&leader) && Some(leader) != node_of(self.member);
        Some(self.known_leader().is_some_and(is_other_listed) && counts(self.member) && self.is_synced_to(end.offset))
    }

    /// On the leader, counts the listed replicas in the ISR. Writes do not wait for one that has disconnected or whose
    /// disk is full.
    pub(super) fn update_listed_in_sync(&self, own_node: i32, in_sync: &[i32], now_ms: u64) {
        let Some(tie_breaker) = self.tie_breaker() else { return };
        let peers = &self.replication.peers;
        let connected = peers.connected();
        let can_write = |node: i32| connected.contains(&node) && !peers.full_disks.contains(node, now_ms);
        let uncounted = self.uncounted_nodes();
        let listed = in_sync
            .iter()
            .filter(|node| **node != tie_breaker && !uncounted.contains(node));
        let count = listed.filter(|node| **node == own_node || can_write(**node)).count();
        self.replication
            .in_sync
            .tie_breaker
            .listed_in_sync
            .store(count, Relaxed);
    }

    pub(crate) fn record_leader(&self, leader: i32) {
        if leader != NO_NODE && Some(leader) != node_of(self.member) {
            self.replication
                .in_sync
                .tie_breaker
                .previous_leader
                .store(leader, Relaxed);
        }
    }

    /// On a tie-breaker that is leader, transfers leadership to one of the `listed` nodes that has caught up.
    pub(crate) fn hand_back_leadership(&self, mut listed: Vec<i32>, now_ms: u64) {
        let (state, epoch) = (&self.replication.in_sync.tie_breaker, self.leader_epoch());
        let mut hand_back = state.hand_back.lock();
        if hand_back.epoch != epoch {
            *hand_back = LeaderHandBackState {
                epoch,
                since_ms: now_ms,
                ..LeaderHandBackState::default()
            };
        }
        if now_ms < hand_back.since_ms + HAND_BACK_PAUSE_MS {
            listed.retain(|node| *node != state.previous_leader.load(Relaxed));
        }
        if now_ms < hand_back.next_ms || listed.is_empty() {
            return;
        }
        let first = hand_back.attempts % listed.len();
        listed.rotate_left(first);
        if listed.iter().any(|node| self.transfer_leader(Some(*node), now_ms)) {
            hand_back.attempts += 1;
            hand_back.next_ms = now_ms + HAND_BACK_PAUSE_MS;
        }
    }
}
