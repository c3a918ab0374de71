//! The memory that the commands of all connections share for their working sets and replies. Internal to Weir.
//!
//! A command that finds it exhausted fails instead of waiting, because two that hold a part could wait for each other.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use storage::memory::Budget;

use crate::rows::{Done, Halt};

/// The error of a command that finds no memory. It aborts the whole script or transaction.
pub const OUT_OF_MEMORY: &str =
    "OOM not enough memory for this command; request less data, retry later, or raise weir.memory.bytes";

/// Up to this size a charge never fails, so that large commands cannot lock out ordinary ones.
pub const SMALL: usize = 2 << 20;
/// Charges are rounded down to this, so that ordinary commands write no shared cache line.
const STEP: usize = 64 << 10;

static USED: AtomicUsize = AtomicUsize::new(0);

/// Bytes that are charged until this is dropped.
#[derive(Debug, Default)]
pub struct Charge(AtomicUsize);

impl Charge {
    /// Charges bytes before they are allocated.
    pub fn of(bytes: usize) -> Result<Self, Halt> {
        let charge = Charge::default();
        charge.resize(bytes).map(|()| charge)
    }

    /// Changes the charge. If it cannot grow, it stays as it is.
    pub fn resize(&self, bytes: usize) -> Done {
        let before = self.0.load(Relaxed);
        self.set(bytes);
        if bytes > SMALL && bytes >= before + STEP && is_exhausted() {
            self.set(before);
            return Err(OUT_OF_MEMORY.into());
        }
        Ok(())
    }

    /// Changes the charge, even beyond the budget.
    pub fn set(&self, bytes: usize) {
        let bytes = bytes - bytes % STEP;
        if self.0.load(Relaxed) != bytes {
            USED.fetch_add(bytes.wrapping_sub(self.0.swap(bytes, Relaxed)), Relaxed);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

pub(crate) fn is_exhausted() -> bool {
    USED.load(Relaxed) > Budget::Redis.bytes()
}
