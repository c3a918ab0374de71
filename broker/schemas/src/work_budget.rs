//! Limits the work spent on values. It counts steps instead of time, so the same bytes get the same result on every machine.

use crate::ValidationError;
use crate::validation_error::Result;

/// Steps granted regardless of the input size.
const BASE_STEPS: u64 = 4 << 20;
/// Steps granted per byte for the first [`HIGH_RATE_BYTES`], and per byte for the whole input.
const STEPS_PER_BYTE: (u64, u64) = (128, 8);
const HIGH_RATE_BYTES: u64 = 1 << 20;
/// Limit for inline processing: about a millisecond.
const MAX_INLINE_STEPS: u64 = 64 << 10;
/// Comparing or copying this many bytes costs one step.
const BYTES_PER_STEP: usize = 16;

/// The remaining steps. A step takes a few nanoseconds.
#[derive(Debug)]
pub struct WorkBudget(u64);

impl WorkBudget {
    /// A budget that suffices for values totalling `bytes`, unless they or their schema are pathological.
    pub fn for_bytes(bytes: usize) -> Self {
        let (high_rate, base_rate) = STEPS_PER_BYTE;
        WorkBudget(BASE_STEPS + high_rate * HIGH_RATE_BYTES.min(bytes as u64) + base_rate * bytes as u64)
    }

    /// A small budget for processing `bytes` inline on a latency-sensitive thread.
    pub fn inline(bytes: usize) -> Self {
        WorkBudget(MAX_INLINE_STEPS.min(STEPS_PER_BYTE.0.saturating_mul(bytes as u64)))
    }

    pub(crate) fn spend(&mut self, steps: u64) -> Result<()> {
        self.0 = self.0.checked_sub(steps).ok_or(ValidationError::TooCostly)?;
        Ok(())
    }

    pub(crate) fn spend_bytes(&mut self, bytes: usize) -> Result<()> {
        self.spend(1 + (bytes / BYTES_PER_STEP) as u64)
    }
}
