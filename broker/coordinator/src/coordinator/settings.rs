//! Configuration of the coordinators.

use std::sync::Arc;

use crate::group::GroupConfig;
use crate::transaction::TransactionConfig;
use weir_metrics::LimitCounters;

/// The settings of all coordinators of a node; fixed while it runs.
#[derive(Debug, Clone)]
pub struct CoordinatorSettings {
    pub groups: GroupConfig,
    /// `weir.max.groups`: at the limit, joins and commits that would create a group fail with POLICY_VIOLATION.
    pub max_groups: usize,
    pub transactions: TransactionConfig,
    /// `weir.max.share.state.bytes`.
    pub max_share_state_bytes: usize,
    /// Counts how often each limit is reached.
    pub limits: Arc<LimitCounters>,
}

impl CoordinatorSettings {
    /// Returns the settings with limit violations counted in `limits`.
    #[must_use]
    pub fn counted_in(mut self, limits: &Arc<LimitCounters>) -> Self {
        self.groups.member_memory = self.groups.member_memory.counted_in(limits.clone());
        self.groups.offset_memory = self.groups.offset_memory.counted_in(limits.clone());
        self.limits = limits.clone();
        self
    }
}
