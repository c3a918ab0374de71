//! The ordering rule of latest-value views.
//!
//! The source partition that holds a key's highest timestamp wins, and the higher partition wins a tie. Within that partition the highest
//! offset wins. A key that stays in one partition thus gets what compaction would give it, whatever the producers' clocks say.
//!
//! ```text
//! header  timestamp i64 | source partition i32
//! ```

use bytes::Buf;

use crate::FormatError;

pub(crate) const STAMP_BYTES: usize = 12;

/// The highest timestamp seen for a key, and the source partition that has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    pub(crate) timestamp: i64,
    pub(crate) partition: i32,
}

impl Stamp {
    /// Returns the key's new stamp if a record stamped `self` supersedes the `current` row, and `None` if the record is
    /// stale.
    pub(crate) fn supersede(self, current: Option<Stamp>) -> Option<Stamp> {
        match current {
            Some(current) if current.partition == self.partition => Some(self.max(current)),
            Some(current) if current > self => None,
            _ => Some(self),
        }
    }

    pub(crate) fn encode(self) -> [u8; STAMP_BYTES] {
        let mut header = [0; STAMP_BYTES];
        header[..8].copy_from_slice(&self.timestamp.to_be_bytes());
        header[8..].copy_from_slice(&self.partition.to_be_bytes());
        header
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Result<Self, FormatError> {
        Ok(Stamp {
            timestamp: bytes.try_get_i64()?,
            partition: bytes.try_get_i32()?,
        })
    }
}

/// The source timestamp in the state header of a latest-value view's record.
pub fn source_timestamp(header: &[u8]) -> Option<i64> {
    Stamp::decode(header).ok().map(|stamp| stamp.timestamp)
}
