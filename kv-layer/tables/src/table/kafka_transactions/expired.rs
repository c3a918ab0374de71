//! Expired rows of a replicated table that a Kafka transaction holds.
//!
//! A replicated row expires when the leader writes its tombstone. For a held key it cannot, because the tombstone would replace the
//! transaction's record. Instead it sends the reader's replica a time, by its own clock, up to which
//! expired rows are hidden.
//!
//! Invariant: that time is [`MAX_CLOCK_SKEW_MS`] in the past. So every other replica whose clock is within that bound finds these rows
//! overdue too, and asks its leader before it shows one.

use std::sync::atomic::Ordering;

use crate::table::Table;

/// A reader waits this long for a row that has just expired.
pub(crate) const MAX_CLOCK_SKEW_MS: i64 = 1_000;

impl Table {
    /// On the leader: the expiry time up to which replicas must hide the held rows.
    pub(crate) fn held_expiry_cutoff_ms(&self) -> i64 {
        self.now_ms() - MAX_CLOCK_SKEW_MS
    }

    /// Hides the rows that expired by this time, capped at the local time in case the leader's clock is far ahead.
    pub(crate) fn hide_expired(&self, until_ms: i64) {
        let until_ms = until_ms.min(self.now_ms());
        self.transactions.hidden_until_ms.fetch_max(until_ms, Ordering::AcqRel);
    }

    /// Rows that expire by this time are hidden from readers, although they are not deleted yet. `None` if rows stay
    /// visible until they are deleted.
    pub(crate) fn expiry_cutoff_ms(&self) -> Option<i64> {
        if self.expires_by_clock() {
            return Some(self.now_ms());
        }
        let until_ms = Some(self.transactions.hidden_until_ms.load(Ordering::Acquire));
        // The clock may have been set back since.
        until_ms.filter(|ms| *ms > 0).map(|ms| ms.min(self.now_ms()))
    }

    /// Whether the row of a key, or any row, has expired by this node's clock and is neither deleted nor hidden.
    pub(crate) fn has_visible_expired_row(&self, key: Option<&[u8]>) -> bool {
        let (now_ms, hidden_ms) = (self.now_ms(), self.expiry_cutoff_ms().unwrap_or(i64::MIN));
        let Some(hash) = key.map(|key| self.keydir.hash(key)) else {
            let hidden = self.expiries.expired(hidden_ms, usize::MAX).len();
            return self.expiries.expired(now_ms, hidden + 1).len() > hidden;
        };
        let expiry_ms = self.expiry_of_key(hash);
        expiry_ms.is_some_and(|expiry_ms| hidden_ms < expiry_ms && expiry_ms <= now_ms)
    }
}
