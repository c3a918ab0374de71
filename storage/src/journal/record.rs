//! Journal records and their encoding.
//!
//! Records are big-endian and packed back to back in a frame. Each has a type byte, then for group records the topic id
//! (16 bytes) and partition (i32), then its fields:
//!
//! ```text
//!   1 HardState       term u64, vote u64
//!   2 Entry           index u64, term u64, next offset i64, kind u8 (0 empty, 1 conf change), length u32, payload
//!   3 Cut             from index u64
//!   4 Checkpoint      commit u64, applied u64, membership index u64, length u32, membership
//!   5 Anchor          segment base i64, index u64, term before u64, commit u64, applied u64
//!   6 AnchorsDropped  below i64
//!   7 SyncedMark      segment base i64, position u64, next offset i64, last index u64
//!   8 GroupRemoved
//!   9 StartOffset     offset i64
//!  10 Cleaned         base i64, end i64, size u64, stamps u32
//!  11 CleanedInPlace
//!  12 DirtyFrom       offset i64
//!  13 Epoch           term u64, start i64
//!  14 Installed       in place u8
//!  15 Member          member u64
//!  16 Started         length u8, boot id (UTF-8)           of the node, without group
//!  17 Stopped                                              of the node, without group
//!  18 Complete                                             of the file, without group
//!  19 Caching         on u8, lost in term u64
//!  20 Home            directory 16 bytes, moving u8 (0 no, 1 to, 2 arriving), to which directory 16 bytes
//! ```
//!
//! An unknown record type is an error, because skipping it could lose a vote.

use bytes::{BufMut, Bytes};
use uuid::Uuid;

use super::error::JournalError;

/// Maximum size of an entry payload or a membership.
pub const MAX_PAYLOAD: usize = 1 << 20;

/// The largest term accepted when decoding. A term is an `i32` leader epoch, and later elections need headroom.
const MAX_TERM: u64 = 2_000_000_000;

/// Type, topic id and partition.
const KEY_LEN: usize = 1 + 16 + 4;

/// A Raft group: one partition of one topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId {
    pub topic_id: Uuid,
    pub partition: i32,
}

impl GroupId {
    pub const fn new(topic_id: Uuid, partition: i32) -> Self {
        GroupId { topic_id, partition }
    }
}

impl std::fmt::Display for GroupId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.topic_id, self.partition)
    }
}

/// Term and vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    /// The current term.
    pub term: u64,
    /// The member voted for in this term, or 0.
    pub vote: u64,
}

/// The kind of a non-data Raft entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A new leader's no-op or a rejected membership change. With a payload: a log start offset or a remote log
    /// pointer.
    Empty,
    /// A change of membership.
    ConfChange,
}

/// An entry of the Raft log that takes no Kafka offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftEntry {
    pub index: u64,
    pub term: u64,
    /// The Kafka offset of the next batch after this entry.
    pub next_offset: i64,
    pub kind: EntryKind,
    /// At most [`MAX_PAYLOAD`] bytes.
    pub payload: Bytes,
}

/// A group's commit index, applied index and membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// The commit index.
    pub commit: u64,
    /// The index up to which entries are applied; at most `commit`.
    pub applied: u64,
    /// The membership as of `membership_index` and a tiered partition's remote state, encoded by the caller. At most
    /// [`MAX_PAYLOAD`] bytes.
    pub membership: Bytes,
    /// Index of the configuration change that produced this membership.
    pub membership_index: u64,
}

/// Where a segment begins in the Raft log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Anchor {
    /// The segment's base offset.
    pub segment_base: i64,
    /// The index of the last raft entry before the segment's first batch.
    pub index: u64,
    /// The term of the entry at `index`.
    pub term_before: u64,
    /// The commit index when the anchor was written. Stored here so that the log never starts after its durable commit
    /// and applied index.
    pub commit: u64,
    /// The applied index when the anchor was written.
    pub applied: u64,
}

/// How far a group's segments are synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyncedMark {
    /// Base offset of the segment that contains the mark.
    pub segment_base: i64,
    /// Byte position of the mark in that segment.
    pub position: u64,
    /// The offset after the last synced batch.
    pub next_offset: i64,
    /// The raft index of the last synced batch.
    pub last_index: u64,
}

/// A compacted segment. It precedes the start of the Raft log, and its offsets may have gaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanedSegment {
    pub base_offset: i64,
    /// The base offset of the next segment.
    pub end_offset: i64,
    pub size: u64,
    /// CRC32C over the base offset, length and leader epoch of every batch, which the batch CRCs do not cover.
    pub stamps: u32,
}

impl CleanedSegment {
    /// The `stamps` of a segment that was taken over from Kafka without being read. Requires data format 6.
    pub const UNKNOWN_STAMPS: u32 = u32::from_be_bytes(*b"UNRD");

    /// Whether a checksum computed from the file matches this record's `stamps`.
    pub fn accepts_stamps(&self, stamps: u32) -> bool {
        self.stamps == stamps || self.stamps == Self::UNKNOWN_STAMPS
    }
}

/// The start offset of a term whose Raft entries have been dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochStart {
    pub term: u64,
    /// The offset of the term's first batch.
    pub start: i64,
}

/// Whether a replica may have lost batches that it acknowledged (`write.caching`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Caching {
    /// The replica acknowledges batches before syncing them.
    pub is_on: bool,
    /// The last term in which a power loss may have dropped acknowledged batches, or 0.
    pub lost_in: u64,
}

/// The log directory that holds a group's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Home {
    /// The directory's id; nil for the first, which has the journal.
    pub dir: Uuid,
    /// State of a move to another log directory.
    pub moving: Moving,
}

/// State of a log's move between log directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Moving {
    /// No move is in progress.
    #[default]
    No,
    /// The log is being copied to this directory. The source is still authoritative.
    To(Uuid),
    /// The copy is authoritative, but may not be renamed yet, and the source may still exist.
    Arriving,
}

/// A record of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// Replaces term and vote.
    HardState(HardState),
    /// Appends an entry, replacing any entries at or after its index.
    Entry(RaftEntry),
    /// Truncates the Raft log from `from_index` on, dropping the anchors and synced mark in that range. The new synced
    /// mark follows in the same append.
    Cut { from_index: u64 },
    /// Replaces the checkpoint.
    Checkpoint(Checkpoint),
    /// Adds or replaces the anchor of a segment.
    Anchor(Anchor),
    /// Records the deletion of old segments: drops their anchors, and the entries up to the first remaining anchor.
    AnchorsDropped {
        /// The base offset of the first segment left.
        below: i64,
    },
    /// Replaces the synced mark.
    SyncedMark(SyncedMark),
    /// Commits the replacement of a range of segments by a cleaned segment, which is synced under a temporary name and
    /// may not be renamed yet. Drops the anchors below its end, and the entries up to the first remaining anchor.
    Cleaned(CleanedSegment),
    /// The last cleaned segment has been durably swapped in.
    CleanedInPlace,
    /// The log has been compacted below this offset.
    DirtyFrom { offset: i64 },
    /// A term that started before the start of the Raft log. Written only as part of a group's complete state.
    Epoch(EpochStart),
    /// The preceding records of this frame describe a snapshot from another replica. `is_in_place` tells whether its
    /// staging directory has replaced the partition directory.
    Installed { is_in_place: bool },
    /// The Raft member id that owns this state. Written only in a cluster.
    Member(u64),
    /// Replaces the write caching state.
    Caching(Caching),
    /// Replaces the log directory. Written only on nodes with several.
    Home(Home),
    /// Removes all state of the group.
    GroupRemoved,
    /// Replaces the requested log start offset. Records below it are deleted, even if their segment still exists.
    StartOffset {
        /// The first offset that can be read.
        offset: i64,
    },
}

/// A record that belongs to no group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NodeRecord {
    Started {
        boot_id: String,
    },
    /// The node shut down cleanly.
    Stopped,
    /// Ends the live state at the start of a generation, and makes the generation valid.
    Complete,
}

impl RaftEntry {
    pub(super) fn size(&self) -> usize {
        KEY_LEN + 8 + 8 + 8 + 1 + 4 + self.payload.len()
    }
}

impl Checkpoint {
    pub(super) fn size(&self) -> usize {
        KEY_LEN + 8 + 8 + 8 + 4 + self.membership.len()
    }
}

impl HardState {
    pub(super) const SIZE: usize = KEY_LEN + 16;
}

impl Anchor {
    pub(super) const SIZE: usize = KEY_LEN + 40;
}

impl SyncedMark {
    pub(super) const SIZE: usize = KEY_LEN + 32;
}

impl Record {
    /// Encoded size in bytes.
    pub(super) fn size(&self) -> usize {
        match self {
            Record::HardState(_) => HardState::SIZE,
            Record::Entry(entry) => entry.size(),
            Record::Checkpoint(checkpoint) => checkpoint.size(),
            Record::Anchor(_) => Anchor::SIZE,
            Record::SyncedMark(_) => SyncedMark::SIZE,
            Record::Cut { .. } | Record::AnchorsDropped { .. } | Record::Member(_) => KEY_LEN + 8,
            Record::StartOffset { .. } | Record::DirtyFrom { .. } => KEY_LEN + 8,
            Record::Epoch(_) => KEY_LEN + 16,
            Record::Cleaned(_) => KEY_LEN + 28,
            Record::CleanedInPlace | Record::GroupRemoved => KEY_LEN,
            Record::Installed { .. } => KEY_LEN + 1,
            Record::Caching(_) => KEY_LEN + 9,
            Record::Home(_) => KEY_LEN + 33,
        }
    }

    /// Checks the size limit.
    pub(super) fn check_size(&self) -> Result<(), JournalError> {
        let len = match self {
            Record::Entry(entry) => entry.payload.len(),
            Record::Checkpoint(checkpoint) => checkpoint.membership.len(),
            _ => 0,
        };
        JournalError::check_len(len, MAX_PAYLOAD)
    }

    /// Appends the encoded record. [`Self::check_size`] must have passed.
    pub(super) fn encode(&self, group: GroupId, out: &mut Vec<u8>) {
        // Writes the type, the group and the leading 8-byte fields.
        let mut head = |kind: u8, words: &[u64]| {
            out.push(kind);
            out.put_slice(group.topic_id.as_bytes());
            out.put_i32(group.partition);
            words.iter().for_each(|&word| out.put_u64(word));
        };
        match self {
            Record::HardState(state) => head(1, &[state.term, state.vote]),
            Record::Entry(entry) => {
                head(2, &[entry.index, entry.term, entry.next_offset as u64]);
                out.push(match entry.kind {
                    EntryKind::Empty => 0,
                    EntryKind::ConfChange => 1,
                });
                put_bytes(out, &entry.payload);
            }
            Record::Cut { from_index } => head(3, &[*from_index]),
            Record::Checkpoint(checkpoint) => {
                head(4, &[checkpoint.commit, checkpoint.applied, checkpoint.membership_index]);
                put_bytes(out, &checkpoint.membership);
            }
            Record::Anchor(anchor) => {
                let (base, index) = (anchor.segment_base as u64, anchor.index);
                head(5, &[base, index, anchor.term_before, anchor.commit, anchor.applied]);
            }
            Record::AnchorsDropped { below } => head(6, &[*below as u64]),
            Record::SyncedMark(mark) => {
                let base = mark.segment_base as u64;
                head(7, &[base, mark.position, mark.next_offset as u64, mark.last_index]);
            }
            Record::GroupRemoved => head(8, &[]),
            Record::StartOffset { offset } => head(9, &[*offset as u64]),
            Record::Cleaned(cleaned) => {
                head(10, &[cleaned.base_offset as u64, cleaned.end_offset as u64]);
                out.put_u64(cleaned.size);
                out.put_u32(cleaned.stamps);
            }
            Record::CleanedInPlace => head(11, &[]),
            Record::DirtyFrom { offset } => head(12, &[*offset as u64]),
            Record::Epoch(epoch) => head(13, &[epoch.term, epoch.start as u64]),
            Record::Installed { is_in_place } => {
                head(14, &[]);
                out.push(u8::from(*is_in_place));
            }
            Record::Member(member) => head(15, &[*member]),
            Record::Caching(caching) => {
                head(19, &[]);
                out.push(u8::from(caching.is_on));
                out.put_u64(caching.lost_in);
            }
            Record::Home(Home { dir, moving }) => {
                head(20, &[]);
                let (kind, to) = match *moving {
                    Moving::No => (0, Uuid::nil()),
                    Moving::To(to) => (1, to),
                    Moving::Arriving => (2, Uuid::nil()),
                };
                out.extend_from_slice(dir.as_bytes());
                out.push(kind);
                out.extend_from_slice(to.as_bytes());
            }
        }
    }
}

impl NodeRecord {
    /// Checks the size limit.
    pub(super) fn check_size(&self) -> Result<(), JournalError> {
        match self {
            NodeRecord::Started { boot_id } => JournalError::check_len(boot_id.len(), u8::MAX.into()),
            _ => Ok(()),
        }
    }

    /// Appends the encoded record. [`Self::check_size`] must have passed.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            NodeRecord::Started { boot_id } => {
                out.extend_from_slice(&[16, u8::try_from(boot_id.len()).expect("checked")]);
                out.extend_from_slice(boot_id.as_bytes());
            }
            NodeRecord::Stopped => out.push(17),
            NodeRecord::Complete => out.push(18),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum DecodedRecord {
    Group(GroupId, Record),
    Node(NodeRecord),
}

/// Decodes and consumes the next record of a frame body.
pub(super) fn decode(bytes: &mut &[u8]) -> Result<DecodedRecord, &'static str> {
    let mut fields = FieldReader(bytes);
    let kind = fields.u8()?;
    let decoded = match kind {
        16 => {
            let len = usize::from(fields.u8()?);
            let boot_id = str::from_utf8(fields.bytes(len)?)
                .map_err(|_| "the boot id is not UTF-8")?
                .to_owned();
            DecodedRecord::Node(NodeRecord::Started { boot_id })
        }
        17 => DecodedRecord::Node(NodeRecord::Stopped),
        18 => DecodedRecord::Node(NodeRecord::Complete),
        _ => {
            let topic_id = Uuid::from_bytes(fields.array()?);
            let group = GroupId::new(topic_id, i32::from_be_bytes(fields.array()?));
            DecodedRecord::Group(group, decode_fields(kind, &mut fields)?)
        }
    };
    *bytes = fields.0;
    Ok(decoded)
}

fn decode_fields(kind: u8, fields: &mut FieldReader<'_>) -> Result<Record, &'static str> {
    Ok(match kind {
        1 => Record::HardState(HardState {
            term: fields.term()?,
            vote: fields.u64()?,
        }),
        2 => Record::Entry(RaftEntry {
            index: fields.u64()?,
            term: fields.term()?,
            next_offset: fields.offset()?,
            kind: match fields.u8()? {
                0 => EntryKind::Empty,
                1 => EntryKind::ConfChange,
                _ => return Err("unknown entry kind"),
            },
            payload: fields.payload()?,
        }),
        3 => Record::Cut {
            from_index: fields.u64()?,
        },
        4 => Record::Checkpoint(Checkpoint {
            commit: fields.u64()?,
            applied: fields.u64()?,
            membership_index: fields.u64()?,
            membership: fields.payload()?,
        }),
        5 => Record::Anchor(Anchor {
            segment_base: fields.offset()?,
            index: fields.u64()?,
            term_before: fields.term()?,
            commit: fields.u64()?,
            applied: fields.u64()?,
        }),
        6 => Record::AnchorsDropped {
            below: fields.offset()?,
        },
        7 => Record::SyncedMark(fields.synced_mark()?),
        8 => Record::GroupRemoved,
        9 => Record::StartOffset {
            offset: fields.offset()?,
        },
        10 => Record::Cleaned(CleanedSegment {
            base_offset: fields.offset()?,
            end_offset: fields.offset()?,
            size: fields.u64()?,
            stamps: u32::from_be_bytes(fields.array()?),
        }),
        11 => Record::CleanedInPlace,
        12 => Record::DirtyFrom {
            offset: fields.offset()?,
        },
        13 => Record::Epoch(EpochStart {
            term: fields.term()?,
            start: fields.offset()?,
        }),
        14 => Record::Installed {
            is_in_place: fields.u8()? != 0,
        },
        15 => Record::Member(fields.u64()?),
        19 => Record::Caching(Caching {
            is_on: fields.u8()? != 0,
            lost_in: fields.term()?,
        }),
        20 => Record::Home(Home {
            dir: Uuid::from_bytes(fields.array()?),
            moving: match (fields.u8()?, Uuid::from_bytes(fields.array()?)) {
                (0, _) => Moving::No,
                (1, to) => Moving::To(to),
                (2, _) => Moving::Arriving,
                _ => return Err("unknown move state"),
            },
        }),
        _ => return Err("unknown record type"),
    })
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).expect("check_size limits the length"));
    out.extend_from_slice(bytes);
}

/// Decodes fields from the front of a slice.
struct FieldReader<'a>(&'a [u8]);

impl<'a> FieldReader<'a> {
    fn bytes(&mut self, len: usize) -> Result<&'a [u8], &'static str> {
        self.0.split_off(..len).ok_or("truncated record")
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        Ok(self.bytes(N)?.try_into().expect("the slice has N bytes"))
    }

    fn u8(&mut self) -> Result<u8, &'static str> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    fn u64(&mut self) -> Result<u64, &'static str> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    fn term(&mut self) -> Result<u64, &'static str> {
        match self.u64()? {
            term if term <= MAX_TERM => Ok(term),
            _ => Err("term out of range"),
        }
    }

    fn offset(&mut self) -> Result<i64, &'static str> {
        match i64::from_be_bytes(self.array()?) {
            offset if offset >= 0 => Ok(offset),
            _ => Err("negative offset"),
        }
    }

    fn synced_mark(&mut self) -> Result<SyncedMark, &'static str> {
        let mark = SyncedMark {
            segment_base: self.offset()?,
            position: self.u64()?,
            next_offset: self.offset()?,
            last_index: self.u64()?,
        };
        match mark.segment_base <= mark.next_offset {
            true => Ok(mark),
            false => Err("the synced mark precedes its segment"),
        }
    }

    fn payload(&mut self) -> Result<Bytes, &'static str> {
        let len = u32::from_be_bytes(self.array()?) as usize;
        Ok(Bytes::copy_from_slice(self.bytes(len)?))
    }
}
