//! Memory for direct writes.
//!
//! A buffer is one huge page if available. The device then gets one contiguous range instead of one per 4 KiB, which
//! speeds up large writes.

use std::io;

use memmap2::MmapMut;

/// Buffer size, which is also the maximum frame size.
pub(super) const BUFFER_LEN: usize = 2 << 20;

#[derive(Debug)]
pub(super) struct Buffer(MmapMut);

impl Buffer {
    pub(super) fn new() -> io::Result<Self> {
        // A mapping of twice the size always contains an aligned huge page. The rest is never touched.
        let map = MmapMut::map_anon(2 * BUFFER_LEN)?;
        #[cfg(all(target_os = "linux", not(weir_portable)))]
        let _ = map.advise(memmap2::Advice::HugePage);
        Ok(Buffer(map))
    }

    /// The first `len` aligned bytes. They start as zeroes and are not cleared between uses.
    pub(super) fn aligned(&mut self, len: usize) -> &mut [u8] {
        let shift = self.0.as_ptr().addr().wrapping_neg() % BUFFER_LEN;
        &mut self.0[shift..shift + len]
    }
}
