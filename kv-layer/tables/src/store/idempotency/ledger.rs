//! The recent write ids of one partition, with their outcomes. No I/O.
//!
//! There are two generations. The older one is dropped when the younger one is old enough or full.

use std::collections::HashMap;

use model::{Error, Result};
use twox_hash::XxHash3_128;

use super::{EarlierAttempt, WriteId};
use crate::store::MAX_TXN_ROWS;

/// The minimum retention of an id, unless a generation fills up first.
pub(crate) const ID_RETENTION_MS: i64 = storage::compaction::KEEP_MS;
/// The capacity of a generation. Each id and each row is one entry.
const MAX_ENTRIES: usize = if cfg!(test) { 2_000 } else { 900_000 };
/// The maximum rows per id. No request has more, and an id that kept growing would never expire and evict all others.
const MAX_ROWS_PER_ID: usize = MAX_TXN_ROWS;
/// The approximate memory of one entry.
const ENTRY_BYTES: usize = 64;
/// Added to the age that a retry reports, to allow for clock skew and latency.
const RETRY_AGE_MARGIN_MS: i64 = 5_000;

pub(crate) struct Ledger {
    young: Generation,
    old: Generation,
    /// When the young generation started.
    since_ms: i64,
    /// Writes up to this time may be missing from the ledger.
    forgotten_ms: i64,
}

#[derive(Default)]
struct Generation {
    requests: HashMap<u128, RecordedRequest>,
    count: usize,
    newest_ms: i64,
}

/// The latest request with an id.
struct RecordedRequest {
    sequence: u64,
    /// Fences earlier attempts: one that reports less time since the first attempt than this is rejected.
    age_ms: u32,
    /// Sorted by key hash and ordinal.
    rows: Vec<RecordedWrite>,
}

struct RecordedWrite {
    key: u64,
    ordinal: u16,
    digest: u32,
    offset: i64,
    number: Option<i64>,
}

impl Ledger {
    /// An empty ledger. The caller must record all writes after `forgotten_ms`.
    pub(crate) fn new(now_ms: i64, forgotten_ms: i64) -> Self {
        Ledger {
            young: Generation::default(),
            old: Generation::default(),
            since_ms: now_ms,
            forgotten_ms,
        }
    }

    /// Records that a write was appended at this offset.
    pub(crate) fn record(
        &mut self,
        write_id: &WriteId,
        key: &[u8],
        value: Option<&[u8]>,
        offset: i64,
        written_ms: i64,
    ) {
        let number = value.filter(|value| value.len() <= 20);
        let row = RecordedWrite {
            key: hash(key),
            ordinal: write_id.turn,
            digest: write_id.asked,
            offset,
            number: number.and_then(|value| str::from_utf8(value).ok()?.parse().ok()),
        };
        self.update_request(write_id, written_ms, |request| {
            // A request admitted just below `MAX_ROWS_PER_ID` can add that many rows again. Only records from a Kafka
            // producer can exceed twice the limit.
            if request.rows.len() < 2 * MAX_ROWS_PER_ID
                && let Err(position) = request.find_row_index(row.key, row.ordinal)
            {
                request.rows.insert(position, row);
            }
        });
    }

    /// Rejects attempts with a lower age from now on, because the client relies on the response to this one.
    pub(crate) fn fence_earlier_attempts(&mut self, write_id: &WriteId, now_ms: i64) {
        if let Some(age_ms) = write_id.age_ms.filter(|age_ms| *age_ms > 0 && write_id.sequence > 0) {
            self.update_request(write_id, now_ms, |request| request.age_ms = request.age_ms.max(age_ms));
        }
    }

    /// The outcome of an earlier attempt of a write, if any. Fails if this attempt must not be applied either.
    pub(crate) fn lookup(&self, write_id: &WriteId, key: &[u8]) -> Result<Option<EarlierAttempt>> {
        let request = self.young.requests.get(&write_id.id);
        let request = request.or_else(|| self.old.requests.get(&write_id.id));
        let Some(request) = request.filter(|request| request.sequence >= write_id.sequence) else {
            return Ok(None);
        };
        if request.sequence > write_id.sequence {
            return Err(WriteId::overtaken());
        }
        let key = hash(key);
        match request.find_row_index(key, write_id.turn) {
            Ok(position) => match &request.rows[position] {
                row if row.digest == write_id.asked => Ok(Some(EarlierAttempt::Written(row.offset, row.number))),
                _ => Err(Error::invalid(
                    "this Idempotency-Key was used for a different write to the row: send the same request, or use a new key",
                )),
            },
            Err(position) if request.rows.get(position).is_some_and(|row| row.key == key) => {
                Ok(Some(EarlierAttempt::Passed))
            }
            Err(_) if write_id.age_ms.is_some_and(|age_ms| age_ms < request.age_ms) => Err(WriteId::overtaken()),
            Err(_) if request.rows.len() >= MAX_ROWS_PER_ID => Err(Error::invalid(format!(
                "this Idempotency-Key was already used for {MAX_ROWS_PER_ID} writes: use a new key or a higher Weir-Sequence for each request"
            ))),
            Err(_) => Ok(None),
        }
    }

    /// Whether a retry's first attempt may have been applied although the ledger has no entry for it.
    pub(crate) fn is_in_doubt(&self, write_id: &WriteId, now_ms: i64) -> bool {
        let first_ms = now_ms - i64::from(write_id.age_ms.unwrap_or(0)) - RETRY_AGE_MARGIN_MS;
        write_id.is_repeat() && first_ms <= self.forgotten_ms
    }

    /// Records that writes up to this time may be missing.
    pub(crate) fn mark_incomplete(&mut self, until_ms: i64) {
        self.forgotten_ms = self.forgotten_ms.max(until_ms);
    }

    /// Drops the old generation if its retention has passed.
    pub(crate) fn expire(&mut self, now_ms: i64) {
        if now_ms - self.since_ms >= ID_RETENTION_MS {
            self.begin_generation(now_ms);
        }
    }

    /// The approximate memory usage in bytes.
    pub(crate) fn size(&self) -> usize {
        (self.young.count + self.old.count) * ENTRY_BYTES
    }

    fn begin_generation(&mut self, now_ms: i64) {
        self.mark_incomplete(self.old.newest_ms);
        self.old = std::mem::take(&mut self.young);
        self.since_ms = self.since_ms.max(now_ms);
    }

    /// Updates a request's entry, unless the id already has a higher sequence.
    fn update_request(&mut self, write_id: &WriteId, now_ms: i64, change: impl FnOnce(&mut RecordedRequest)) {
        if self.young.count >= MAX_ENTRIES {
            self.begin_generation(now_ms);
        }
        let known = self.young.take(write_id.id).or_else(|| self.old.take(write_id.id));
        let mut request = known
            .filter(|known| known.sequence >= write_id.sequence)
            .unwrap_or_else(|| RecordedRequest {
                sequence: write_id.sequence,
                age_ms: 0,
                rows: Vec::with_capacity(1),
            });
        if request.sequence == write_id.sequence {
            change(&mut request);
        }
        self.young.count += 1 + request.rows.len();
        self.young.newest_ms = self.young.newest_ms.max(now_ms);
        self.young.requests.insert(write_id.id, request);
    }
}

impl Generation {
    fn take(&mut self, id: u128) -> Option<RecordedRequest> {
        let request = self.requests.remove(&id)?;
        self.count -= 1 + request.rows.len();
        Some(request)
    }
}

impl RecordedRequest {
    fn find_row_index(&self, key: u64, ordinal: u16) -> Result<usize, usize> {
        self.rows
            .binary_search_by_key(&(key, ordinal), |row| (row.key, row.ordinal))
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
        Ledger::new(NOW, NOW - ID_RETENTION_MS)
    }

    #[test]
    fn retry_gets_outcome_of_first_attempt() {
        let (mut ledger, request) = (ledger(), WriteId::new(b"a", 0, None));
        let turn = |turn| request.of_write("t", turn);
        ledger.record(&turn(1), b"k", Some(b"-7"), 41, NOW);
        let outcomes = [0, 1, 2].map(|it| ledger.lookup(&turn(it), b"k").unwrap());
        assert_eq!(
            outcomes,
            [
                Some(EarlierAttempt::Passed),
                Some(EarlierAttempt::Written(41, Some(-7))),
                None
            ]
        );
        assert_eq!(ledger.lookup(&turn(1), b"other"), Ok(None));
        assert_eq!(ledger.lookup(&request.of_write("other", 1), b"k"), Ok(None));
        assert!(ledger.lookup(&turn(1).with_content(b"else"), b"k").is_err());
    }

    #[test]
    fn rejects_delayed_earlier_attempt() {
        let (mut ledger, at) = (ledger(), |sequence, age_ms| WriteId::new(b"a", sequence, Some(age_ms)));
        ledger.fence_earlier_attempts(&at(1, 50), NOW);
        assert_eq!(ledger.lookup(&at(1, 0), b"k"), Err(WriteId::overtaken()));
        assert_eq!(ledger.lookup(&at(1, 50), b"k"), Ok(None));
        ledger.record(&at(2, 0), b"other", None, 1, NOW);
        assert_eq!(ledger.lookup(&at(1, 50), b"k"), Err(WriteId::overtaken()));
    }

    #[test]
    fn rows_per_id_are_bounded() {
        let (mut ledger, write_id) = (ledger(), WriteId::new(b"a", 1, None));
        for row in 0..2 * MAX_ROWS_PER_ID + 9 {
            let key = row.to_be_bytes();
            assert_eq!(ledger.lookup(&write_id, &key).is_ok(), row < MAX_ROWS_PER_ID);
            ledger.record(&write_id, &key, None, 7, NOW);
        }
        assert_eq!(ledger.size(), (1 + 2 * MAX_ROWS_PER_ID) * ENTRY_BYTES);
        let first = ledger.lookup(&write_id, &0_usize.to_be_bytes());
        assert_eq!(first, Ok(Some(EarlierAttempt::Written(7, None))));
        assert_eq!(ledger.lookup(&WriteId::new(b"a", 2, None), b"k"), Ok(None));
    }

    #[test]
    fn memory_is_bounded_with_many_ids() {
        let (mut ledger, named) = (ledger(), |id: usize, age_ms| WriteId::new(&id.to_be_bytes(), 0, age_ms));
        for sequence in 1..10_000 {
            ledger.record(
                &WriteId::new(b"a", sequence, None),
                &sequence.to_be_bytes(),
                None,
                1,
                NOW,
            );
        }
        assert_eq!(ledger.size(), 2 * ENTRY_BYTES);
        assert!(!ledger.is_in_doubt(&named(0, Some(9)), NOW));
        for id in 0..10 * MAX_ENTRIES {
            ledger.record(&named(id, None), b"k", None, 1, NOW);
            let oldest = named(id.saturating_sub(MAX_ENTRIES / 2 - 1), None);
            assert!(ledger.lookup(&oldest, b"k").unwrap().is_some());
        }
        assert!(ledger.size() <= 2 * MAX_ENTRIES * ENTRY_BYTES && ledger.is_in_doubt(&named(0, Some(9)), NOW));
        ledger.expire(NOW + ID_RETENTION_MS);
        assert!(
            ledger
                .lookup(&named(10 * MAX_ENTRIES - 1, None), b"k")
                .unwrap()
                .is_some()
        );
        ledger.expire(NOW + 2 * ID_RETENTION_MS);
        assert_eq!(ledger.size(), 0);
    }
}
