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

/// The header that says when a row ends, as decimal text.
pub(crate) const EXPIRES: &str = "expires";
/// The header of a deletion because of that.
pub(crate) const EXPIRED: &str = "expired";

/// A wall clock that is off by less than this against the monotonic one is followed at once, in milliseconds.
const DRIFT_MS: i64 = 60_000;
/// One that is off by more only when it has been for so long: else one that is an hour ahead for a moment would delete an hour
/// of sessions.
const TRUSTED_AFTER_MS: u64 = 600_000;

/// Memory that one takes, about, in bytes.
const END_BYTES: usize = 100;

/// The expiry times of a table's rows.
#[derive(Default)]
pub(crate) struct Expiries {
    are_there: AtomicBool,
    list: Mutex<ExpiryIndex>,
    time: Mutex<ExpiryClock>,
    /// Whether `written` is kept.
    keeps_times: AtomicBool,
    /// When the rows were written that have no end of their own.
    written: Mutex<ExpiryIndex>,
    ttl: Mutex<Ttl>,
    /// How long those live; 0 unless that is in force.
    ttl_ms: AtomicI64,
    /// The setting is suspended while this node's metadata is not confirmed: it may have been raised.
    node: Option<Arc<Node>>,
}

#[derive(Default)]
struct Ttl {
    /// What the setting says.
    said_ms: Option<i64>,
    /// The offsets of the records whose times are still to be read; `None` where none are kept.
    untimed: Option<Range<i64>>,
}

#[derive(Default)]
struct ExpiryIndex {
    of_rows: HashMap<KeyHash, Deadline>,
    in_order: BTreeSet<(i64, KeyHash)>,
}

#[derive(Clone, Copy)]
struct Deadline {
    /// Of the record that it is of.
    offset: i64,
    at_ms: i64,
}

impl ExpiryIndex {
    fn note(&mut self, hash: KeyHash, offset: i64, at_ms: Option<i64>) {
        let before = match at_ms {
            Some(at_ms) => self.of_rows.insert(hash, Deadline { offset, at_ms }),
            None => self.of_rows.remove(&hash),
        };
        if let Some(before) = before {
            self.in_order.remove(&(before.at_ms, hash));
        }
        self.in_order.extend(at_ms.map(|at_ms| (at_ms, hash)));
    }

    fn of(&self, hash: KeyHash, offset: i64) -> Option<i64> {
        let noted = self.of_rows.get(&hash).filter(|noted| noted.offset == offset);
        noted.map(|noted| noted.at_ms)
    }

    fn until(&self, until_ms: i64, most: usize) -> Vec<(KeyHash, i64)> {
        let first = self.in_order.iter().take_while(|(at_ms, _)| *at_ms <= until_ms);
        let first = first.take(most);
        first.map(|(_, hash)| (*hash, self.of_rows[hash].offset)).collect()
    }
}

impl Expiries {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Expiries {
            node: Some(node),
            ..Expiries::default()
        }
    }

    /// The key's latest record lies at this offset now, and has this end or none.
    pub(crate) fn note(&self, hash: KeyHash, offset: i64, at_ms: Option<i64>) {
        self.note_own(hash, offset, at_ms);
        if self.keeps_times() {
            self.written.lock().note(hash, offset, None);
        }
    }

    /// The same of one that has none of its own, and was written at this time.
    pub(crate) fn note_written(&self, hash: KeyHash, offset: i64, written_ms: i64) {
        self.written.lock().note(hash, offset, Some(written_ms));
        self.note_own(hash, offset, None);
    }

    fn note_own(&self, hash: KeyHash, offset: i64, at_ms: Option<i64>) {
        if at_ms.is_none() && !self.are_own_there() {
            return;
        }
        let mut list = self.list.lock();
        list.note(hash, offset, at_ms);
        self.are_there.store(!list.of_rows.is_empty(), Ordering::Release);
    }

    /// The memory that they take, about, in bytes.
    pub(crate) fn size(&self) -> usize {
        let own = self.are_own_there().then(|| self.list.lock().of_rows.len());
        let written = self.keeps_times().then(|| self.written.lock().of_rows.len());
        (own.unwrap_or(0) + written.unwrap_or(0)) * END_BYTES
    }

    /// Whether any row may end.
    pub(crate) fn are_there(&self) -> bool {
        self.are_own_there() || self.ttl_ms().is_some()
    }

    fn are_own_there(&self) -> bool {
        self.are_there.load(Ordering::Acquire)
    }

    /// When the row ends that the record at this offset has made.
    pub(crate) fn of(&self, hash: KeyHash, offset: i64) -> Option<i64> {
        let own = self.are_own_there().then(|| self.list.lock().of(hash, offset));
        own.flatten().or_else(|| {
            let ttl_ms = self.ttl_ms()?;
            Some(self.written.lock().of(hash, offset)?.saturating_add(ttl_ms))
        })
    }

    /// The first rows that have ended, each with its record's offset.
    pub(crate) fn ended(&self, now_ms: i64, most: usize) -> Vec<(KeyHash, i64)> {
        let mut ended = self.list.lock().until(now_ms, most);
        if let Some(ttl_ms) = self.ttl_ms() {
            let more = most - ended.len();
            ended.extend(self.written.lock().until(now_ms.saturating_sub(ttl_ms), more));
        }
        ended
    }

    /// How long rows live that have no end of their own, if that is in force.
    pub(crate) fn ttl_ms(&self) -> Option<i64> {
        let ttl_ms = || Some(self.ttl_ms.load(Ordering::Acquire)).filter(|ttl_ms| *ttl_ms > 0);
        ttl_ms()?;
        // Read again, because the confirmation may have come with a new value.
        let is_confirmed = self.node.as_ref().is_none_or(|node| node.is_metadata_confirmed());
        is_confirmed.then(ttl_ms)?
    }

    /// Goes by what the setting says; whether that is anything. It is asked under a lock: who asks later stores later.
    pub(crate) fn set_ttl(&self, said_ms: impl FnOnce() -> Option<i64>) -> bool {
        self.change_ttl(|ttl| {
            ttl.said_ms = said_ms();
            ttl.said_ms.is_some()
        })
    }

    /// Whether it is noted when rows were written.
    pub(crate) fn keeps_times(&self) -> bool {
        self.keeps_times.load(Ordering::Acquire)
    }

    /// Begins with that, knowing of no row yet, or ends it. Only while nothing is applied.
    pub(crate) fn keep_times(&self, keeps: bool) {
        self.change_ttl(|ttl| ttl.untimed = keeps.then_some(0..i64::MAX));
        self.keeps_times.store(keeps, Ordering::Release);
        let _freed_without_the_lock = std::mem::take(&mut *self.written.lock());
    }

    /// Where times are kept, those of the records at these offsets are the only ones that are not noted.
    pub(crate) fn lacks_times(&self, offsets: Range<i64>) {
        self.change_ttl(|ttl| ttl.untimed = ttl.untimed.take().map(|_| offsets));
    }

    /// Those offsets, if there are any.
    pub(crate) fn untimed(&self) -> Option<Range<i64>> {
        self.ttl.lock().untimed.clone().filter(|offsets| !offsets.is_empty())
    }

    fn change_ttl<T>(&self, change: impl FnOnce(&mut Ttl) -> T) -> T {
        let mut ttl = self.ttl.lock();
        let answer = change(&mut ttl);
        let has_all = ttl.untimed.as_ref().is_some_and(Range::is_empty);
        let in_force = ttl.said_ms.filter(|_| has_all);
        self.ttl_ms.store(in_force.unwrap_or(0), Ordering::Release);
        answer
    }

    /// The time by which rows end, in milliseconds since 1970. It is 0 until the cluster agrees on a time, so that none ends.
    pub(crate) fn now_ms(&self, clock: &dyn Clock) -> i64 {
        self.agreed_ms(clock).unwrap_or(0)
    }

    /// The time from which a new TTL counts.
    pub(crate) fn write_time_ms(&self, clock: &dyn Clock) -> i64 {
        self.agreed_ms(clock).unwrap_or_else(|| clock.wall_ms())
    }

    fn agreed_ms(&self, clock: &dyn Clock) -> Option<i64> {
        Some(self.time.lock().now(clock.agreed_wall_ms()?, clock.monotonic_ms()))
    }
}

/// The wall clock without transient jumps. It goes back only after the clock was set.
#[derive(Default)]
struct ExpiryClock {
    /// What the wall clock has beyond the monotonic one, as long as nobody doubts it.
    ahead_ms: Option<i64>,
    doubted_since: Option<u64>,
    latest: i64,
}

impl ExpiryClock {
    fn now(&mut self, wall_ms: i64, monotonic_ms: u64) -> i64 {
        let ahead = wall_ms - monotonic_ms as i64;
        let trusted = *self.ahead_ms.get_or_insert(ahead);
        if (ahead - trusted).abs() <= DRIFT_MS {
            (self.ahead_ms, self.doubted_since) = (Some(ahead), None);
        } else if monotonic_ms - *self.doubted_since.get_or_insert(monotonic_ms) >= TRUSTED_AFTER_MS {
            // It has been set, perhaps back.
            (self.ahead_ms, self.doubted_since, self.latest) = (Some(ahead), None, 0);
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
    fn an_end_is_that_of_the_latest_record() {
        let keydir = Keydir::new([7; SECRET_LEN]);
        let [a, b, c] = [b"a", b"b", b"c"].map(|key| keydir.hash(key));
        let ends = Expiries::default();
        ends.note(a, 1, None);
        assert!(!ends.are_there());
        ends.note(a, 2, Some(50));
        ends.note(b, 3, Some(40));
        ends.note(c, 4, Some(60));
        assert_eq!((ends.of(a, 2), ends.of(a, 1)), (Some(50), None));
        assert_eq!(ends.ended(50, 9), [(b, 3), (a, 2)]);
        assert_eq!(ends.ended(50, 1), [(b, 3)]);
        ends.note(b, 5, Some(70));
        ends.note(a, 6, None);
        assert_eq!(ends.ended(60, 9), [(c, 4)]);
        ends.note(b, 7, None);
        ends.note(c, 8, None);
        assert!(!ends.are_there() && ends.ended(i64::MAX, 9).is_empty());
    }

    #[test]
    fn time_does_not_jump() {
        let (mut time, hour) = (ExpiryClock::default(), 3_600_000);
        assert_eq!(time.now(1_000_000, 0), 1_000_000);
        assert_eq!(time.now(1_002_000, 1_000), 1_002_000);
        assert_eq!(time.now(1_001_500, 1_100), 1_002_000);
        // An hour ahead for a moment, and back.
        assert_eq!(time.now(1_002_500 + hour, 2_000), 1_002_400);
        assert_eq!(time.now(1_003_000, 2_600), 1_003_000);
        // It stays so: somebody has set the clock.
        assert!(time.now(1_004_000 + hour, 3_000) < 1_010_000);
        assert_eq!(time.now(1_604_000 + hour, 603_000), 1_604_000 + hour);
        assert!(time.now(1_605_000, 604_000) > hour);
        assert_eq!(time.now(2_205_000, 1_204_000), 2_205_000);
    }
}
