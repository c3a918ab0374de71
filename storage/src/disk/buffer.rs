//! Memory for direct writes.
//!
//! A buffer consists of huge pages if available. The device then gets one contiguous range instead of one per 4 KiB, which
//! speeds up large writes.

use std::io;

use memmap2::MmapMut;

/// Buffer size, which is also the maximum size of a frame of the write-ahead ring.
pub(crate) const BUFFER_LEN: usize = 8 << 20;
const HUGE_PAGE: usize = 2 << 20;

#[derive(Debug)]
pub(crate) struct Buffer(MmapMut);

impl Buffer {
    pub(crate) fn new() -> io::Result<Self> {
        // Pages take memory only once they are touched.
        let map = MmapMut::map_anon(BUFFER_LEN + HUGE_PAGE)?;
        #[cfg(all(target_os = "linux", not(weir_portable)))]
        let _ = map.advise(memmap2::Advice::HugePage);
        Ok(Buffer(map))
    }

    /// The first `len` aligned bytes. They start as zeroes and are not cleared between uses.
    pub(crate) fn aligned(&mut self, len: usize) -> &mut [u8] {
        let shift = self.0.as_ptr().addr().wrapping_neg() % HUGE_PAGE;
        &mut self.0[shift..shift + len]
    }
}
