//! The commit record of a multi-partition transaction. It is logged before any row, and has all that recovery needs.
//!
//! ```text
//! 1 │ transaction id (8) │ for each partition: topic id (16) │ index (4) │ from (8) │ length (4) │ the batch of its rows
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use storage::journal::GroupId;
use uuid::Uuid;

/// The format version.
const VERSION: u8 = 1;
/// The encoded size of a part, excluding its batch.
const PART_HEADER_LEN: usize = 16 + 4 + 8 + 4;

/// A committed transaction, whose rows may not be in their partitions yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The random transaction id, which the rows carry in a header.
    pub mark: u64,
    pub parts: Vec<DecisionPart>,
}

/// The rows that a decision writes to one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecisionPart {
    pub partition: GroupId,
    /// A lower bound for the offset of the rows.
    pub from: i64,
    /// The rows as a record batch.
    pub rows: Bytes,
}

impl Decision {
    /// Encodes the decision as a record value.
    pub fn encode(&self) -> Bytes {
        let len = self
            .parts
            .iter()
            .map(|part| PART_HEADER_LEN + part.rows.len())
            .sum::<usize>();
        let mut bytes = BytesMut::with_capacity(9 + len);
        bytes.put_u8(VERSION);
        bytes.put_u64(self.mark);
        for part in &self.parts {
            bytes.put_slice(part.partition.topic_id.as_bytes());
            bytes.put_i32(part.partition.partition);
            bytes.put_i64(part.from);
            bytes.put_u32(part.rows.len() as u32);
            bytes.put_slice(&part.rows);
        }
        bytes.freeze()
    }

    /// `None` if the bytes are truncated or from a newer version.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.try_get_u8().ok()? != VERSION {
            return None;
        }
        let txn_id = bytes.try_get_u64().ok()?;
        let mut parts = Vec::new();
        while bytes.has_remaining() {
            let partition = GroupId::new(Uuid::from_u128(bytes.try_get_u128().ok()?), bytes.try_get_i32().ok()?);
            let (from, len) = (bytes.try_get_i64().ok()?, bytes.try_get_u32().ok()? as usize);
            if bytes.remaining() < len {
                return None;
            }
            parts.push(DecisionPart {
                partition,
                from,
                rows: bytes.split_to(len),
            });
        }
        Some(Decision { mark: txn_id, parts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decision_round_trips_and_rejects_invalid_bytes() {
        let part = |partition, rows: &'static [u8]| DecisionPart {
            partition: GroupId::new(Uuid::from_u128(7 << 100), partition),
            from: 1 << 40,
            rows: Bytes::from_static(rows),
        };
        let decision = Decision {
            mark: u64::MAX - 1,
            parts: vec![part(0, b"ab"), part(3, b"")],
        };
        let bytes = decision.encode();
        assert_eq!(Decision::decode(bytes.clone()), Some(decision));
        assert_eq!(Decision::decode(bytes.slice(..bytes.len() - 1)), None);
        assert_eq!(Decision::decode(Bytes::from_static(b"\x02")), None);
    }
}
