//! Parts of files mapped into memory, for many small reads without a system call each.
//!
//! Invariant: bytes are copied out of a map, never borrowed, so external changes to the file cannot alter a Rust value.
//! An unreadable page fails the copy instead of killing the process ([`super::bus_error`]), and later reads use system
//! calls.

#![allow(unsafe_code)]

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering, fence};

use memmap2::{MmapOptions, MmapRaw};
use rustix::mm::{MapFlags, ProtFlags};
use rustix::time::{ClockId, clock_gettime};

use super::bus_error;
use crate::memory::prefetch;

/// Bytes of a file in one map; the file may be shorter.
pub(super) const MAP_BYTES: usize = 128 << 20;
/// Leaves most of the process's roughly 65,000 mappings (`vm.max_map_count`) to the allocator.
const MAX_MAPS: usize = 16_384;
/// Residency is checked in groups of this many pages, the number that one page fault maps.
const RESIDENCY_GROUP_PAGES: usize = 16;
/// The hardware prefetcher loads the rest of a longer range.
const PREFETCHED_BYTES: usize = 256;
/// Resolution of residency timestamps. A power of two.
const RESIDENCY_TICK_SECS: u64 = 4;
/// How many ticks a page is assumed to stay resident after `mincore` reported it.
const RESIDENCY_TTL_TICKS: u32 = 2;

static MAP_COUNT: AtomicUsize = AtomicUsize::new(0);

/// Counts one map against [`MAX_MAPS`] until dropped.
#[derive(Debug)]
struct MapPermit;

impl MapPermit {
    fn take() -> io::Result<MapPermit> {
        let permit = MapPermit;
        match MAP_COUNT.fetch_add(1, Ordering::Relaxed) {
            MAX_MAPS.. => Err(io::Error::other("the limit of memory maps is reached")),
            _ => Ok(permit),
        }
    }
}

impl Drop for MapPermit {
    fn drop(&mut self) {
        MAP_COUNT.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A read-only memory map of one region of a file.
#[derive(Debug)]
pub(super) struct Map {
    /// Not a slice, which would require the bytes to be immutable and backed by the file.
    mapping: MmapRaw,
    page_size: usize,
    /// Cached `mincore` result per page group: a bitmap in the lower 16 bits, the tick of the check in the upper 16.
    residency: Box<[AtomicU32]>,
    /// A page was unreadable, and the mapping has been replaced with zeroes.
    pub(super) is_poisoned: AtomicBool,
    _permit: MapPermit,
}

impl Map {
    /// Maps the bytes of a file from `position` on, a multiple of [`MAP_BYTES`].
    pub(super) fn new(file: BorrowedFd<'_>, position: u64) -> io::Result<Map> {
        let permit = MapPermit::take()?;
        bus_error::install_handler()?;
        let mapping = MmapOptions::new()
            .offset(position)
            .len(MAP_BYTES)
            .map_raw_read_only(&file)?;
        let page_size = rustix::param::page_size();
        Ok(Map {
            mapping,
            page_size,
            residency: (0..MAP_BYTES / (RESIDENCY_GROUP_PAGES * page_size))
                .map(|_| AtomicU32::new(0))
                .collect(),
            is_poisoned: AtomicBool::new(false),
            _permit: permit,
        })
    }

    /// Copies a range that must lie within the file. Returns `false` unless it is known to be resident.
    pub(super) fn copy(&self, buf: &mut [u8], at: usize) -> bool {
        let is_inside = at.checked_add(buf.len()).is_some_and(|end| end <= MAP_BYTES);
        if !is_inside || self.is_poisoned.load(Ordering::Relaxed) || !self.is_in_memory(at, buf.len()) {
            return false;
        }
        bus_error::with_sigbus_guard(self, || {
            // SAFETY: the range lies in the map, which lives as long as `self`, and does not overlap `buf`.
            unsafe { std::ptr::copy_nonoverlapping(self.mapping.as_ptr().add(at), buf.as_mut_ptr(), buf.len()) };
        });
        // Orders the copy before the load of `is_poisoned`.
        fence(Ordering::Acquire);
        !self.is_poisoned.load(Ordering::Relaxed)
    }

    /// Prefetches a range into the CPU cache. Has no effect on non-resident pages.
    fn prefetch(&self, at: usize, len: usize) {
        prefetch(self.mapping.as_ptr().wrapping_add(at), len.min(PREFETCHED_BYTES));
    }

    /// Whether an address lies in the map.
    pub(super) fn contains(&self, address: usize) -> bool {
        (self.mapping.as_ptr() as usize..self.mapping.as_ptr() as usize + MAP_BYTES).contains(&address)
    }

    /// Replaces the mapping with zero pages, and returns whether that succeeded. Must be async-signal-safe.
    pub(super) fn poison(&self) -> bool {
        self.is_poisoned.store(true, Ordering::SeqCst);
        // SAFETY: this replaces only our own mapping, which is already flagged as poisoned.
        let replaced = unsafe {
            let flags = MapFlags::PRIVATE | MapFlags::FIXED | MapFlags::NORESERVE;
            rustix::mm::mmap_anonymous(self.mapping.as_mut_ptr().cast(), MAP_BYTES, ProtFlags::READ, flags)
        };
        replaced.is_ok()
    }

    /// Whether all pages of a range were in memory a few seconds ago, or are now.
    fn is_in_memory(&self, at: usize, len: usize) -> bool {
        let (first, last) = (at / self.page_size, (at + len.max(1) - 1) / self.page_size);
        (first / RESIDENCY_GROUP_PAGES..=last / RESIDENCY_GROUP_PAGES).all(|group| {
            let begin = group * RESIDENCY_GROUP_PAGES;
            let (from, to) = (
                first.max(begin) - begin,
                last.min(begin + RESIDENCY_GROUP_PAGES - 1) - begin,
            );
            let wanted = (1u32 << (to + 1)) - (1u32 << from);
            let now = current_tick();
            let cached = self.residency[group].load(Ordering::Relaxed);
            let is_recent = now.wrapping_sub(cached >> RESIDENCY_GROUP_PAGES) & 0xffff <= RESIDENCY_TTL_TICKS;
            (cached & wanted == wanted && is_recent) || self.refresh_residency(group, now) & wanted == wanted
        })
    }

    /// Calls `mincore` for a page group, and caches and returns the bitmap.
    #[cold]
    fn refresh_residency(&self, group: usize, now: u32) -> u32 {
        let mut found = [0u8; RESIDENCY_GROUP_PAGES];
        // SAFETY: the group lies in the map, and `found` has a byte for each of its pages.
        let status = unsafe {
            let start = self
                .mapping
                .as_mut_ptr()
                .add(group * RESIDENCY_GROUP_PAGES * self.page_size);
            libc::mincore(start.cast(), RESIDENCY_GROUP_PAGES * self.page_size, found.as_mut_ptr())
        };
        if status != 0 {
            return 0;
        }
        let bits = (0..)
            .zip(found)
            .fold(0, |bits, (page, found)| bits | u32::from(found & 1) << page);
        self.residency[group].store(now << RESIDENCY_GROUP_PAGES | bits, Ordering::Relaxed);
        bits
    }
}

/// Monotonic time in ticks, wrapping at 16 bits.
fn current_tick() -> u32 {
    (clock_gettime(ClockId::MonotonicCoarse).tv_sec as u64 / RESIDENCY_TICK_SECS) as u32 & 0xffff
}

/// The memory maps of one file, created lazily.
#[derive(Debug, Default)]
pub(super) struct Maps([OnceLock<Option<Map>>; 32]);

impl Maps {
    /// Copies from the map for `position`, created by `open` if needed. Returns `false` if the caller must read the
    /// file instead.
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
    fn copies_only_resident_ranges() {
        let (file, content) = file(300_000);
        let map = Map::new(file.as_fd(), 0).unwrap();
        let mut buf = [0; 70_000];
        assert!(map.copy(&mut buf, 65_000) && buf == content[65_000..135_000]);
        assert!(map.copy(&mut buf[..1], 299_999) && buf[0] == content[299_999]);
        assert!(map.copy(&mut [], 0));
        // Past the end of the file.
        assert!(!map.copy(&mut buf[..9], 400_000));
        assert!(!map.copy(&mut buf[..2], MAP_BYTES - 1) && !map.copy(&mut buf[..2], usize::MAX));
    }

    #[test]
    fn unreadable_page_poisons_map_without_crashing() {
        let (file, content) = file(300_000);
        let (map, other) = (Map::new(file.as_fd(), 0).unwrap(), Map::new(file.as_fd(), 0).unwrap());
        let mut buf = [0; 100];
        assert!(map.copy(&mut buf, 200_000) && buf == content[200_000..200_100]);
        // Truncate a page that the map still assumes to be resident.
        file.set_len(100_000).unwrap();
        assert!(!map.copy(&mut buf, 200_000));
        assert!(!map.copy(&mut buf, 0), "a poisoned map was used again");
        assert!(other.copy(&mut buf, 0) && buf == content[..100]);
        assert!(!other.copy(&mut buf, 200_000));
    }
}
