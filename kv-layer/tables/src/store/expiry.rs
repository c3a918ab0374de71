//! Expiry times of rows: from the record header `expires` (milliseconds since 1970), or from `kv.ttl.ms`.
//!
//! Invariant: like an index entry, an expiry time is valid only while the keydir has its record's offset for the key.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use node::{Clock, Node};
use parking_lot::Mutex;

use super::KeyHash;

/// The header with a row's expiry time, as decimal text.
pub(crate) const EXPIRES_HEADER: &str = "expires";
/// The header that marks the tombstone of an expired row.
pub(crate) const EXPIRED_HEADER: &str = "expired";

/// The largest wall clock jump, relative to the monotonic clock, that is accepted immediately.
const MAX_CLOCK_DRIFT_MS: i64 = 60_000;
/// A larger jump is accepted only after it has lasted this long. Otherwise a clock that is briefly an hour ahead would
/// delete an hour of sessions.
const TRUST_CLOCK_JUMP_AFTER_MS: u64 = 600_000;

/// The approximate memory of one expiry entry.
const ENTRY_BYTES: usize = 100;

/// The expiry times of a table's rows.
#[derive(Default)]
pub(crate) struct Expiries {
    has_explicit: AtomicBool,
    explicit: Mutex<ExpiryIndex>,
    clock: Mutex<ExpiryClock>,
    /// Whether `write_times` is maintained.
    tracks_times: AtomicBool,
    /// The write times of the rows without an `expires` header.
    write_times: Mutex<ExpiryIndex>,
    ttl: Mutex<Ttl>,
    /// The TTL of those rows, or 0 if none is in effect.
    ttl_ms: AtomicI64,
    /// Used to suspend `kv.ttl.ms` until this node has confirmed that its metadata is current, because the TTL may have
    /// been raised.
    node: Option<Arc<Node>>,
}

#[derive(Default)]
struct Ttl {
    /// The value of `kv.ttl.ms`.
    setting_ms: Option<i64>,
    /// The offsets of the records whose timestamps have not been read yet. `None` if write times are not tracked.
    offsets_missing_write_times: Option<Range<i64>>,
}

#[derive(Default)]
struct ExpiryIndex {
    by_key: HashMap<KeyHash, Deadline>,
    by_time: BTreeSet<(i64, KeyHash)>,
}

#[derive(Clone, Copy)]
struct Deadline {
    /// The offset of the record to which the time applies.
    offset: i64,
    at_ms: i64,
}

impl ExpiryIndex {
    fn set(&mut self, hash: KeyHash, offset: i64, at_ms: Option<i64>) {
        let before = match at_ms {
            Some(at_ms) => self.by_key.insert(hash, Deadline { offset, at_ms }),
            None => self.by_key.remove(&hash),
        };
        if let Some(before) = before {
            self.by_time.remove(&(before.at_ms, hash));
        }
        self.by_time.extend(at_ms.map(|at_ms| (at_ms, hash)));
    }

    fn get(&self, hash: KeyHash, offset: i64) -> Option<i64> {
        let deadline = self.by_key.get(&hash).filter(|deadline| deadline.offset == offset);
        deadline.map(|deadline| deadline.at_ms)
    }

    fn keys_expiring_by(&self, until_ms: i64, limit: usize) -> Vec<(KeyHash, i64)> {
        let first = self.by_time.iter().take_while(|(at_ms, _)| *at_ms <= until_ms);
        let first = first.take(limit);
        first.map(|(_, hash)| (*hash, self.by_key[hash].offset)).collect()
    }
}

impl Expiries {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Expiries {
            node: Some(node),
            ..Expiries::default()
        }
    }

    /// Records the offset of a key's latest record, and its explicit expiry time, if any.
    pub(crate) fn set(&self, hash: KeyHash, offset: i64, at_ms: Option<i64>) {
        self.set_explicit(hash, offset, at_ms);
        if self.tracks_write_times() {
            self.write_times.lock().set(hash, offset, None);
        }
    }

    /// Records the offset and write time of a row without an explicit expiry time.
    pub(crate) fn set_write_time(&self, hash: KeyHash, offset: i64, written_ms: i64) {
        self.write_times.lock().set(hash, offset, Some(written_ms));
        self.set_explicit(hash, offset, None);
    }

    fn set_explicit(&self, hash: KeyHash, offset: i64, at_ms: Option<i64>) {
        if at_ms.is_none() && !self.has_explicit_expiries() {
            return;
        }
        let mut list = self.explicit.lock();
        list.set(hash, offset, at_ms);
        self.has_explicit.store(!list.by_key.is_empty(), Ordering::Release);
    }

    /// The approximate memory usage in bytes.
    pub(crate) fn size(&self) -> usize {
        let own = self.has_explicit_expiries().then(|| self.explicit.lock().by_key.len());
        let written = self.tracks_write_times().then(|| self.write_times.lock().by_key.len());
        (own.unwrap_or(0) + written.unwrap_or(0)) * ENTRY_BYTES
    }

    /// Whether any row can expire.
    pub(crate) fn can_any_row_expire(&self) -> bool {
        self.has_explicit_expiries() || self.ttl_ms().is_some()
    }

    fn has_explicit_expiries(&self) -> bool {
        self.has_explicit.load(Ordering::Acquire)
    }

    /// The expiry time of the row version at this offset.
    pub(crate) fn get(&self, hash: KeyHash, offset: i64) -> Option<i64> {
        let own = self
            .has_explicit_expiries()
            .then(|| self.explicit.lock().get(hash, offset));
        own.flatten().or_else(|| {
            let ttl_ms = self.ttl_ms()?;
            Some(self.write_times.lock().get(hash, offset)?.saturating_add(ttl_ms))
        })
    }

    /// Up to `limit` expired rows, each with the offset of its record.
    pub(crate) fn expired(&self, now_ms: i64, limit: usize) -> Vec<(KeyHash, i64)> {
        let mut expired = self.explicit.lock().keys_expiring_by(now_ms, limit);
        if let Some(ttl_ms) = self.ttl_ms() {
            let more = limit - expired.len();
            expired.extend(
                self.write_times
                    .lock()
                    .keys_expiring_by(now_ms.saturating_sub(ttl_ms), more),
            );
        }
        expired
    }

    /// The TTL of rows without an explicit expiry time, if one is in effect.
    pub(crate) fn ttl_ms(&self) -> Option<i64> {
        let ttl_ms = || Some(self.ttl_ms.load(Ordering::Acquire)).filter(|ttl_ms| *ttl_ms > 0);
        ttl_ms()?;
        // Read the TTL again after this check: catching up with the metadata may have changed it.
        let is_confirmed = self.node.as_ref().is_none_or(|node| node.is_metadata_confirmed());
        is_confirmed.then(ttl_ms)?
    }

    /// Applies the TTL setting, and returns whether it is set. It is read under a lock, so the newest value wins.
    pub(crate) fn set_ttl(&self, setting_ms: impl FnOnce() -> Option<i64>) -> bool {
        self.change_ttl(|ttl| {
            ttl.setting_ms = setting_ms();
            ttl.setting_ms.is_some()
        })
    }

    /// Whether the write times of rows are tracked.
    pub(crate) fn tracks_write_times(&self) -> bool {
        self.tracks_times.load(Ordering::Acquire)
    }

    /// Starts or stops tracking write times, and clears them. No batch may be applied concurrently.
    pub(crate) fn set_write_time_tracking(&self, enable: bool) {
        self.change_ttl(|ttl| ttl.offsets_missing_write_times = enable.then_some(0..i64::MAX));
        self.tracks_times.store(enable, Ordering::Release);
        let _freed_without_the_lock = std::mem::take(&mut *self.write_times.lock());
    }

    /// Sets the range of records whose write times are still unknown, if write times are tracked.
    pub(crate) fn set_offsets_missing_write_times(&self, offsets: Range<i64>) {
        self.change_ttl(|ttl| {
            ttl.offsets_missing_write_times = ttl.offsets_missing_write_times.take().map(|_| offsets)
        });
    }

    /// The range of records whose write times are still unknown, unless it is empty.
    pub(crate) fn offsets_missing_write_times(&self) -> Option<Range<i64>> {
        self.ttl
            .lock()
            .offsets_missing_write_times
            .clone()
            .filter(|offsets| !offsets.is_empty())
    }

    fn change_ttl<T>(&self, change: impl FnOnce(&mut Ttl) -> T) -> T {
        let mut ttl = self.ttl.lock();
        let result = change(&mut ttl);
        let has_all = ttl.offsets_missing_write_times.as_ref().is_some_and(Range::is_empty);
        let in_force = ttl.setting_ms.filter(|_| has_all);
        self.ttl_ms.store(in_force.unwrap_or(0), Ordering::Release);
        result
    }

    /// The current Unix time for expiry. It is 0 until the cluster agrees on a time, so that no row expires.
    pub(crate) fn now_ms(&self, clock: &dyn Clock) -> i64 {
        self.cluster_time_ms(clock).unwrap_or(0)
    }

    /// The time from which a new TTL counts.
    pub(crate) fn write_time_ms(&self, clock: &dyn Clock) -> i64 {
        self.cluster_time_ms(clock).unwrap_or_else(|| clock.wall_ms())
    }

    fn cluster_time_ms(&self, clock: &dyn Clock) -> Option<i64> {
        Some(self.clock.lock().now(clock.agreed_wall_ms()?, clock.monotonic_ms()))
    }
}

/// The wall clock without transient jumps. It goes back only after the clock was set.
#[derive(Default)]
struct ExpiryClock {
    /// The trusted difference between the wall clock and the monotonic clock.
    ahead_ms: Option<i64>,
    jumped_at: Option<u64>,
    latest: i64,
}

impl ExpiryClock {
    fn now(&mut self, wall_ms: i64, monotonic_ms: u64) -> i64 {
        let ahead = wall_ms - monotonic_ms as i64;
        let trusted = *self.ahead_ms.get_or_insert(ahead);
        if (ahead - trusted).abs() <= MAX_CLOCK_DRIFT_MS {
            (self.ahead_ms, self.jumped_at) = (Some(ahead), None);
        } else if monotonic_ms - *self.jumped_at.get_or_insert(monotonic_ms) >= TRUST_CLOCK_JUMP_AFTER_MS {
            // The jump has persisted, so accept it, even if it goes backwards.
            (self.ahead_ms, self.jumped_at, self.latest) = (Some(ahead), None, 0);
        }
        let now = monotonic_ms as i64 + self.ahead_ms.unwrap_or(ahead);
        self.latest = self.latest.max(now);
        self.latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::keydir::{Keydir, SECRET_LEN};

    #[test]
    fn expiry_follows_latest_record_of_key() {
        let keydir = Keydir::new([7; SECRET_LEN]);
        let [a, b, c] = [b"a", b"b", b"c"].map(|key| keydir.hash(key));
        let expiries = Expiries::default();
        expiries.set(a, 1, None);
        assert!(!expiries.can_any_row_expire());
        expiries.set(a, 2, Some(50));
        expiries.set(b, 3, Some(40));
        expiries.set(c, 4, Some(60));
        assert_eq!((expiries.get(a, 2), expiries.get(a, 1)), (Some(50), None));
        assert_eq!(expiries.expired(50, 9), [(b, 3), (a, 2)]);
        assert_eq!(expiries.expired(50, 1), [(b, 3)]);
        expiries.set(b, 5, Some(70));
        expiries.set(a, 6, None);
        assert_eq!(expiries.expired(60, 9), [(c, 4)]);
        expiries.set(b, 7, None);
        expiries.set(c, 8, None);
        assert!(!expiries.can_any_row_expire() && expiries.expired(i64::MAX, 9).is_empty());
    }

    #[test]
    fn clock_ignores_transient_jumps() {
        let (mut time, hour) = (ExpiryClock::default(), 3_600_000);
        assert_eq!(time.now(1_000_000, 0), 1_000_000);
        assert_eq!(time.now(1_002_000, 1_000), 1_002_000);
        assert_eq!(time.now(1_001_500, 1_100), 1_002_000);
        // An hour ahead for a moment, and back.
        assert_eq!(time.now(1_002_500 + hour, 2_000), 1_002_400);
        assert_eq!(time.now(1_003_000, 2_600), 1_003_000);
        // The jump persists, so the clock was set.
        assert!(time.now(1_004_000 + hour, 3_000) < 1_010_000);
        assert_eq!(time.now(1_604_000 + hour, 603_000), 1_604_000 + hour);
        assert!(time.now(1_605_000, 604_000) > hour);
        assert_eq!(time.now(2_205_000, 1_204_000), 2_205_000);
    }
}
