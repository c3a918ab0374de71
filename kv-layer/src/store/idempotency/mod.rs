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

/// The header.
pub(crate) const ONCE: &str = "once";
/// Bytes of what it says.
const LEN: usize = 30;

/// The idempotency key of one write to one row, and the attempt that carries it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteId {
    /// A digest of the client's name for it, and of the table's.
    id: u128,
    /// Of requests that follow each other under one name; 0 where the name is that of one request.
    pub(crate) sequence: u64,
    /// So many writes of the same row come before it in its request.
    turn: u16,
    /// A digest of what is asked.
    asked: u32,
    /// So long after the first try this one was sent, where the client tells that.
    age_ms: Option<u32>,
}

/// The outcome of an earlier attempt of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EarlierAttempt {
    /// It is the record at this offset, whose value is this number, if it is one.
    Written(i64, Option<i64>),
    /// It was not done, and never will be: a later write of the same row in its request was.
    Passed,
}

impl WriteId {
    /// That of a request. Of those with one `name` and a `sequence` only the latest is remembered.
    pub fn new(name: &[u8], sequence: u64, age_ms: Option<u32>) -> Self {
        WriteId {
            id: XxHash3_128::oneshot(name),
            sequence,
            turn: 0,
            asked: 0,
            age_ms,
        }
    }

    /// The same for a request that says this, too. No try may say anything else.
    pub fn saying(self, said: &[u8]) -> Self {
        let asked = XxHash3_128::oneshot_with_seed(self.asked.into(), said) as u32;
        WriteId { asked, ..self }
    }

    /// That of one of its writes: to this table, behind so many of the same row.
    pub fn of_write(self, topic: &str, turn: u16) -> Self {
        let id = self.id ^ XxHash3_128::oneshot(topic.as_bytes()).rotate_left(1);
        WriteId { id, turn, ..self }
    }

    /// Whether its client says that there was no try before.
    pub fn is_first(&self) -> bool {
        self.age_ms == Some(0)
    }

    /// Whether he says that there was one.
    pub fn is_repeat(&self) -> bool {
        self.age_ms.is_some_and(|age_ms| age_ms > 0)
    }

    /// What a try meets behind another one: [`Topic::earlier`](crate::Topic::earlier) tells what that has done.
    pub fn overtaken() -> Error {
        Error::invalid("superseded by another attempt of this request, or by a request with a higher sequence")
    }

    pub(crate) fn has_id_of(&self, other: &WriteId) -> bool {
        self.id == other.id
    }

    pub(crate) fn header(&self) -> (&'static str, Option<Bytes>) {
        let mut bytes = Vec::with_capacity(LEN);
        bytes.put_u128(self.id);
        bytes.put_u64(self.sequence);
        bytes.put_u16(self.turn);
        bytes.put_u32(self.asked);
        (ONCE, Some(BASE64_URL_SAFE_NO_PAD.encode(bytes).into()))
    }

    /// The header that keeps the record from the cleaner while its id counts; it has to be the last. A client that tells the age of its
    /// tries needs none: it is told if its first try may have been compacted away.
    pub(crate) fn keep_header(&self) -> Option<(&'static str, Option<Bytes>)> {
        self.age_ms.is_none().then_some((KEEP_HEADER, None))
    }

    /// What a header says, unless it is somebody else's.
    pub(crate) fn read(header: &[u8]) -> Option<Self> {
        let mut bytes = [0; LEN];
        let len = BASE64_URL_SAFE_NO_PAD.decode_slice(header, &mut bytes).ok()?;
        let mut bytes = &bytes[..];
        (len == LEN).then(|| WriteId {
            id: bytes.get_u128(),
            sequence: bytes.get_u64(),
            turn: bytes.get_u16(),
            asked: bytes.get_u32(),
            age_ms: None,
        })
    }
}

/// One for ids that are used once, and one for those with a sequence, which no number of the others pushes out.
#[derive(Default)]
pub(crate) struct Ledgers {
    pub(crate) kept: [Mutex<Option<EpochLedger>>; 2],
    /// Their memory when they were last tidied: who applies records waits for no ledger.
    pub(crate) size: AtomicUsize,
}

/// A ledger for one epoch: a later leader may overrule what it has recorded.
pub(crate) struct EpochLedger {
    pub(crate) epoch: i32,
    pub(crate) ledger: Ledger,
    /// It is to have what was written from then on.
    pub(crate) from_ms: i64,
    /// The next offset to be read, once that is looked for.
    pub(crate) next: Option<i64>,
    /// It is told of what is appended from here on.
    pub(crate) end: i64,
}

impl Ledgers {
    pub(crate) fn of(&self, once: &WriteId) -> &Mutex<Option<EpochLedger>> {
        &self.kept[usize::from(once.sequence > 0)]
    }

    /// The memory that they take, about, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.size.load(Ordering::Relaxed)
    }
}

impl EpochLedger {
    pub(crate) fn is_whole(&self) -> bool {
        self.next.is_some_and(|next| next >= self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_read_as_it_was_written_and_no_other() {
        let once = WriteId::new(b"order-7", 41, None).saying(b"add").of_write("counts", 3);
        let header = once.header().1.unwrap();
        assert_eq!(WriteId::read(&header), Some(once));
        let longer = [&header[..], b"AAAA"].concat();
        for other in [&header[4..], &longer, b"", b"yes!"] {
            assert_eq!(WriteId::read(other), None);
        }
    }
}
