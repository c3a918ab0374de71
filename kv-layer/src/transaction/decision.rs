//! What is written down of a commit over several partitions before any of its rows is: all that a start needs to carry it out.
//!
//! ```text
//! 1 │ mark (8) │ then for each partition: topic id (16) │ index (4) │ from (8) │ length (4) │ the batch of its rows
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use storage::journal::GroupId;
use uuid::Uuid;

/// The layout.
const VERSION: u8 = 1;
/// Of a partition, beside the batch.
const PART_LEN: usize = 16 + 4 + 8 + 4;

/// A commit that has happened, though its rows may not be in their partitions yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Its rows have it in a header: nobody can guess it.
    pub mark: u64,
    /// What it writes.
    pub parts: Vec<DecisionPart>,
}

/// The rows that a decision writes to one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecisionPart {
    /// Which one.
    pub partition: GroupId,
    /// They lie at or above this offset, if they are written.
    pub from: i64,
    /// A batch of them.
    pub rows: Bytes,
}

impl Decision {
    /// As it stands in the log.
    pub fn encode(&self) -> Bytes {
        let len = self.parts.iter().map(|part| PART_LEN + part.rows.len()).sum::<usize>();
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

    /// `None` where a newer version has written it.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.remaining() < 9 || bytes.get_u8() != VERSION {
            return None;
        }
        let mark = bytes.get_u64();
        let mut parts = Vec::new();
        while bytes.has_remaining() {
            if bytes.remaining() < PART_LEN {
                return None;
            }
            let partition = GroupId {
                topic_id: Uuid::from_u128(bytes.get_u128()),
                partition: bytes.get_i32(),
            };
            let (from, len) = (bytes.get_i64(), bytes.get_u32() as usize);
            if bytes.remaining() < len {
                return None;
            }
            parts.push(DecisionPart {
                partition,
                from,
                rows: bytes.split_to(len),
            });
        }
        Some(Decision { mark, parts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_reads_what_it_has_written() {
        let part = |partition, rows: &'static [u8]| DecisionPart {
            partition: GroupId {
                topic_id: Uuid::from_u128(7 << 100),
                partition,
            },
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
