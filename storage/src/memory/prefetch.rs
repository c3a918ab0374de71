//! Loads memory into the CPU cache ahead of its use.

#![allow(unsafe_code)]

const CACHE_LINE: usize = 64;

/// Starts to load `len` bytes from `start`, which may be any address.
#[inline]
pub fn prefetch(start: *const u8, len: usize) {
    for line in (0..len).step_by(CACHE_LINE).map(|at| start.wrapping_add(at)) {
        #[cfg(target_arch = "x86_64")]
        // SAFETY: a prefetch does not dereference the address, and every x86-64 CPU has it.
        unsafe {
            std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(line.cast());
        }
        #[cfg(not(target_arch = "x86_64"))]
        let _ = line;
    }
}
