//! Parts of files mapped into memory, for many small reads without a system call each.
//!
//! Invariant: bytes are only ever copied out of a map, never lent: whoever else changes the file changes no Rust value. And a
//! copy counts only if all of it was there: a page that the disk cannot give ends no process ([`super::bus_error`]), and the
//! file is read as usual from then on.

#![allow(unsafe_code)]

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering, fence};

use memmap2::{MmapOptions, MmapRaw};
use rustix::mm::{MapFlags, ProtFlags};
use rustix::time::{ClockId, clock_gettime};

use super::bus_error;

/// Bytes of a file in one map; the file may be shorter.
pub(super) const MAP_BYTES: usize = 128 << 20;
/// Maps that there are at most: a process may have some 65,000 (`vm.max_map_count`), and its memory needs some of them.
const MAX_MAPS: usize = 16_384;
/// Pages that are looked at together: as many as one page fault maps.
const PAGES: usize = 16;
/// Bytes that the processor fetches at once.
const CACHE_LINE: usize = 64;
/// Of what is longer it fetches the rest by itself.
const PREFETCHED_LINES: usize = 4;
/// So many seconds, a power of two, make a unit of time.
const SECONDS: u64 = 4;
/// A page that was in memory is taken to be there for so many units more.
const TRUSTED_FOR: u32 = 2;

/// How many there are.
static MAPS: AtomicUsize = AtomicUsize::new(0);

/// One map's share of the limit.
#[derive(Debug)]
struct MapPermit;

impl MapPermit {
    fn take() -> io::Result<MapPermit> {
        let place = MapPermit;
        match MAPS.fetch_add(1, Ordering::Relaxed) {
            MAX_MAPS.. => Err(io::Error::other("the limit of memory maps is reached")),
            _ => Ok(place),
        }
    }
}

impl Drop for MapPermit {
    fn drop(&mut self) {
        MAPS.fetch_sub(1, Ordering::Relaxed);
    }
}

/// One part of a file.
#[derive(Debug)]
pub(super) struct Map {
    /// Raw, because a slice would promise bytes that never change and that the file has.
    mapping: MmapRaw,
    page: usize,
    /// For each [`PAGES`] pages: which were in memory when last looked at, and in the upper half when that was.
    seen: Box<[AtomicU32]>,
    /// The disk did not give a page: what the map has is not the file any more.
    pub(super) is_lost: AtomicBool,
    _place: MapPermit,
}

impl Map {
    /// Maps the bytes of a file from `position` on, a multiple of [`MAP_BYTES`].
    pub(super) fn new(file: BorrowedFd<'_>, position: u64) -> io::Result<Map> {
        let place = MapPermit::take()?;
        bus_error::catch()?;
        let mapping = MmapOptions::new()
            .offset(position)
            .len(MAP_BYTES)
            .map_raw_read_only(&file)?;
        let page = rustix::param::page_size();
        Ok(Map {
            mapping,
            page,
            seen: (0..MAP_BYTES / (PAGES * page)).map(|_| AtomicU32::new(0)).collect(),
            is_lost: AtomicBool::new(false),
            _place: place,
        })
    }

    /// Copies bytes of the file, which has to have them; `false` where they are not known to be in memory.
    pub(super) fn copy(&self, buf: &mut [u8], at: usize) -> bool {
        let is_inside = at.checked_add(buf.len()).is_some_and(|end| end <= MAP_BYTES);
        if !is_inside || self.is_lost.load(Ordering::Relaxed) || !self.is_in_memory(at, buf.len()) {
            return false;
        }
        bus_error::guard(self, || {
            // SAFETY: the range lies in the map, which lives as long as `self`, and `buf` is memory of its own.
            unsafe { std::ptr::copy_nonoverlapping(self.mapping.as_ptr().add(at), buf.as_mut_ptr(), buf.len()) };
        });
        // What was copied is looked at before this is.
        fence(Ordering::Acquire);
        !self.is_lost.load(Ordering::Relaxed)
    }

    /// Has the processor fetch bytes while it does something else. Where they are not there nothing happens.
    fn prefetch(&self, at: usize, len: usize) {
        #[cfg(target_arch = "x86_64")]
        for line in (at..(at + len).min(MAP_BYTES))
            .step_by(CACHE_LINE)
            .take(PREFETCHED_LINES)
        {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
            // SAFETY: it is no access, and the address lies in the map.
            unsafe { _mm_prefetch::<_MM_HINT_T0>(self.mapping.as_ptr().add(line).cast()) };
        }
        #[cfg(not(target_arch = "x86_64"))]
        let _ = (at, len, CACHE_LINE, PREFETCHED_LINES);
    }

    /// Whether an address lies in the map.
    pub(super) fn has(&self, address: usize) -> bool {
        (self.mapping.as_ptr() as usize..self.mapping.as_ptr() as usize + MAP_BYTES).contains(&address)
    }

    /// Puts zeroes in the place of the file; whether that was possible. In a signal's handler: it must do nothing but system
    /// calls.
    pub(super) fn lose(&self) -> bool {
        self.is_lost.store(true, Ordering::SeqCst);
        // SAFETY: it takes the place of this map alone, of which all know by now that it is lost.
        let replaced = unsafe {
            let flags = MapFlags::PRIVATE | MapFlags::FIXED | MapFlags::NORESERVE;
            rustix::mm::mmap_anonymous(self.mapping.as_mut_ptr().cast(), MAP_BYTES, ProtFlags::READ, flags)
        };
        replaced.is_ok()
    }

    /// Whether all pages of a range were in memory a few seconds ago, or are now.
    fn is_in_memory(&self, at: usize, len: usize) -> bool {
        let (first, last) = (at / self.page, (at + len.max(1) - 1) / self.page);
        (first / PAGES..=last / PAGES).all(|group| {
            let begin = group * PAGES;
            let (from, to) = (first.max(begin) - begin, last.min(begin + PAGES - 1) - begin);
            let wanted = (1u32 << (to + 1)) - (1u32 << from);
            let now = now();
            let seen = self.seen[group].load(Ordering::Relaxed);
            let is_recent = now.wrapping_sub(seen >> PAGES) & 0xffff <= TRUSTED_FOR;
            (seen & wanted == wanted && is_recent) || self.look_at(group, now) & wanted == wanted
        })
    }

    /// Which pages of a group are in memory, a bit for each.
    #[cold]
    fn look_at(&self, group: usize, now: u32) -> u32 {
        let mut found = [0u8; PAGES];
        // SAFETY: the group lies in the map, and `found` has a byte for each of its pages.
        let looked = unsafe {
            let start = self.mapping.as_mut_ptr().add(group * PAGES * self.page);
            libc::mincore(start.cast(), PAGES * self.page, found.as_mut_ptr())
        };
        if looked != 0 {
            return 0;
        }
        let bits = (0..)
            .zip(found)
            .fold(0, |bits, (page, found)| bits | u32::from(found & 1) << page);
        self.seen[group].store(now << PAGES | bits, Ordering::Relaxed);
        bits
    }
}

/// The time in units that a map counts in; only that it moves matters.
fn now() -> u32 {
    (clock_gettime(ClockId::MonotonicCoarse).tv_sec as u64 / SECONDS) as u32 & 0xffff
}

/// The maps of one file, made as they are needed.
#[derive(Debug)]
pub(super) struct Maps([OnceLock<Option<Map>>; 32]);

impl Default for Maps {
    fn default() -> Self {
        Maps([const { OnceLock::new() }; 32])
    }
}

impl Maps {
    /// Copies bytes of the file that `open` gives; `false` where they are to be read otherwise.
    pub(super) fn copy(&self, buf: &mut [u8], position: u64, open: impl FnOnce(u64) -> io::Result<Map>) -> bool {
        let (number, at) = (position / MAP_BYTES as u64, position % MAP_BYTES as u64);
        let Some(map) = self.0.get(number as usize) else {
            return false;
        };
        let map = map.get_or_init(|| {
            let map = open(number * MAP_BYTES as u64);
            map.inspect_err(|error| tracing::debug!(%error, "reading a file without a memory map"))
                .ok()
        });
        map.as_ref().is_some_and(|map| map.copy(buf, at as usize))
    }

    /// See [`Map::prefetch`].
    pub(super) fn prefetch(&self, position: u64, len: usize) {
        let map = self.0.get((position / MAP_BYTES as u64) as usize);
        if let Some(Some(map)) = map.and_then(OnceLock::get) {
            map.prefetch((position % MAP_BYTES as u64) as usize, len);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::fd::AsFd as _;

    use super::*;

    fn file(len: usize) -> (std::fs::File, Vec<u8>) {
        let mut file = tempfile::tempfile().unwrap();
        let content: Vec<u8> = (0..len).map(|at| (at / 7) as u8).collect();
        file.write_all(&content).unwrap();
        (file, content)
    }

    #[test]
    fn what_is_in_memory_is_copied() {
        let (file, content) = file(300_000);
        let map = Map::new(file.as_fd(), 0).unwrap();
        let mut buf = [0; 70_000];
        assert!(map.copy(&mut buf, 65_000) && buf == content[65_000..135_000]);
        assert!(map.copy(&mut buf[..1], 299_999) && buf[0] == content[299_999]);
        assert!(map.copy(&mut [], 0));
        // Nothing is there to be in memory.
        assert!(!map.copy(&mut buf[..9], 400_000));
        assert!(!map.copy(&mut buf[..2], MAP_BYTES - 1) && !map.copy(&mut buf[..2], usize::MAX));
    }

    #[test]
    fn a_page_that_cannot_be_read_ends_no_process() {
        let (file, content) = file(300_000);
        let (map, other) = (Map::new(file.as_fd(), 0).unwrap(), Map::new(file.as_fd(), 0).unwrap());
        let mut buf = [0; 100];
        assert!(map.copy(&mut buf, 200_000) && buf == content[200_000..200_100]);
        // It is taken to be there, and is not any more.
        file.set_len(100_000).unwrap();
        assert!(!map.copy(&mut buf, 200_000));
        assert!(!map.copy(&mut buf, 0), "a map that has lost a page is used again");
        assert!(other.copy(&mut buf, 0) && buf == content[..100]);
        assert!(!other.copy(&mut buf, 200_000));
    }
}
