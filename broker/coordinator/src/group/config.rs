//! Broker properties and fixed limits of the group coordinator.

use weir_settings::coordinators::{ConsumerConfig, ShareGroupConfig, StreamsConfig};

use super::member_memory::MemberMemory;
use super::offset_memory::OffsetMemory;

/// Settings of a shard; each field names the Kafka property that it comes from. Times are in milliseconds.
#[derive(Debug, Clone)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members before its first generation.
    pub initial_rebalance_delay_ms: u64,
    /// `group.max.size`
    pub max_size: usize,
    /// The membership settings among `group.share.*`.
    pub share: ShareGroupConfig,
    /// `group.consumer.*`
    pub consumer: ConsumerConfig,
    /// `group.streams.*`
    pub streams: StreamsConfig,
    /// `offset.metadata.max.bytes`, counted in UTF-16 units, as Kafka counts.
    pub offset_metadata_max_size: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: u64,
    /// `offsets.commit.timeout.ms`: how long a request waits for its records to be committed.
    pub offset_commit_timeout_ms: u64,
    /// The memory budget for group members.
    pub member_memory: MemberMemory,
    /// The memory budget for committed offsets.
    pub offset_memory: OffsetMemory,
}

impl Default for GroupConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_size: i32::MAX as usize,
            share: ShareGroupConfig::default(),
            consumer: ConsumerConfig::default(),
            streams: StreamsConfig::default(),
            offset_metadata_max_size: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
            offset_commit_timeout_ms: 5_000,
            member_memory: MemberMemory::default(),
            offset_memory: OffsetMemory::default(),
        }
    }
}

/// How long a new member may wait in a rebalance before it expires; it cannot send heartbeats yet. Also a constant in
/// Kafka (`classicGroupNewMemberJoinTimeoutMs`).
pub(crate) const NEW_MEMBER_JOIN_TIMEOUT_MS: u64 = 5 * 60 * 1_000;

/// Minimum delay before retrying a rebalance that no member joined, regardless of the members' rebalance timeouts.
pub(crate) const MIN_REBALANCE_RETRY_MS: u64 = 100;

/// Maximum number of issued but unused member ids per group. Further joins get GROUP_MAX_SIZE_REACHED.
pub(crate) const MAX_PENDING_JOINS: usize = 10_000;

/// Maximum number of uncommitted appends per shard. Further offset commits get COORDINATOR_LOAD_IN_PROGRESS, which
/// clients retry.
pub(crate) const MAX_PENDING_APPENDS: usize = 65_536;

/// Approximate key bytes per batch of tombstones, far below any `max.message.bytes`.
pub(crate) const TOMBSTONE_BATCH_BYTES: usize = 256 * 1024;

/// Maximum length of a group, member, instance, client, topic or protocol name: the limit of a string in a record.
pub const MAX_NAME_BYTES: usize = i16::MAX as usize;
