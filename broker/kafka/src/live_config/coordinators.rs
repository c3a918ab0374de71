//! The coordinators' settings, derived from the broker's configuration.

use std::sync::Arc;

use weir_config::BrokerConfig;
use weir_coordinator::coordinator::CoordinatorSettings;
use weir_coordinator::group::{GroupConfig, MemberMemory, OffsetMemory};

pub fn coordinator_settings(config: &BrokerConfig) -> CoordinatorSettings {
    let (groups, offsets) = (&config.groups, &config.offsets);
    CoordinatorSettings {
        groups: GroupConfig {
            min_session_timeout_ms: groups.min_session_timeout_ms,
            max_session_timeout_ms: groups.max_session_timeout_ms,
            initial_rebalance_delay_ms: u64::try_from(groups.initial_rebalance_delay_ms).unwrap_or(0),
            max_size: groups.max_size,
            share: groups.share.clone(),
            consumer: groups.consumer.clone(),
            streams: groups.streams.clone(),
            offset_metadata_max_size: offsets.metadata_max_bytes,
            offsets_retention_ms: offsets.retention_ms,
            offsets_retention_check_interval_ms: offsets.retention_check_interval_ms,
            offset_commit_timeout_ms: offsets.commit_timeout_ms,
            member_memory: MemberMemory::new(groups.max_member_metadata_bytes, groups.max_memory_bytes),
            offset_memory: OffsetMemory::new(groups.max_offsets_bytes),
        },
        max_groups: groups.max_groups,
        transactions: config.transactions.coordinator,
        max_share_state_bytes: config.shares.max_state_bytes,
        limits: Arc::default(),
    }
}
