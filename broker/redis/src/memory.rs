//! The memory that the commands of all connections share for their working sets and replies. Internal to Weir.
//!
//! If the budget is exhausted, a command fails instead of waiting, because two commands that each hold memory could
//! deadlock.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use storage::memory::Budget;

use crate::rows::{Done, Halt};

/// The error if the budget is exhausted. It aborts the whole script or transaction.
pub const OUT_OF_MEMORY: &str =
    "OOM not enough memory for this command; request less data, retry later, or raise weir.memory.bytes";

/// Up to this size a charge never fails, so that large commands cannot lock out ordinary ones.
pub const SMALL: usize = 2 << 20;
/// Charges are rounded down to this, so that ordinary commands write no shared cache line.
const CHARGE_GRANULARITY_BYTES: usize = 64 << 10;

pub(crate) static USED: AtomicUsize = AtomicUsize::new(0);

/// A reservation of bytes in the shared memory budget. Dropping it releases them.
#[derive(Debug, Default)]
pub struct Charge(AtomicUsize);

impl Charge {
    /// Charges bytes before they are allocated.
    pub fn of(bytes: usize) -> Result<Self, Halt> {
        let charge = Charge::default();
        charge.resize(bytes).map(|()| charge)
    }

    /// Resizes the charge. Fails, leaving it unchanged, if growing it would exceed the budget.
    pub fn resize(&self, bytes: usize) -> Done {
        let before = self.0.load(Relaxed);
        self.set(bytes);
        if bytes > SMALL && bytes >= before + CHARGE_GRANULARITY_BYTES && is_exhausted() {
            self.set(before);
            return Err(OUT_OF_MEMORY.into());
        }
        Ok(())
    }

    /// Changes the charge, even beyond the budget.
    pub fn set(&self, bytes: usize) {
        let bytes = bytes - bytes % CHARGE_GRANULARITY_BYTES;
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

/// Whether the budget is exhausted. If so, counts a rejection.
pub(crate) fn is_exhausted() -> bool {
    let is_exhausted = USED.load(Relaxed) > Budget::Redis.bytes();
    if is_exhausted {
        Budget::Redis.record_exhaustion();
    }
    is_exhausted
}
