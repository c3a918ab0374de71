//! Which nodes live, by what they say of themselves each second.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::voters::QuorumHealth;

/// When each node was heard last, and how far it has applied the metadata.
#[derive(Debug)]
pub struct Sessions {
    heard: Mutex<BTreeMap<i32, Session>>,
    /// When a third node has said last that it hears each.
    vouched: Mutex<BTreeMap<i32, u64>>,
    timeout_ms: AtomicU64,
    /// On the controller: how well each node has followed the metadata log.
    pub(super) quorum: QuorumHealth,
}

impl Default for Sessions {
    fn default() -> Self {
        Sessions {
            heard: Mutex::default(),
            vouched: Mutex::default(),
            timeout_ms: AtomicU64::new(9_000),
            quorum: QuorumHealth::default(),
        }
    }
}

/// What a node has said last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Session {
    /// On the monotonic clock.
    pub heard_ms: u64,
    /// The end of the metadata that it has applied.
    pub applied: i64,
    /// Its process has ended since, surely.
    pub has_died: bool,
}

impl Sessions {
    /// So long a broker may be silent before this node, as the controller, fences it (`broker.session.timeout.ms`).
    pub fn set_timeout(&self, ms: u64) {
        self.timeout_ms.store(ms, Ordering::Relaxed);
    }

    pub(super) fn timeout_ms(&self) -> u64 {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn heard(&self, node_id: i32, applied: i64, now_ms: u64) {
        let session = Session {
            heard_ms: now_ms,
            applied,
            has_died: false,
        };
        self.heard.lock().insert(node_id, session);
    }

    /// A third node hears this one.
    pub(super) fn vouch_for(&self, node_id: i32, now_ms: u64) {
        self.vouched.lock().insert(node_id, now_ms);
    }

    /// Whether one has said so within this time.
    pub(super) fn is_vouched_for(&self, node_id: i32, within_ms: u64, now_ms: u64) -> bool {
        let vouched = self.vouched.lock();
        vouched.get(&node_id).is_some_and(|at| now_ms < at + within_ms)
    }

    /// The process of a node has ended.
    pub(crate) fn died(&self, node_id: i32) {
        self.heard.lock().entry(node_id).or_default().has_died = true;
        self.vouched.lock().remove(&node_id);
    }

    /// Whether it has.
    pub(crate) fn has_died(&self, node_id: i32) -> bool {
        self.of(node_id).is_some_and(|session| session.has_died)
    }

    /// What a node has said last.
    pub fn of(&self, node_id: i32) -> Option<Session> {
        self.heard.lock().get(&node_id).copied()
    }

    /// The nodes that have reported a later applied metadata offset.
    pub(super) fn ahead_of(&self, applied: i64) -> Vec<i32> {
        let sessions = self.heard.lock();
        let ahead = sessions.iter().filter(|(_, it)| it.applied > applied && !it.has_died);
        ahead.map(|(node_id, _)| *node_id).collect()
    }

    /// All sessions start anew: a new controller has not listened before.
    pub(crate) fn begin(&self, nodes: impl Iterator<Item = i32>, now_ms: u64) {
        let mut sessions = self.heard.lock();
        for node_id in nodes {
            sessions.entry(node_id).or_default().heard_ms = now_ms;
        }
    }

    /// Whether a node was heard within this time.
    pub(crate) fn was_heard(&self, node_id: i32, within_ms: u64, now_ms: u64) -> bool {
        self.of(node_id)
            .is_some_and(|session| now_ms < session.heard_ms + within_ms)
    }

    /// Whether a node was not heard for so long. One that was never heard has that time from now on.
    pub(crate) fn is_silent(&self, node_id: i32, for_ms: u64, now_ms: u64) -> bool {
        let mut sessions = self.heard.lock();
        let session = sessions.entry(node_id).or_insert(Session {
            heard_ms: now_ms,
            ..Session::default()
        });
        now_ms.saturating_sub(session.heard_ms) >= for_ms
    }
}
