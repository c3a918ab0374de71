//! The payload that a Raft entry carries instead of the record batch.

use bytes::Buf;
use storage::record_batch::BatchHeader;

/// Locates a batch in the log and verifies its identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Descriptor {
    pub base_offset: i64,
    pub last_offset: i64,
    /// The batch size in bytes.
    pub size: u32,
    /// The CRC from the batch header.
    pub crc: u32,
}

impl Descriptor {
    /// The encoded size.
    pub(crate) const LEN: usize = 24;

    /// Describes a batch whose offsets are already assigned.
    pub fn of(header: &BatchHeader) -> Self {
        Descriptor {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            size: header.size() as u32,
            crc: header.crc,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(Self::LEN);
        self.encode_into(&mut bytes);
        bytes
    }

    /// Big-endian: base offset i64, last offset i64, size u32, CRC u32.
    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        bytes.reserve(Self::LEN);
        bytes.extend_from_slice(&self.base_offset.to_be_bytes());
        bytes.extend_from_slice(&self.last_offset.to_be_bytes());
        bytes.extend_from_slice(&self.size.to_be_bytes());
        bytes.extend_from_slice(&self.crc.to_be_bytes());
    }

    /// Returns `None` if `bytes` is not an encoded descriptor.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() == Self::LEN).then(|| Descriptor {
            base_offset: bytes.get_i64(),
            last_offset: bytes.get_i64(),
            size: bytes.get_u32(),
            crc: bytes.get_u32(),
        })
    }
}
