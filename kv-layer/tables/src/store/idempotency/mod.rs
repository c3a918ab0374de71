//! Idempotent writes: of all attempts of a write with the same id, at most one is appended.
//!
//! The id is a header of the write's record, so it is exactly as durable as the write, on every replica, and needs no sync of its own.
//! A leader keeps recent ids in a [`ledger`], which it builds from its log when the first write with an id arrives.
//!
//! Invariant: under the gate, either the ledger has the id of every recently appended record, or no write with an id is admitted.
//!
//! ```text
//! the header's value, as base64 for URLs:  id (16) │ sequence (8) │ turn (2) │ asked (4)
//! ```

pub(super) mod ledger;

use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut, Bytes};
use model::Error;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use storage::compaction::KEEP_HEADER;
use twox_hash::XxHash3_128;

use ledger::Ledger;

pub(crate) const WRITE_ID_HEADER: &str = "once";
/// The length of the header's value before base64 encoding.
const WRITE_ID_LEN: usize = 30;

/// The idempotency key of one write to one row, and the attempt that carries it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteId {
    /// A digest of the client's idempotency key and the table's name.
    id: u128,
    /// Numbers successive requests with the same idempotency key. 0 if the key is used for only one request.
    pub(crate) sequence: u64,
    /// The number of earlier writes to the same row in this request.
    turn: u16,
    /// A digest of the request's content.
    asked: u32,
    /// The time since the first attempt, if the client reports it.
    age_ms: Option<u32>,
}

/// The outcome of an earlier attempt of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EarlierAttempt {
    /// The write is at this offset. The second field is its value, if that is an integer.
    Written(i64, Option<i64>),
    /// The write was skipped for good: a later write to the same row in its request was applied.
    Passed,
}

impl WriteId {
    /// The id of a request. Among requests with the same `name`, only the highest `sequence` is remembered.
    pub fn new(name: &[u8], sequence: u64, age_ms: Option<u32>) -> Self {
        WriteId {
            id: XxHash3_128::oneshot(name),
            sequence,
            turn: 0,
            asked: 0,
            age_ms,
        }
    }

    /// Adds `content` to the digest of the request. All attempts must have the same content.
    pub fn with_content(self, content: &[u8]) -> Self {
        let asked = XxHash3_128::oneshot_with_seed(self.asked.into(), content) as u32;
        WriteId { asked, ..self }
    }

    /// The id of one write of the request: to `topic`, after `turn` earlier writes to the same row.
    pub fn of_write(self, topic: &str, turn: u16) -> Self {
        let id = self.id ^ XxHash3_128::oneshot(topic.as_bytes()).rotate_left(1);
        WriteId { id, turn, ..self }
    }

    /// Whether the client reports that this is the first attempt.
    pub fn is_first(&self) -> bool {
        self.age_ms == Some(0)
    }

    /// Whether the client reports that this is a retry.
    pub fn is_repeat(&self) -> bool {
        self.age_ms.is_some_and(|age_ms| age_ms > 0)
    }

    /// The error for a superseded attempt. [`Topic::earlier`](crate::Topic::earlier) returns the actual outcome.
    pub fn overtaken() -> Error {
        Error::invalid("superseded by another attempt of this request, or by a request with a higher sequence")
    }

    pub(crate) fn has_same_id(&self, other: &WriteId) -> bool {
        self.id == other.id
    }

    pub(crate) fn header(&self) -> (&'static str, Option<Bytes>) {
        let mut bytes = Vec::with_capacity(WRITE_ID_LEN);
        bytes.put_u128(self.id);
        bytes.put_u64(self.sequence);
        bytes.put_u16(self.turn);
        bytes.put_u32(self.asked);
        (WRITE_ID_HEADER, Some(BASE64_URL_SAFE_NO_PAD.encode(bytes).into()))
    }

    /// The header that exempts the record from compaction while its id is valid. It must be the last header. A client
    /// that reports the age of its attempts needs none: it gets an error if the first attempt may have been compacted
    /// away.
    pub(crate) fn compaction_exemption_header(&self) -> Option<(&'static str, Option<Bytes>)> {
        self.age_ms.is_none().then_some((KEEP_HEADER, None))
    }

    /// Parses the header. `None` if the value has another format.
    pub(crate) fn parse(header: &[u8]) -> Option<Self> {
        let mut bytes = [0; WRITE_ID_LEN];
        let len = BASE64_URL_SAFE_NO_PAD.decode_slice(header, &mut bytes).ok()?;
        let mut bytes = &bytes[..];
        (len == WRITE_ID_LEN).then(|| WriteId {
            id: bytes.get_u128(),
            sequence: bytes.get_u64(),
            turn: bytes.get_u16(),
            asked: bytes.get_u32(),
            age_ms: None,
        })
    }
}

/// One ledger for single-use ids and one for ids with a sequence, so that the former cannot evict the latter.
#[derive(Default)]
pub(crate) struct Ledgers {
    pub(crate) by_kind: [Mutex<Option<EpochLedger>>; 2],
    /// The memory usage at the last cleanup. It is cached so that applying records never waits for a ledger's lock.
    pub(crate) size: AtomicUsize,
}

/// A ledger for one leader epoch, because a later leader may overwrite the records that it lists.
pub(crate) struct EpochLedger {
    pub(crate) epoch: i32,
    pub(crate) ledger: Ledger,
    /// The ledger must cover all writes since this time.
    pub(crate) from_ms: i64,
    /// The next offset to load. `None` until the starting offset has been looked up.
    pub(crate) next: Option<i64>,
    /// Loading ends at this offset. Later writes are recorded as they are appended.
    pub(crate) end: i64,
}

impl Ledgers {
    pub(crate) fn ledger_for(&self, write_id: &WriteId) -> &Mutex<Option<EpochLedger>> {
        &self.by_kind[usize::from(write_id.sequence > 0)]
    }

    /// The approximate memory usage in bytes.
    pub(crate) fn size(&self) -> usize {
        self.size.load(Ordering::Relaxed)
    }
}

impl EpochLedger {
    pub(crate) fn is_loaded(&self) -> bool {
        self.next.is_some_and(|next| next >= self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips_and_invalid_headers_are_ignored() {
        let write_id = WriteId::new(b"order-7", 41, None)
            .with_content(b"add")
            .of_write("counts", 3);
        let header = write_id.header().1.unwrap();
        assert_eq!(WriteId::parse(&header), Some(write_id));
        let longer = [&header[..], b"AAAA"].concat();
        for other in [&header[4..], &longer, b"", b"yes!"] {
            assert_eq!(WriteId::parse(other), None);
        }
    }
}
