//! The memory budget for the members of all groups: names, subscriptions and assignments.
//!
//! Invariant: every member is charged from creation until it is dropped, wherever it is stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::group_error::GroupError;
use weir_metrics::{Limit, LimitCounters, Usage};

/// Limits and usage of member memory. Clones share the usage counter.
#[derive(Debug, Clone)]
pub struct MemberMemory {
    max_per_member: usize,
    max: usize,
    used: Arc<AtomicUsize>,
    limits: Arc<LimitCounters>,
}

impl Default for MemberMemory {
    /// 2 MiB for a member, 64 MiB for all.
    fn default() -> Self {
        Self::new(2 << 20, 64 << 20)
    }
}

impl MemberMemory {
    /// `max_per_member` is `weir.max.member.metadata.bytes`, `max` is `weir.max.group.memory.bytes`.
    pub fn new(max_per_member: usize, max: usize) -> Self {
        Self {
            max_per_member,
            max,
            used: Arc::default(),
            limits: Arc::default(),
        }
    }

    /// Returns this budget with rejections counted in `limits`.
    #[must_use]
    pub fn counted_in(self, limits: Arc<LimitCounters>) -> Self {
        Self { limits, ..self }
    }

    /// Bytes in use.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Checks that a member may grow from `before` to `bytes`.
    ///
    /// # Errors
    /// POLICY_VIOLATION. A member that does not grow is always accepted.
    pub(crate) fn check_growth(&self, bytes: usize, before: usize) -> Result<(), GroupError> {
        if bytes <= before {
            return Ok(());
        }
        self.check_size(bytes)?;
        self.fits(bytes - before)
            .then_some(())
            .ok_or_else(GroupError::member_too_large)
    }

    /// Checks the per-member size limit.
    ///
    /// # Errors
    /// POLICY_VIOLATION.
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), GroupError> {
        if bytes > self.max_per_member {
            self.limits.reached(Limit::MaxMemberMetadataBytes);
            return Err(GroupError::member_too_large());
        }
        Ok(())
    }

    /// Whether `bytes` more fit in the budget. If not, counts a rejection.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        let fits = self.used().saturating_add(bytes) <= self.max;
        if !fits {
            self.limits.reached(Limit::MaxGroupMemoryBytes);
        }
        fits
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            limit: Limit::MaxGroupMemoryBytes,
            used: self.used.load(Ordering::Relaxed),
            max: self.max,
        }
    }

    /// Creates an empty charge against this budget.
    pub(crate) fn new_charge(&self) -> MemoryCharge {
        MemoryCharge::new(&self.used)
    }
}

/// Memory accounted to one member or one group's offsets, and released on drop.
#[derive(Debug)]
pub(crate) struct MemoryCharge {
    used: Arc<AtomicUsize>,
    bytes: usize,
}

impl MemoryCharge {
    /// Creates an empty charge against the counter `used`.
    pub(super) fn new(used: &Arc<AtomicUsize>) -> Self {
        MemoryCharge {
            used: Arc::clone(used),
            bytes: 0,
        }
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        self.used.fetch_sub(self.bytes, Ordering::Relaxed);
        self.bytes = bytes;
    }
}

impl Clone for MemoryCharge {
    fn clone(&self) -> Self {
        self.used.fetch_add(self.bytes, Ordering::Relaxed);
        Self {
            used: Arc::clone(&self.used),
            bytes: self.bytes,
        }
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
