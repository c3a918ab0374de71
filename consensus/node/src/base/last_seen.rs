//! Reports about nodes that expire unless they are repeated.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// When each node was last reported, on the monotonic clock. A report is valid for `TTL_MS`.
#[derive(Debug, Default)]
pub(crate) struct LastSeen<const TTL_MS: u64>(Mutex<BTreeMap<i32, u64>>);

impl<const TTL_MS: u64> LastSeen<TTL_MS> {
    pub(crate) fn record(&self, node_id: i32, now_ms: u64) {
        self.0.lock().insert(node_id, now_ms);
    }

    pub(crate) fn remove(&self, node_id: i32) {
        self.0.lock().remove(&node_id);
    }

    /// The time of the last report, even if it has expired.
    pub(crate) fn last_ms(&self, node_id: i32) -> Option<u64> {
        self.0.lock().get(&node_id).copied()
    }

    pub(crate) fn contains(&self, node_id: i32, now_ms: u64) -> bool {
        self.last_ms(node_id).is_some_and(|at_ms| now_ms < at_ms + TTL_MS)
    }

    pub(crate) fn contains_any(&self, now_ms: u64) -> bool {
        self.0.lock().values().any(|at_ms| now_ms < at_ms + TTL_MS)
    }
}
