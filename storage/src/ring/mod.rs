//! The write-ahead ring: makes the small appends of many logs durable with one write.
//!
//! Syncing a growing file also writes filesystem metadata, once per file. The ring is a file of fixed size that was filled
//! beforehand, so overwriting a part of it writes nothing else. A flush copies the new batches of all logs into one frame and
//! writes that with `O_DIRECT` and `O_DSYNC`. The segments are synced later, which frees the frame. Only recovery reads the ring.
//!
//! Invariants:
//! - A frame consists of whole blocks, and a block is overwritten only after a durable frame says that it is free.
//! - Entries are never invalidated. Each names its group, Raft index and term, which identify a batch in all replicas for ever.
//!   Recovery takes a batch only if it is the log's next entry and the journal has that term in force there. So a batch that was
//!   truncated, deleted, compacted or replaced does not come back.
//!
//! # Format
//!
//! `<id, 32 hex digits>.ring` in a log directory, without a file header. Positions count the bytes written since the file was
//! made: position ÷ file size is the lap, and the remainder is the place in the file. A frame never wraps. Big-endian:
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
//! A frame that is missing between the highest `tail` and the highest `durable` is corruption. One that is missing above is a torn
//! write, which nobody was told about. A new ring gets an empty frame and the newest frame is never overwritten, so a file without
//! frames is corrupt too, as is one of another size.

mod buffer;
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
pub(crate) use contents::recode;
pub use contents::{RingBatches, RingContents};
pub use frame::{BLOCK, ENTRY_HEADER_LEN, EntryHeader, Frame};
pub use space::Reservation;

use crate::disk::{Disk, DiskFile, StreamCipher};
use buffer::{BUFFER_LEN, Buffer};
use space::Space;

const SUFFIX: &str = ".ring";
const SALVAGED_SUFFIX: &str = ".salvaged.ring";
/// Bytes of one write while the file is filled.
const FILL_BYTES: u64 = 1 << 20;
/// The smallest ring, in bytes.
pub const MIN_BYTES: u64 = 8 * BLOCK as u64;

/// What the name of a ring's file says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RingName {
    /// The id that its frames carry.
    pub id: Uuid,
    /// It is corrupt, and an operator has accepted the loss: recovery takes what can be read.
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

    /// Its file in a log directory.
    pub fn path(self, dir: &Path) -> PathBuf {
        let suffix = if self.is_salvaged { SALVAGED_SUFFIX } else { SUFFIX };
        dir.join(format!("{}{suffix}", self.id.simple()))
    }
}

/// A ring that is written to. Several frames can be in flight at once.
#[derive(Debug)]
pub struct Ring {
    name: RingName,
    size: u64,
    file: Arc<dyn DiskFile>,
    cipher: Option<Box<dyn StreamCipher>>,
    space: Mutex<Space>,
    buffers: Mutex<Vec<Buffer>>,
}

impl Ring {
    /// Creates and fills a ring of about `bytes` in `dir`; on return the file and its name are durable. Gives up as soon as
    /// `is_cancelled` says so. After an error the file is removed, if the disk allows.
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
            space: Mutex::new(Space::new(size)),
            buffers: Mutex::default(),
        };
        let made = fill(&*ring.file, size, is_cancelled)
            .and_then(|()| ring.write(ring.reserve(0).expect("a new ring has room"), |_| {}))
            .and_then(|()| disk.sync_dir(dir));
        made.map(|()| ring)
            .inspect_err(|_| _ = disk.remove_file(&name.path(dir)))
    }

    /// The name of its file.
    pub fn name(&self) -> RingName {
        self.name
    }

    /// Bytes of its file.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Bytes that are not free.
    pub fn used(&self) -> u64 {
        self.space.lock().used()
    }

    /// The position behind the last reserved frame.
    pub fn head(&self) -> u64 {
        self.space.lock().head()
    }

    /// Reserves a frame for this many bytes of entries; `None` if the ring is full, a write has failed, or the frame would
    /// exceed 2 MiB. Every reservation must be written: nothing behind it is freed before.
    pub fn reserve(&self, entry_bytes: usize) -> Option<Reservation> {
        let len = Some(frame::padded_len(entry_bytes)).filter(|len| *len <= BUFFER_LEN)?;
        self.space.lock().reserve(len as u64)
    }

    /// Writes the entries that `add` puts into the frame; on success they are durable. After an error no frame is reserved any more.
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
        self.space.lock().finish(&reservation, written.is_ok());
        written
    }

    /// Frees the frames below `position`, whose batches are synced in their segments. An empty frame records that, so that recovery
    /// does not take their loss for corruption. One caller at a time.
    pub fn free_below(&self, position: u64) -> io::Result<()> {
        let reservation = self.space.lock().advance_tail(position);
        reservation.map_or(Ok(()), |reservation| self.write(reservation, |_| {}))
    }

    /// Whether a write has failed.
    pub fn has_failed(&self) -> bool {
        self.space.lock().has_failed()
    }
}

/// Writes every block once. `fallocate` would not do: the first write to such a block changes metadata.
fn fill(file: &dyn DiskFile, size: u64, is_cancelled: impl Fn() -> bool) -> io::Result<()> {
    let mut buffer = Buffer::new()?;
    let zeroes = buffer.aligned(FILL_BYTES.min(size) as usize);
    for position in (0..size).step_by(FILL_BYTES as usize) {
        if is_cancelled() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        file.overwrite_durably(&zeroes[..FILL_BYTES.min(size - position) as usize], position)?;
    }
    Ok(())
}
