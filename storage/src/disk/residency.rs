//! `mincore`, for macOS and for filesystems such as overlayfs that lack `RWF_NOWAIT`.

#![allow(unsafe_code)]

use std::io;
use std::os::fd::BorrowedFd;

use memmap2::MmapOptions;

/// Whether a range of a file is in the page cache. Bytes past the end count as cached.
pub(super) fn is_cached(file: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<bool> {
    let page = crate::host::page_size();
    let size = rustix::fs::fstat(file)?.st_size as u64;
    let (start, end) = (position - position % page as u64, size.min(position + len as u64));
    if end <= position {
        return Ok(true);
    }
    let len = (end - start) as usize;
    let mapping = MmapOptions::new().offset(start).len(len).map_raw_read_only(&file)?;
    let mut pages = vec![0u8; len.div_ceil(page)];
    // SAFETY: the range is the mapping, and `pages` has a byte for each of its pages. The mapping itself is never read.
    if unsafe { libc::mincore(mapping.as_mut_ptr().cast(), len, pages.as_mut_ptr().cast()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(pages.iter().all(|page| page & 1 == 1))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::Write as _;
    use std::os::fd::AsFd as _;
    use std::time::Duration;

    use super::*;

    #[test]
    fn written_pages_are_cached_until_they_are_dropped() {
        let mut file = tempfile::tempfile_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        file.write_all(&vec![7; 100_000]).unwrap();
        file.sync_data().unwrap();
        for (position, len) in [(0, 100_000), (4_097, 1), (99_999, 1 << 20), (100_000, 10)] {
            assert!(is_cached(file.as_fd(), position, len).unwrap(), "{position}");
        }
        // The kernel keeps pages that are in use, so this may take several attempts.
        assert!((0..1_000).any(|_| {
            rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
            std::thread::sleep(Duration::from_millis(10));
            !is_cached(file.as_fd(), 5_000, 90_000).unwrap()
        }));
    }
}
