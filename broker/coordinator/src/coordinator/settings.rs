//! What the configuration says about groups and transactions.

use std::sync::Arc;

use crate::group::GroupConfig;
use crate::transaction::TransactionConfig;
use weir_metrics::LimitCounters;

/// The settings of all coordinators of a node; fixed while it runs.
#[derive(Debug, Clone)]
pub struct CoordinatorSettings {
    /// What each shard obeys.
    pub groups: GroupConfig,
    /// `weir.max.groups`: beyond, joins and commits that would make a group are refused with POLICY_VIOLATION.
    pub max_groups: usize,
    /// What each shard of transactions obeys.
    pub transactions: TransactionConfig,
    /// `weir.max.share.state.bytes`.
    pub max_share_state_bytes: usize,
    /// Where it is counted when that is reached.
    pub limits: Arc<LimitCounters>,
}

impl CoordinatorSettings {
    /// The same, with limits that are reached counted here.
    #[must_use]
    pub fn counted_in(mut self, limits: &Arc<LimitCounters>) -> Self {
        self.groups.member_memory = self.groups.member_memory.counted_in(limits.clone());
        self.groups.offset_memory = self.groups.offset_memory.counted_in(limits.clone());
        self.limits = limits.clone();
        self
    }
}
