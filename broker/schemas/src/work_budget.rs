//! Limits the work spent on values. It counts steps instead of time, so the same bytes get the same result on every machine.

use crate::ValidationError;
use crate::validation_error::Result;

/// Steps that any bytes may take.
const BASE_STEPS: u64 = 4 << 20;
/// Steps for each of the first [`DEAR_BYTES`], and for each of the others.
const STEPS_PER_BYTE: (u64, u64) = (128, 8);
const DEAR_BYTES: u64 = 1 << 20;
/// Steps that nobody notices: about a millisecond.
const FEW_STEPS: u64 = 64 << 10;
/// Bytes that are only compared or copied take a step for so many.
const BYTES_PER_STEP: usize = 16;

/// The remaining steps. A step takes a few nanoseconds.
#[derive(Debug)]
pub struct WorkBudget(u64);

impl WorkBudget {
    /// Enough for values of so many bytes together, unless they or their schema are made to be costly.
    pub fn for_bytes(bytes: usize) -> Self {
        let (dear, cheap) = STEPS_PER_BYTE;
        WorkBudget(BASE_STEPS + dear * DEAR_BYTES.min(bytes as u64) + cheap * bytes as u64)
    }

    /// What a thread that others wait for can do in passing for so many bytes.
    pub fn little(bytes: usize) -> Self {
        WorkBudget(FEW_STEPS.min(STEPS_PER_BYTE.0.saturating_mul(bytes as u64)))
    }

    pub(crate) fn spend(&mut self, steps: u64) -> Result<()> {
        self.0 = self.0.checked_sub(steps).ok_or(ValidationError::TooCostly)?;
        Ok(())
    }

    pub(crate) fn spend_on(&mut self, bytes: usize) -> Result<()> {
        self.spend(1 + (bytes / BYTES_PER_STEP) as u64)
    }
}
