//! The file `<offset>.snapshot`: the producers as of the exclusive end offset that names it, in Kafka's format
//! (`ProducerStateManager`, version 1), big-endian:
//!
//! ```text
//!  0         2         6         10
//!  +---------+---------+---------+-------------------------
//!  | version | crc     | count   | count entries of 46 bytes
//!  | i16 = 1 | u32     | i32     |
//!  +---------+---------+---------+-------------------------
//!              CRC32C of everything from byte 6 on
//!
//!  entry: producer id i64 · epoch i16 · last sequence i32 · last offset i64 · offset delta i32 · timestamp i64 ·
//!         coordinator epoch i32 · first offset of the open transaction i64 (−1: none)
//! ```
//!
//! A producer with no batch in its epoch has last sequence −1, last offset −1 and delta 0.
//!
//! Weir writes one entry per cached batch of a producer, oldest first. Kafka writes only the last, so after a restart
//! it rejects retries of earlier in-flight batches, which the producer cannot distinguish from data loss. When Kafka
//! reads Weir's file, it uses each producer's last entry.
//!
//! A non-empty [`Appendix`] follows the entries and is covered by their checksum. Kafka ignores it.
//!
//! ```text
//!  "WTX1" · count u32 · count × (marker's offset i64 · first offset i64)
//!         · to the end: (segment's base offset i64 · lowest first offset i64 · entries u32 · their CRC32C u32)
//! ```

use bytes::Buf;

use super::{BATCHES_KEPT, BatchMetadata, NO_SEQUENCE, ProducerEntry, ProducerStates};
use crate::txn_index::{Tally, Witness};

const VERSION: i16 = 1;
const CRC_START: usize = 6;
const HEADER_LEN: usize = 10;
const ENTRY_SIZE: usize = 46;
const APPENDIX_MAGIC: &[u8; 4] = b"WTX1";
const ENDED_TXN_SIZE: usize = 16;
const ABORT_SUMMARY_SIZE: usize = 24;

/// Weir's extension to a snapshot, describing the transactions that ended before it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Appendix {
    /// The (marker offset, first offset) of transactions whose marker may be uncommitted, in order.
    pub ended: Vec<(i64, i64)>,
    /// A summary of each segment that has aborted transactions, in order.
    pub aborted: Vec<Witness>,
}

impl Appendix {
    pub fn is_empty(&self) -> bool {
        self.ended.is_empty() && self.aborted.is_empty()
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        if self.is_empty() {
            return;
        }
        bytes.extend_from_slice(APPENDIX_MAGIC);
        bytes.extend_from_slice(&(self.ended.len() as u32).to_be_bytes());
        for (marker, first) in &self.ended {
            bytes.extend_from_slice(&marker.to_be_bytes());
            bytes.extend_from_slice(&first.to_be_bytes());
        }
        for summary in &self.aborted {
            let tally = summary.tally.unwrap_or_default();
            bytes.extend_from_slice(&summary.segment_base.to_be_bytes());
            bytes.extend_from_slice(&summary.lowest_first.to_be_bytes());
            bytes.extend_from_slice(&tally.count.to_be_bytes());
            bytes.extend_from_slice(&tally.crc.to_be_bytes());
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Appendix::default());
        }
        let (count, rest) = bytes.strip_prefix(APPENDIX_MAGIC)?.split_first_chunk()?;
        let (ended, aborted) = rest.split_at_checked(u32::from_be_bytes(*count) as usize * ENDED_TXN_SIZE)?;
        let pair = |entry: &[u8; ENDED_TXN_SIZE]| {
            let mut fields = &entry[..];
            (fields.get_i64(), fields.get_i64())
        };
        let summary = |entry: &[u8; ABORT_SUMMARY_SIZE]| {
            let mut fields = &entry[..];
            let (segment_base, lowest_first) = (fields.get_i64(), fields.get_i64());
            let (count, crc) = (fields.get_u32(), fields.get_u32());
            Witness {
                segment_base,
                lowest_first,
                tally: (count > 0).then_some(Tally { count, crc }),
            }
        };
        aborted.len().is_multiple_of(ABORT_SUMMARY_SIZE).then(|| Appendix {
            ended: ended.as_chunks::<ENDED_TXN_SIZE>().0.iter().map(pair).collect(),
            aborted: aborted
                .as_chunks::<ABORT_SUMMARY_SIZE>()
                .0
                .iter()
                .map(summary)
                .collect(),
        })
    }
}

/// Why a snapshot is invalid. The log then uses an older one, or replays from its start.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum SnapshotError {
    #[error("producer snapshot has version {found}, expected {VERSION}")]
    Version { found: i16 },
    /// The file length does not match the entry count.
    #[error("producer snapshot of {len} bytes does not hold the {count} entries it claims")]
    Length {
        len: usize,
        /// The declared count, or −1 if the header is truncated.
        count: i32,
    },
    #[error("producer snapshot's checksum is {found:#010x}, expected {expected:#010x}")]
    Crc {
        /// The stored checksum.
        found: u32,
        /// The computed checksum.
        expected: u32,
    },
    /// An entry has invalid values, or does not follow its producer's previous entry.
    #[error("producer snapshot: bad entry {slot} of producer {producer_id}")]
    Entry {
        /// Index of the entry.
        slot: usize,
        producer_id: i64,
    },
}

impl ProducerStates {
    /// The content of a snapshot file.
    pub fn encode_snapshot(&self) -> Vec<u8> {
        self.encode_snapshot_with(&Appendix::default())
    }

    /// Like [`Self::encode_snapshot`], with an appendix.
    pub fn encode_snapshot_with(&self, appendix: &Appendix) -> Vec<u8> {
        let count: usize = self.iter().map(|(_, entry)| entry.batches().len().max(1)).sum();
        let mut bytes = Vec::with_capacity(HEADER_LEN + ENTRY_SIZE * count);
        let count = i32::try_from(count).expect("fewer than 2^31 batches fit in memory");
        bytes.extend_from_slice(&VERSION.to_be_bytes());
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&count.to_be_bytes());
        for (producer_id, entry) in self.iter() {
            let none = BatchMetadata {
                last_sequence: NO_SEQUENCE,
                last_offset: -1,
                offset_delta: 0,
                timestamp: -1,
            };
            let (last, earlier) = entry.batches().split_last().unwrap_or((&none, &[]));
            let earlier = earlier.iter().map(|batch| (batch, batch.timestamp));
            for (batch, timestamp) in earlier.chain([(last, entry.last_timestamp)]) {
                encode_entry(&mut bytes, producer_id, entry, batch, timestamp);
            }
        }
        appendix.encode(&mut bytes);
        let crc = crc32c::crc32c(&bytes[CRC_START..]);
        bytes[2..CRC_START].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Reads a snapshot file. `max_producers` bounds new producers only: those in the file are all kept.
    pub fn decode_snapshot(bytes: &[u8], max_producers: usize) -> Result<Self, SnapshotError> {
        Self::decode_snapshot_with(bytes, max_producers).map(|(states, _)| states)
    }

    /// Like [`Self::decode_snapshot`], and also returns the appendix.
    pub fn decode_snapshot_with(bytes: &[u8], max_producers: usize) -> Result<(Self, Appendix), SnapshotError> {
        let Some((mut head, entries)) = bytes.split_at_checked(HEADER_LEN) else {
            return Err(SnapshotError::Length {
                len: bytes.len(),
                count: -1,
            });
        };
        let version = head.get_i16();
        if version != VERSION {
            return Err(SnapshotError::Version { found: version });
        }
        let found = head.get_u32();
        let count = head.get_i32();
        let parts = usize::try_from(count).ok().and_then(|count| {
            let (entries, rest) = entries.split_at_checked(count.checked_mul(ENTRY_SIZE)?)?;
            Some((entries, Appendix::decode(rest)?))
        });
        let Some((entries, appendix)) = parts else {
            return Err(SnapshotError::Length {
                len: bytes.len(),
                count,
            });
        };
        let expected = crc32c::crc32c(&bytes[CRC_START..]);
        if found != expected {
            return Err(SnapshotError::Crc { found, expected });
        }
        let mut states = Self::new(max_producers);
        for (slot, bytes) in entries.as_chunks::<ENTRY_SIZE>().0.iter().enumerate() {
            let (producer_id, entry, is_valid) = decode_entry(bytes);
            // The entries of one producer must be adjacent.
            let is_next = states
                .producers
                .last_key_value()
                .is_some_and(|(last, _)| *last == producer_id);
            let is_valid = is_valid
                && match states.producers.get_mut(&producer_id) {
                    Some(known) => is_next && known.merge_next(entry),
                    None => states.producers.insert(producer_id, entry).is_none(),
                };
            if !is_valid {
                return Err(SnapshotError::Entry { slot, producer_id });
            }
        }
        let oldest = states.producers.values().map(|entry| entry.last_timestamp).min();
        states.oldest_timestamp = oldest.unwrap_or(i64::MAX);
        Ok((states, appendix))
    }
}

impl ProducerEntry {
    /// Merges the producer's next snapshot entry. Returns whether it validly follows the previous one.
    fn merge_next(&mut self, next: ProducerEntry) -> bool {
        let (Some(last), [batch]) = (self.batches().last(), next.batches()) else {
            return false;
        };
        let follows = self.epoch == next.epoch && last.last_offset < batch.base_offset() && self.cached < BATCHES_KEPT;
        self.push(*batch);
        self.last_timestamp = next.last_timestamp;
        follows
    }
}

fn encode_entry(bytes: &mut Vec<u8>, producer_id: i64, entry: &ProducerEntry, batch: &BatchMetadata, timestamp: i64) {
    bytes.extend_from_slice(&producer_id.to_be_bytes());
    bytes.extend_from_slice(&entry.epoch.to_be_bytes());
    bytes.extend_from_slice(&batch.last_sequence.to_be_bytes());
    bytes.extend_from_slice(&batch.last_offset.to_be_bytes());
    bytes.extend_from_slice(&batch.offset_delta.to_be_bytes());
    bytes.extend_from_slice(&timestamp.to_be_bytes());
    bytes.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
    bytes.extend_from_slice(&entry.transaction_first_offset.unwrap_or(-1).to_be_bytes());
}

/// Returns the producer id, the entry, and whether its values are valid.
fn decode_entry(mut fields: &[u8]) -> (i64, ProducerEntry, bool) {
    let producer_id = fields.get_i64();
    let mut entry = ProducerEntry::new(fields.get_i16());
    let last_sequence = fields.get_i32();
    let last_offset = fields.get_i64();
    let offset_delta = fields.get_i32();
    entry.last_timestamp = fields.get_i64();
    entry.coordinator_epoch = fields.get_i32();
    entry.transaction_first_offset = Some(fields.get_i64()).filter(|offset| *offset >= 0);
    let mut is_valid = producer_id >= 0;
    if last_offset >= 0 {
        is_valid &= last_sequence >= 0 && offset_delta >= 0 && i64::from(offset_delta) <= last_offset;
        entry.push(BatchMetadata {
            last_sequence,
            last_offset,
            offset_delta,
            timestamp: entry.last_timestamp,
        });
    }
    (producer_id, entry, is_valid)
}
