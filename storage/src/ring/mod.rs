//! The write-ahead ring: makes the small appends of many logs durable with one write.
//!
//! Syncing a growing file also writes filesystem metadata, once per file. The ring is a file of fixed size that is overwritten
//! in place, which writes nothing else. A flush copies the new batches of all logs into one frame and writes that with `O_DIRECT`
//! and `O_DSYNC`. The segments are synced later, which frees the frame. Only recovery reads the ring.
//!
//! Only the start of a large ring is filled beforehand, and a light load [stays there](Ring::rewind_if_mostly_free). The rest takes
//! disk space when a heavy load first reaches it, whose frames are large enough to hide the cost of that.
//!
//! Invariants:
//! - A frame consists of whole blocks, and a block is overwritten only after a durable frame marks it as free.
//! - Entries are never invalidated. Each has its group, Raft index and term, which uniquely identify a batch. Recovery
//!   replays a batch only if it is the log's next entry and its term matches the journal, so truncated, deleted,
//!   compacted or replaced batches never reappear.
//!
//! # Format
//!
//! `<id, 32 hex digits>.ring` in a log directory, without a file header. Positions count the bytes written since the
//! file was created: position ÷ file size is the lap, and the remainder is the file offset. A frame never wraps.
//! Big-endian:
//!
//! ```text
//!  0     16     20        24       32          40      48         56      64       72
//!  +-----+------+---------+--------+-----------+-------+----------+-------+--------+-----------+---------------------+
//!  | id  | crc  | length  | start  | previous  | tail  | durable  | size  | key id | entries … | zeroes to 4,096 × n |
//!  +-----+------+---------+--------+-----------+-------+----------+-------+--------+-----------+---------------------+
//!
//!  id        of the ring. It is random and no client sees it, so a record cannot imitate a frame
//!  crc       CRC32C of the rest of the header and of the entries as stored
//!  length    bytes of the entries
//!  start     position of this frame
//!  previous  end of the frame before; less than start if the rest of a lap was skipped
//!  tail      everything below this position is synced in the segments
//!  durable   all frames below this position were durable when this one was begun
//!  size      of the file
//!  key id    the data key that encrypts the entries (AES-256-CTR, with start as the nonce); zeroes if they are plain
//!
//!  entry     topic id 16, partition i32, first Raft index u64, term u64, length u32, batches as they are in the segment
//! ```
//!
//! A frame missing between the highest `tail` and the highest `durable` is corruption. One missing above that is a
//! torn, unacknowledged write. A new ring gets an empty frame and the newest frame is never overwritten, so a file
//! without frames is corrupt too, as is one of the wrong size.

mod contents;
mod frame;
mod space;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use uuid::Uuid;

#[cfg(feature = "encryption")]
pub(crate) use contents::reencrypt_ring;
pub use contents::{RingBatches, RingContents};
pub use frame::{BLOCK, ENTRY_HEADER_LEN, EntryHeader, Frame};
pub use space::Reservation;

use crate::disk::buffer::{BUFFER_LEN, Buffer};
use crate::disk::{Disk, DiskFile, StreamCipher};
use space::SpaceAllocator;

const SUFFIX: &str = ".ring";
const SALVAGED_SUFFIX: &str = ".salvaged.ring";
/// Write size for zero-filling a new ring.
const ZERO_FILL_CHUNK_BYTES: u64 = 1 << 20;
/// A ring is filled up to this size or a quarter of its own, whichever is more. The small rings of tests are sparse too.
const MIN_FILLED_BYTES: u64 = if cfg!(test) { 4 * BLOCK as u64 } else { 64 << 20 };
/// The smallest ring, in bytes.
pub const MIN_BYTES: u64 = 8 * BLOCK as u64;

/// The parsed name of a ring file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RingName {
    /// The ring's id, which every frame repeats.
    pub id: Uuid,
    /// The ring is corrupt and an operator has accepted the loss, so recovery replays whatever is readable.
    pub is_salvaged: bool,
}

impl RingName {
    /// `None` if it is not the name of a ring.
    pub fn parse(name: &str) -> Option<Self> {
        let (id, suffix) = name.split_at_checked(32)?;
        let is_salvaged = suffix == SALVAGED_SUFFIX;
        let id = Uuid::try_parse(id).ok().filter(|_| is_salvaged || suffix == SUFFIX)?;
        Some(RingName { id, is_salvaged })
    }

    /// The ring's path in the log directory `dir`.
    pub fn path(self, dir: &Path) -> PathBuf {
        let suffix = if self.is_salvaged { SALVAGED_SUFFIX } else { SUFFIX };
        dir.join(format!("{}{suffix}", self.id.simple()))
    }
}

/// The writer of a write-ahead ring. Several frames can be in flight at once.
#[derive(Debug)]
pub struct Ring {
    name: RingName,
    size: u64,
    file: Arc<dyn DiskFile>,
    cipher: Option<Box<dyn StreamCipher>>,
    space: Mutex<SpaceAllocator>,
    buffers: Mutex<Vec<Buffer>>,
}

impl Ring {
    /// Durably creates a ring of about `bytes` in `dir`. Aborts if `is_cancelled` returns true. After an
    /// error, tries to remove the file.
    pub fn create(
        disk: &dyn Disk,
        dir: &Path,
        id: Uuid,
        bytes: u64,
        is_cancelled: impl Fn() -> bool,
    ) -> io::Result<Ring> {
        let size = bytes.max(MIN_BYTES) / BLOCK as u64 * BLOCK as u64;
        let name = RingName { id, is_salvaged: false };
        let cipher = disk.stream_cipher(None, id.as_bytes())?;
        let file = disk.create(&name.path(dir))?;
        let ring = Ring {
            name,
            size,
            file,
            cipher,
            space: Mutex::new(SpaceAllocator::new(size)),
            buffers: Mutex::default(),
        };
        let created = zero_fill(&*ring.file, filled_bytes(size), is_cancelled)
            .and_then(|()| ring.file.set_len(size))
            .and_then(|()| ring.file.sync_data())
            .and_then(|()| ring.write(ring.reserve(0).expect("a new ring has room"), |_| {}))
            .and_then(|()| disk.sync_dir(dir));
        created
            .map(|()| ring)
            .inspect_err(|_| _ = disk.remove_file(&name.path(dir)))
    }

    pub fn name(&self) -> RingName {
        self.name
    }

    /// File size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Bytes that are not free.
    pub fn used(&self) -> u64 {
        self.space.lock().used()
    }

    /// The disk space that the file may still take.
    pub fn unallocated(&self) -> u64 {
        self.size - filled_bytes(self.size).max(self.space.lock().reached())
    }

    /// The position after the last reserved frame.
    pub fn head(&self) -> u64 {
        self.space.lock().head()
    }

    /// The bytes of entries that fit into the largest frame.
    pub fn max_entry_bytes(&self) -> u64 {
        (self.size / 4).min(BUFFER_LEN as u64) - frame::HEADER_LEN as u64
    }

    /// Reserves a frame for `entry_bytes` of entries. Returns `None` if the ring is full, a write has failed, or the
    /// frame would exceed 8 MiB. Every reservation must be written, or later frames can never be freed.
    pub fn reserve(&self, entry_bytes: usize) -> Option<Reservation> {
        let len = Some(frame::padded_len(entry_bytes)).filter(|len| *len <= BUFFER_LEN)?;
        self.space.lock().reserve(len as u64)
    }

    /// Durably writes a frame with the entries that `add` supplies. After an error, all further reservations fail.
    pub fn write(&self, reservation: Reservation, add: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        let idle = self.buffers.lock().pop();
        let written = idle.map_or_else(Buffer::new, Ok).and_then(|mut buffer| {
            let mut frame = Frame::new(buffer.aligned(reservation.bytes() as usize));
            add(&mut frame);
            let blocks = frame.seal(self.name.id, &reservation, self.cipher.as_deref())?;
            self.file.overwrite_durably(blocks, reservation.start % self.size)?;
            self.buffers.lock().push(buffer);
            Ok(())
        });
        self.space.lock().complete_write(&reservation, written.is_ok());
        written
    }

    /// Frees the frames below `position`, whose batches are synced in their segments. An empty frame records the new
    /// tail, so that recovery does not report them as missing. Must not be called concurrently.
    pub fn free_below(&self, position: u64) -> io::Result<()> {
        let reservation = self.space.lock().advance_tail(position);
        reservation.map_or(Ok(()), |reservation| self.write(reservation, |_| {}))
    }

    /// Skips the rest of this lap with an empty frame, if there is plenty of room at the file's start. The skipped part counts as used,
    /// so call this just before syncing the segments.
    pub fn rewind_if_mostly_free(&self) -> io::Result<()> {
        let reservation = self.space.lock().reserve_next_lap();
        reservation.map_or(Ok(()), |reservation| self.write(reservation, |_| {}))
    }

    /// Whether a write has failed.
    pub fn has_failed(&self) -> bool {
        self.space.lock().has_failed()
    }
}

fn filled_bytes(size: u64) -> u64 {
    size.min(MIN_FILLED_BYTES.max((size / 4).next_multiple_of(BLOCK as u64)))
}

/// Writes every block below `size` once. `fallocate` is not enough: the first write to a preallocated block changes filesystem
/// metadata.
fn zero_fill(file: &dyn DiskFile, size: u64, is_cancelled: impl Fn() -> bool) -> io::Result<()> {
    let mut buffer = Buffer::new()?;
    let zeroes = buffer.aligned(ZERO_FILL_CHUNK_BYTES.min(size) as usize);
    for position in (0..size).step_by(ZERO_FILL_CHUNK_BYTES as usize) {
        if is_cancelled() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        file.overwrite_durably(&zeroes[..ZERO_FILL_CHUNK_BYTES.min(size - position) as usize], position)?;
    }
    Ok(())
}
