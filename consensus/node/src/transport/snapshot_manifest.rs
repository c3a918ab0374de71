//! The wire format of a snapshot's manifest: the list of files that a leader offers to a lagging replica.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::Offer;
use storage::journal::EpochStart;
use storage::log::Outline;

use super::frame::get_length_prefixed;

/// The eight fixed-size fields at the start.
const HEADER_LEN: usize = 8 * 8;
/// The encoded size of a segment's description.
const SEGMENT_OUTLINE_LEN: usize = 4 * 8;
/// Encodes `None` in [`Outline::stamps`].
const NO_STAMPS: u64 = u64::MAX;

/// The description of a snapshot, as sent to the replica that installs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The index and term of the entry that a replica must have to catch up without the snapshot.
    pub needed: (u64, u64),
    /// The snapshot's log end offset.
    pub end: i64,
    /// The Raft index of the snapshot's last entry.
    pub index: u64,
    /// The term of the snapshot's last entry.
    pub term: u64,
    /// The encoded Raft membership as of `members_index`.
    pub members: Bytes,
    pub members_index: u64,
    /// The start offset of each term in the snapshot.
    pub epochs: Vec<EpochStart>,
    /// The log start offset.
    pub start_offset: i64,
    /// The segments, in order.
    pub segments: Vec<Outline>,
    /// The producer state snapshot at the offset `producers_from`.
    pub producers: Bytes,
    pub producers_from: i64,
}

impl Manifest {
    pub fn of(offer: &Offer) -> Self {
        Manifest {
            needed: offer.needed,
            end: offer.end,
            index: offer.index,
            term: offer.term,
            members: offer.members.clone().into(),
            members_index: offer.members_index,
            epochs: offer.epochs.clone(),
            start_offset: offer.start_offset,
            segments: offer.segments.iter().map(|(outline, _)| *outline).collect(),
            producers: offer.producers.clone().into(),
            producers_from: offer.producers_from,
        }
    }

    /// Describes a log that this node has written itself. Its last entry has Raft index 1.
    pub(crate) fn of_new_log(offsets: Range<i64>, term: u64, members: Vec<u8>, epochs: Vec<EpochStart>) -> Self {
        Manifest {
            needed: (1, term),
            end: offsets.end,
            index: 1,
            term,
            members: members.into(),
            members_index: 1,
            epochs,
            start_offset: offsets.start,
            segments: Vec::new(),
            producers: Bytes::new(),
            producers_from: offsets.end,
        }
    }

    /// Whether the snapshot's membership includes `member`. A snapshot offered to its predecessor may belong to an
    /// abandoned history.
    pub(crate) fn has_member(&self, member: u64) -> bool {
        consensus::is_member(&self.members, member)
    }

    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64(self.needed.0);
        out.put_u64(self.needed.1);
        out.put_i64(self.end);
        out.put_u64(self.index);
        out.put_u64(self.term);
        out.put_i64(self.start_offset);
        out.put_u64(self.members_index);
        out.put_i64(self.producers_from);
        for part in [&self.members, &self.producers] {
            out.put_u32(part.len() as u32);
            out.put_slice(part);
        }
        out.put_u32(self.epochs.len() as u32);
        for epoch in &self.epochs {
            out.put_u64(epoch.term);
            out.put_i64(epoch.start);
        }
        for segment in &self.segments {
            out.put_i64(segment.base_offset);
            out.put_i64(segment.end_offset);
            out.put_u64(segment.size);
            out.put_u64(segment.stamps.map_or(NO_STAMPS, u64::from));
        }
        out.freeze()
    }

    /// Returns `None` if the bytes are malformed.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.len() < HEADER_LEN {
            return None;
        }
        let needed = (bytes.get_u64(), bytes.get_u64());
        let (end, index, term, start_offset) = (bytes.get_i64(), bytes.get_u64(), bytes.get_u64(), bytes.get_i64());
        let (members_index, producers_from) = (bytes.get_u64(), bytes.get_i64());
        let (members, producers) = (get_length_prefixed(&mut bytes)?, get_length_prefixed(&mut bytes)?);
        let count = bytes.try_get_u32().ok()? as usize;
        if bytes.len() / 16 < count {
            return None;
        }
        let epochs = (0..count).map(|_| EpochStart {
            term: bytes.get_u64(),
            start: bytes.get_i64(),
        });
        let epochs = epochs.collect();
        if !bytes.len().is_multiple_of(SEGMENT_OUTLINE_LEN) {
            return None;
        }
        let segments = (0..bytes.len() / SEGMENT_OUTLINE_LEN).map(|_| decode_segment_outline(&mut bytes));
        Some(Manifest {
            needed,
            end,
            index,
            term,
            members,
            members_index,
            epochs,
            start_offset,
            segments: segments.collect::<Option<_>>()?,
            producers,
            producers_from,
        })
    }
}

fn decode_segment_outline(bytes: &mut Bytes) -> Option<Outline> {
    Some(Outline {
        base_offset: bytes.get_i64(),
        end_offset: bytes.get_i64(),
        size: bytes.get_u64(),
        stamps: match bytes.get_u64() {
            NO_STAMPS => None,
            stamps => Some(stamps.try_into().ok()?),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_round_trips_and_rejects_truncation() {
        let segment = |base_offset, end_offset, size, stamps| Outline {
            base_offset,
            end_offset,
            size,
            stamps,
        };
        let manifest = Manifest {
            needed: (5, 2),
            end: 30,
            index: 7,
            term: 3,
            members: Bytes::from_static(b"members"),
            members_index: 9,
            epochs: vec![EpochStart { term: 2, start: 0 }],
            start_offset: 4,
            segments: vec![segment(0, 10, 0, Some(u32::MAX)), segment(10, 30, 100, None)],
            producers: Bytes::new(),
            producers_from: 2,
        };
        let bytes = manifest.encode();
        assert_eq!(Manifest::decode(bytes.clone()).as_ref(), Some(&manifest));
        for len in (0..bytes.len()).filter(|len| !(bytes.len() - len).is_multiple_of(SEGMENT_OUTLINE_LEN)) {
            assert_eq!(Manifest::decode(bytes.slice(..len)), None);
        }
    }
}
