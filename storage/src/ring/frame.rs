//! Encoding of ring frames and their entries. The parent module shows the layout.

use std::io;

use bytes::{Buf, BufMut, Bytes};
use crc32c::crc32c;
use uuid::Uuid;

use super::space::Reservation;
use crate::disk::{Disk, StreamCipher};
use crate::journal::GroupId;
use crate::planted::Bug;

/// Frames begin and end at multiples of this, in the file and in memory. It is a multiple of every usual sector size.
pub const BLOCK: usize = 4096;
/// Bytes of an entry before its batches.
pub const ENTRY_HEADER_LEN: usize = 40;
pub(super) const HEADER_LEN: usize = 72;
/// Bytes of the id and the checksum.
const ID_AND_CRC_LEN: usize = 20;
const NO_KEY_ID: [u8; 8] = [0; 8];

/// Bytes of a frame with this many bytes of entries.
pub(super) fn padded_len(entry_bytes: usize) -> usize {
    (HEADER_LEN + entry_bytes).next_multiple_of(BLOCK)
}

/// Identifies a ring entry's batches, which are consecutive Raft entries of one term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryHeader {
    /// The partition.
    pub group: GroupId,
    /// The Raft index of the first batch.
    pub first_index: u64,
    /// The Raft term of all the batches.
    pub term: u64,
}

/// A frame that is being filled.
#[derive(Debug)]
pub struct Frame<'a> {
    blocks: &'a mut [u8],
    end: usize,
}

impl<'a> Frame<'a> {
    pub(super) fn new(blocks: &'a mut [u8]) -> Self {
        Frame {
            blocks,
            end: HEADER_LEN,
        }
    }

    /// Adds an entry, calling `read` to fill in its `len` bytes of batches. An error leaves the frame unchanged.
    ///
    /// # Panics
    /// If the frame was reserved for fewer bytes.
    pub fn add(
        &mut self,
        header: EntryHeader,
        len: usize,
        read: impl FnOnce(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let end = self.end + ENTRY_HEADER_LEN + len;
        let (mut out, batches) = self.blocks[self.end..end].split_at_mut(ENTRY_HEADER_LEN);
        read(batches)?;
        out.put_slice(header.group.topic_id.as_bytes());
        out.put_i32(header.group.partition);
        out.put_u64(header.first_index);
        out.put_u64(header.term);
        out.put_u32(len as u32);
        self.end = end;
        Ok(())
    }

    /// A frame with already encoded entries.
    #[cfg(feature = "encryption")]
    pub(super) fn with_entries(blocks: &'a mut [u8], entries: &[u8]) -> Self {
        let end = HEADER_LEN + entries.len();
        blocks[HEADER_LEN..end].copy_from_slice(entries);
        Frame { blocks, end }
    }

    /// Encrypts the entries and adds the header. Returns all blocks.
    pub(super) fn seal(self, id: Uuid, at: &Reservation, cipher: Option<&dyn StreamCipher>) -> io::Result<&'a [u8]> {
        let Frame { blocks, end } = self;
        blocks[end..].fill(0);
        // The frame's length locates the next frame, so it must reach into the last reserved block even if an entry
        // could not be read.
        let end = end.max(blocks.len() - BLOCK + 1);
        let cipher = cipher.filter(|_| !Bug::RingNotEncrypted.is_planted());
        if let Some(cipher) = cipher {
            cipher.apply(at.start, &mut blocks[HEADER_LEN..end])?;
        }
        let mut out = &mut blocks[ID_AND_CRC_LEN..HEADER_LEN];
        out.put_u32((end - HEADER_LEN) as u32);
        for position in [at.start, at.previous, at.tail, at.durable, at.ring_size] {
            out.put_u64(position);
        }
        out.put_slice(&cipher.map_or(NO_KEY_ID, StreamCipher::key_id));
        let crc = crc32c(&blocks[ID_AND_CRC_LEN..end]);
        blocks[..16].copy_from_slice(id.as_bytes());
        blocks[16..ID_AND_CRC_LEN].copy_from_slice(&crc.to_be_bytes());
        Ok(blocks)
    }
}

/// An intact frame in a ring's file.
#[derive(Debug)]
pub(super) struct StoredFrame {
    pub(super) at: Reservation,
    key_id: [u8; 8],
    stored: Vec<u8>,
}

impl StoredFrame {
    /// Parses the frame at the start of `bytes`, which were read at `file_pos`. Returns `None` unless it is intact.
    pub(super) fn parse(bytes: &[u8], file_pos: u64, id: Uuid) -> Option<Self> {
        let mut header = bytes.get(..HEADER_LEN)?.strip_prefix(id.as_bytes())?;
        let (crc, len) = (header.get_u32(), header.get_u32() as usize);
        let checked = bytes.get(ID_AND_CRC_LEN..HEADER_LEN + len)?;
        let [start, previous, tail, durable, ring_size] = [(); 5].map(|()| header.get_u64());
        let is_ordered = tail <= durable && durable <= previous && previous <= start;
        let is_intact = || crc32c(checked) == crc || Bug::RingChecksumIgnored.is_planted();
        if !is_ordered || start.checked_rem(ring_size) != Some(file_pos) || !is_intact() {
            return None;
        }
        Some(StoredFrame {
            at: Reservation {
                previous,
                start,
                end: start.checked_add(padded_len(len) as u64)?,
                tail,
                durable,
                ring_size,
            },
            key_id: *header.first_chunk()?,
            stored: checked[HEADER_LEN - ID_AND_CRC_LEN..].to_vec(),
        })
    }

    /// Moves the entries out of the frame, decrypted in place with `disk`'s keys if necessary.
    pub(super) fn take_plain_entries(&mut self, disk: &dyn Disk, id: Uuid) -> io::Result<Bytes> {
        let mut entries = std::mem::take(&mut self.stored);
        if self.key_id != NO_KEY_ID {
            let cipher = disk.stream_cipher(Some(self.key_id), id.as_bytes())?;
            let cipher = cipher.ok_or_else(|| io::Error::other("it is encrypted, but no key is set"))?;
            cipher.apply(self.at.start, &mut entries)?;
        }
        Ok(entries.into())
    }
}

/// Yields each entry's header, the position of its batches in the frame, and the batches.
pub(super) fn entries(mut bytes: &[u8]) -> impl Iterator<Item = (EntryHeader, u64, &[u8])> {
    let frame_len = HEADER_LEN + bytes.len();
    std::iter::from_fn(move || {
        let (mut fields, rest) = bytes.split_at_checked(ENTRY_HEADER_LEN)?;
        let header = EntryHeader {
            group: GroupId::new(Uuid::from_u128(fields.get_u128()), fields.get_i32()),
            first_index: fields.get_u64(),
            term: fields.get_u64(),
        };
        let position = (frame_len - rest.len()) as u64;
        let (batches, rest) = rest.split_at_checked(fields.get_u32() as usize)?;
        bytes = rest;
        (!batches.is_empty()).then_some((header, position, batches))
    })
}
