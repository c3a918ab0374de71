//! Reads a ring: the batches that may be missing from their segments, and whether a frame with such batches is corrupt.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;

use super::RingName;
use super::frame::{self, BLOCK, EntryHeader, StoredFrame};
use crate::disk::buffer::BUFFER_LEN;
use crate::disk::{Disk, DiskFile, is_lost};
use crate::journal::GroupId;
use crate::planted::Bug;
use crate::record_batch::{BatchHeader, verify_crc};

/// Read size when scanning for frames.
const SCAN_BYTES: usize = 8 << 20;

/// One partition's batches from write-ahead rings, by Raft index and term.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RingBatches(BTreeMap<(u64, u64), StoredBatch>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct StoredBatch {
    /// Position of the batch in the ring file.
    position: u64,
    header: BatchHeader,
    /// A slice of the frame's buffer, which clones share too.
    bytes: Bytes,
}

impl RingBatches {
    /// The batch with this Raft index and term.
    pub fn get(&self, index: u64, term: u64) -> Option<(&BatchHeader, &[u8])> {
        let mut found = self.0.get(&(index, term));
        if Bug::RingReplayIgnoresTerm.is_planted() {
            found = self.0.range((index, 0)..(index + 1, 0)).next().map(|(_, batch)| batch);
        }
        found.map(|b| (&b.header, &b.bytes[..]))
    }

    /// Yields (Raft index, position in the ring file, header, batch) in index order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64, &BatchHeader, &[u8])> {
        let batches = self.0.iter();
        batches.map(|((index, _), b)| (*index, b.position, &b.header, &b.bytes[..]))
    }

    /// The highest end offset of any batch, or `None` if there are none.
    pub fn end_offset(&self) -> Option<i64> {
        self.0.values().map(|b| b.header.next_offset()).max()
    }

    /// The offset to which these batches contiguously extend a log that ends at `offset`.
    pub fn continuation_of(&self, offset: i64) -> i64 {
        let next = |end, header: &BatchHeader| {
            if header.base_offset == end {
                header.next_offset()
            } else {
                end
            }
        };
        self.0.values().map(|b| &b.header).fold(offset, next)
    }

    /// Adds the batches of another ring.
    pub fn merge(&mut self, mut other: RingBatches) {
        self.0.append(&mut other.0);
    }

    /// Adds an entry's batches up to the first invalid one. Entries are copied from the segment without a lock, so a
    /// concurrent truncation can leave unrelated bytes in them.
    fn add(&mut self, entry: EntryHeader, mut position: u64, mut bytes: Bytes) {
        for index in entry.first_index..u64::MAX {
            let Ok(header) = BatchHeader::parse(&bytes) else { return };
            let Some(batch) = bytes.get(..header.size()) else {
                return;
            };
            if u64::try_from(header.leader_epoch) != Ok(entry.term) || verify_crc(batch, &header).is_err() {
                return;
            }
            let stored = StoredBatch {
                position,
                header,
                bytes: bytes.split_to(header.size()),
            };
            position += stored.bytes.len() as u64;
            self.0.insert((index, entry.term), stored);
        }
    }
}

/// The result of reading a write-ahead ring.
#[derive(Debug, Default)]
pub struct RingContents {
    /// The batches that were not known to be synced in their segments.
    pub batches: BTreeMap<GroupId, RingBatches>,
    /// File position of the first unreadable frame that was durable and is still needed. Its batches may have been
    /// acknowledged, and their partitions are unknown.
    pub corrupt_at: Option<u64>,
}

impl RingContents {
    /// Reads a ring in `dir`, bypassing the page cache. Changes nothing. Freed frames take no memory.
    pub fn read(disk: &dyn Disk, dir: &Path, name: RingName) -> io::Result<Self> {
        let file = disk.open(&name.path(dir))?;
        let (mut frames, mut tail, mut size) = (Vec::new(), 0, None);
        let len = scan_frames(&*file, name, |frame| {
            let is_new_tail = frame.at.tail > tail;
            tail = tail.max(frame.at.tail);
            size.get_or_insert(frame.at.ring_size);
            let is_needed = |f: &StoredFrame| f.at.previous >= tail || Bug::RingFreedFramesRead.is_planted();
            if is_new_tail {
                frames.retain(is_needed);
            }
            frames.extend(Some(frame).filter(is_needed));
        })?;
        frames.sort_by_key(|frame| frame.at.start);
        let mut contents = RingContents {
            batches: BTreeMap::new(),
            corrupt_at: match size {
                // The file was emptied after its replay to free disk space.
                None if name.is_salvaged && len == 0 => None,
                None => Some(0),
                Some(size) if size != len => Some(size.min(len)),
                Some(size) => first_missing_frame(&frames, tail).map(|position| position % size),
            },
        };
        for mut frame in frames {
            let file_pos = frame.at.start % frame.at.ring_size;
            let entries = frame.take_plain_entries(disk, name.id)?;
            for (entry, position, batches) in frame::entries(&entries) {
                let of_group = contents.batches.entry(entry.group).or_default();
                of_group.add(entry, file_pos + position, entries.slice_ref(batches));
            }
        }
        Ok(contents)
    }
}

/// Returns a ring's content with its frames decrypted with `from`'s keys and encrypted with `to`'s, if any. Bytes
/// outside frames become zeroes.
#[cfg(feature = "encryption")]
pub(crate) fn reencrypt_ring(from: &dyn Disk, to: &dyn Disk, dir: &Path, name: RingName) -> io::Result<Vec<u8>> {
    if Bug::RingNotConverted.is_planted() {
        return crate::disk::read_file(from, &name.path(dir));
    }
    let mut frames = Vec::new();
    let len = scan_frames(&*from.open(&name.path(dir))?, name, |frame| frames.push(frame))?;
    let cipher = to.stream_cipher(None, name.id.as_bytes())?;
    let mut recoded = vec![0; len as usize];
    for mut frame in frames {
        let file_pos = (frame.at.start % frame.at.ring_size) as usize;
        let Some(blocks) = recoded.get_mut(file_pos..file_pos + frame.at.bytes() as usize) else {
            continue;
        };
        let entries = frame.take_plain_entries(from, name.id)?;
        frame::Frame::with_entries(blocks, &entries).seal(name.id, &frame.at, cipher.as_deref())?;
    }
    Ok(recoded)
}

/// Visits the intact frames of all laps, in file order. Returns the file's length.
fn scan_frames(file: &dyn DiskFile, name: RingName, mut visit: impl FnMut(StoredFrame)) -> io::Result<u64> {
    let (len, mut window) = (file.len()?, Vec::new());
    for start in (0..len).step_by(SCAN_BYTES) {
        // Read one maximum frame size beyond the searched range, so that every frame that starts in the range is
        // complete.
        let kept = window.len();
        window.resize(((len - start) as usize).min(SCAN_BYTES + BUFFER_LEN), 0);
        read_blocks(file, &mut window[kept..], start + kept as u64, name.is_salvaged)?;
        let searched = window.len().min(SCAN_BYTES);
        let frame_at = |at| StoredFrame::parse(&window[at..], start + at as u64, name.id);
        (0..searched).step_by(BLOCK).filter_map(frame_at).for_each(&mut visit);
        window.drain(..searched);
    }
    Ok(len)
}

/// The first position from `tail` on that has no frame, although a later frame says that it was durable.
fn first_missing_frame(frames: &[StoredFrame], tail: u64) -> Option<u64> {
    let mut durable = frames.iter().map(|frame| frame.at.durable).max()?;
    if Bug::RingTornWriteTakenForCorruption.is_planted() {
        durable = frames.iter().map(|frame| frame.at.previous).max()?;
    }
    let mut end = tail;
    for frame in frames {
        if frame.at.previous == end {
            end = frame.at.end;
        }
    }
    (end < durable && !Bug::RingCorruptionTakenForTornWrite.is_planted()).then_some(end)
}

/// Fills `content` from `position`, bypassing the page cache. With `skips_unreadable`, a block that the device cannot
/// read is skipped, and its part of `content` stays unchanged.
fn read_blocks(file: &dyn DiskFile, content: &mut [u8], position: u64, skips_unreadable: bool) -> io::Result<()> {
    let mut done = 0;
    while done < content.len() {
        let end = match skips_unreadable {
            true => (done + 1).next_multiple_of(BLOCK).min(content.len()),
            false => content.len(),
        };
        done += match file.read_uncached_at(&mut content[done..end], position + done as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if skips_unreadable && is_lost(&error) => end - done,
            read => read?,
        };
    }
    Ok(())
}
