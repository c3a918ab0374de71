//! The recent ids of one partition, and what was written under each; pure.
//!
//! There are two generations. The older one is forgotten when the younger one is old enough, or full.

use std::collections::HashMap;

use model::{Error, Result};
use twox_hash::XxHash3_128;

use super::{EarlierAttempt, WriteId};
use crate::store::MAX_TOGETHER;

/// So long an id is kept at least, in milliseconds, unless a generation is full before.
pub(crate) const KEPT_MS: i64 = storage::compaction::KEEP_MS;
/// The ids and rows of a generation, each counted as one.
const MAX: usize = if cfg!(test) { 2_000 } else { 900_000 };
/// An id with so many rows gets no more: no request has more, and one that went on growing would never be forgotten, and push out all others.
const MAX_ROWS: usize = MAX_TOGETHER;
/// Memory that one of them takes, about, in bytes.
const BYTES: usize = 64;
/// So much earlier than its repeat says a first try may seem to be: clocks differ, and requests take time.
const MARGIN_MS: i64 = 5_000;

/// The ids.
pub(crate) struct Ledger {
    young: Generation,
    old: Generation,
    /// When the young one began.
    since_ms: i64,
    /// Writes until then may be missing.
    forgotten_ms: i64,
}

#[derive(Default)]
struct Generation {
    requests: HashMap<u128, Request>,
    count: usize,
    newest_ms: i64,
}

/// The latest request with an id.
struct Request {
    sequence: u64,
    /// Its tries before the one of this age are given up.
    age_ms: u32,
    /// In the order of their keys' hashes and their turns.
    rows: Vec<Row>,
}

struct Row {
    key: u64,
    turn: u16,
    asked: u32,
    offset: i64,
    number: Option<i64>,
}

impl Ledger {
    /// One that is about to be told of all writes behind `forgotten_ms`.
    pub(crate) fn new(now_ms: i64, forgotten_ms: i64) -> Self {
        Ledger {
            young: Generation::default(),
            old: Generation::default(),
            since_ms: now_ms,
            forgotten_ms,
        }
    }

    /// A write is the record at this offset.
    pub(crate) fn note(&mut self, once: &WriteId, key: &[u8], value: Option<&[u8]>, offset: i64, written_ms: i64) {
        let number = value.filter(|value| value.len() <= 20);
        let row = Row {
            key: hash(key),
            turn: once.turn,
            asked: once.asked,
            offset,
            number: number.and_then(|value| str::from_utf8(value).ok()?.parse().ok()),
        };
        self.change(once, written_ms, |request| {
            // The last request that is let in can add as many again. More can only be in a producer's records.
            if request.rows.len() < 2 * MAX_ROWS
                && let Err(place) = request.place(row.key, row.turn)
            {
                request.rows.insert(place, row);
            }
        });
    }

    /// No try before this one is let in any more, where they can be told apart: its client goes by what this one is answered.
    pub(crate) fn give_up_before(&mut self, once: &WriteId, now_ms: i64) {
        if let Some(age_ms) = once.age_ms.filter(|age_ms| *age_ms > 0 && once.sequence > 0) {
            self.change(once, now_ms, |request| request.age_ms = request.age_ms.max(age_ms));
        }
    }

    /// What an earlier try has made of a write. An error where this one must not do it either.
    pub(crate) fn earlier(&self, once: &WriteId, key: &[u8]) -> Result<Option<EarlierAttempt>> {
        let request = self.young.requests.get(&once.id);
        let request = request.or_else(|| self.old.requests.get(&once.id));
        let Some(request) = request.filter(|request| request.sequence >= once.sequence) else {
            return Ok(None);
        };
        if request.sequence > once.sequence {
            return Err(WriteId::overtaken());
        }
        let key = hash(key);
        match request.place(key, once.turn) {
            Ok(place) => match &request.rows[place] {
                row if row.asked == once.asked => Ok(Some(EarlierAttempt::Written(row.offset, row.number))),
                _ => Err(Error::invalid(
                    "this Idempotency-Key was used for a different write to the row: send the same request, or use a new key",
                )),
            },
            Err(place) if request.rows.get(place).is_some_and(|row| row.key == key) => Ok(Some(EarlierAttempt::Passed)),
            Err(_) if once.age_ms.is_some_and(|age_ms| age_ms < request.age_ms) => Err(WriteId::overtaken()),
            Err(_) if request.rows.len() >= MAX_ROWS => Err(Error::invalid(format!(
                "this Idempotency-Key was already used for {MAX_ROWS} writes: use a new key or a higher Weir-Sequence for each request"
            ))),
            Err(_) => Ok(None),
        }
    }

    /// Whether the first try of a repeat may have been done without being known here.
    pub(crate) fn is_in_doubt(&self, once: &WriteId, now_ms: i64) -> bool {
        let first_ms = now_ms - i64::from(once.age_ms.unwrap_or(0)) - MARGIN_MS;
        once.is_repeat() && first_ms <= self.forgotten_ms
    }

    /// Writes until this time may be missing.
    pub(crate) fn may_lack(&mut self, until_ms: i64) {
        self.forgotten_ms = self.forgotten_ms.max(until_ms);
    }

    /// Forgets what is old enough.
    pub(crate) fn tidy(&mut self, now_ms: i64) {
        if now_ms - self.since_ms >= KEPT_MS {
            self.begin_generation(now_ms);
        }
    }

    /// The memory that it takes, about, in bytes.
    pub(crate) fn size(&self) -> usize {
        (self.young.count + self.old.count) * BYTES
    }

    fn begin_generation(&mut self, now_ms: i64) {
        self.may_lack(self.old.newest_ms);
        self.old = std::mem::take(&mut self.young);
        self.since_ms = self.since_ms.max(now_ms);
    }

    /// Changes what is known of a request, unless a later one has come.
    fn change(&mut self, once: &WriteId, now_ms: i64, change: impl FnOnce(&mut Request)) {
        if self.young.count >= MAX {
            self.begin_generation(now_ms);
        }
        let known = self.young.take(once.id).or_else(|| self.old.take(once.id));
        let mut request = known
            .filter(|known| known.sequence >= once.sequence)
            .unwrap_or_else(|| Request {
                sequence: once.sequence,
                age_ms: 0,
                rows: Vec::with_capacity(1),
            });
        if request.sequence == once.sequence {
            change(&mut request);
        }
        self.young.count += 1 + request.rows.len();
        self.young.newest_ms = self.young.newest_ms.max(now_ms);
        self.young.requests.insert(once.id, request);
    }
}

impl Generation {
    fn take(&mut self, id: u128) -> Option<Request> {
        let request = self.requests.remove(&id)?;
        self.count -= 1 + request.rows.len();
        Some(request)
    }
}

impl Request {
    fn place(&self, key: u64, turn: u16) -> Result<usize, usize> {
        self.rows.binary_search_by_key(&(key, turn), |row| (row.key, row.turn))
    }
}

fn hash(key: &[u8]) -> u64 {
    XxHash3_128::oneshot(key) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    fn ledger() -> Ledger {
        Ledger::new(NOW, NOW - KEPT_MS)
    }

    #[test]
    fn a_repeat_is_told_what_the_first_try_did() {
        let (mut ledger, request) = (ledger(), WriteId::new(b"a", 0, None));
        let turn = |turn| request.of_write("t", turn);
        ledger.note(&turn(1), b"k", Some(b"-7"), 41, NOW);
        let told = [0, 1, 2].map(|it| ledger.earlier(&turn(it), b"k").unwrap());
        assert_eq!(
            told,
            [
                Some(EarlierAttempt::Passed),
                Some(EarlierAttempt::Written(41, Some(-7))),
                None
            ]
        );
        assert_eq!(ledger.earlier(&turn(1), b"other"), Ok(None));
        assert_eq!(ledger.earlier(&request.of_write("other", 1), b"k"), Ok(None));
        assert!(ledger.earlier(&turn(1).saying(b"else"), b"k").is_err());
    }

    #[test]
    fn a_try_that_comes_late_is_kept_out() {
        let (mut ledger, at) = (ledger(), |sequence, age_ms| WriteId::new(b"a", sequence, Some(age_ms)));
        ledger.give_up_before(&at(1, 50), NOW);
        assert_eq!(ledger.earlier(&at(1, 0), b"k"), Err(WriteId::overtaken()));
        assert_eq!(ledger.earlier(&at(1, 50), b"k"), Ok(None));
        ledger.note(&at(2, 0), b"other", None, 1, NOW);
        assert_eq!(ledger.earlier(&at(1, 50), b"k"), Err(WriteId::overtaken()));
    }

    #[test]
    fn one_id_for_all_requests_does_not_grow_without_end() {
        let (mut ledger, once) = (ledger(), WriteId::new(b"a", 1, None));
        for row in 0..2 * MAX_ROWS + 9 {
            let key = row.to_be_bytes();
            assert_eq!(ledger.earlier(&once, &key).is_ok(), row < MAX_ROWS);
            ledger.note(&once, &key, None, 7, NOW);
        }
        assert_eq!(ledger.size(), (1 + 2 * MAX_ROWS) * BYTES);
        let first = ledger.earlier(&once, &0_usize.to_be_bytes());
        assert_eq!(first, Ok(Some(EarlierAttempt::Written(7, None))));
        assert_eq!(ledger.earlier(&WriteId::new(b"a", 2, None), b"k"), Ok(None));
    }

    #[test]
    fn memory_does_not_grow_with_all_ids() {
        let (mut ledger, named) = (ledger(), |id: usize, age_ms| WriteId::new(&id.to_be_bytes(), 0, age_ms));
        for sequence in 1..10_000 {
            ledger.note(
                &WriteId::new(b"a", sequence, None),
                &sequence.to_be_bytes(),
                None,
                1,
                NOW,
            );
        }
        assert_eq!(ledger.size(), 2 * BYTES);
        assert!(!ledger.is_in_doubt(&named(0, Some(9)), NOW));
        for id in 0..10 * MAX {
            ledger.note(&named(id, None), b"k", None, 1, NOW);
            let oldest = named(id.saturating_sub(MAX / 2 - 1), None);
            assert!(ledger.earlier(&oldest, b"k").unwrap().is_some());
        }
        assert!(ledger.size() <= 2 * MAX * BYTES && ledger.is_in_doubt(&named(0, Some(9)), NOW));
        ledger.tidy(NOW + KEPT_MS);
        assert!(ledger.earlier(&named(10 * MAX - 1, None), b"k").unwrap().is_some());
        ledger.tidy(NOW + 2 * KEPT_MS);
        assert_eq!(ledger.size(), 0);
    }
}
