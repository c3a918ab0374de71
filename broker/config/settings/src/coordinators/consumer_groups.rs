//! The properties `group.consumer.*`.

use super::timing::read_group_timing;
use super::{Family, Timing};
use crate::{ConfigError, Settings, conflict};

/// Settings of consumer groups. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// Whether `group.coordinator.rebalance.protocols` includes `consumer`.
    pub is_enabled: bool,
    /// Session timeout, heartbeat interval and assignment interval.
    pub timing: Timing,
    /// `group.consumer.max.size`
    pub max_size: usize,
    /// `group.consumer.assignors`; the first is the default.
    pub assignors: Vec<Assignor>,
    /// `group.consumer.migration.policy` allows upgrading a non-empty classic group to a consumer group.
    pub may_upgrade: bool,
    /// `group.consumer.migration.policy` allows downgrading a consumer group to a classic group.
    pub may_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`
    pub regex_refresh_interval_ms: u64,
}

impl Default for ConsumerConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            is_enabled: true,
            timing: Timing::default_for(Family::Consumer),
            max_size: i32::MAX as usize,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            may_upgrade: true,
            may_downgrade: true,
            regex_refresh_interval_ms: 600_000,
        }
    }
}

/// A server-side partition assignor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Balances partition counts, and keeps existing assignments as far as the balance allows.
    Uniform,
    /// Splits each topic into ranges, so that a member gets the same partitions of co-partitioned topics.
    Range,
}

impl Assignor {
    /// Looks up an assignor by its short name or its Kafka class name.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some(Self::Uniform),
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some(Self::Range),
            _ => None,
        }
    }

    /// The name that members send in `server_assignor`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

pub fn read(settings: &Settings, node_id: i32) -> Result<ConsumerConfig, ConfigError> {
    let timing = read_group_timing(settings, Family::Consumer, node_id)?;
    let policy = settings.text("group.consumer.migration.policy").unwrap_or_default();
    let allows = |way: &str| policy.eq_ignore_ascii_case(way) || policy.eq_ignore_ascii_case("bidirectional");
    let protocols = settings.list("group.coordinator.rebalance.protocols");
    Ok(ConsumerConfig {
        is_enabled: protocols.iter().any(|protocol| protocol == "consumer"),
        timing,
        max_size: settings.count("group.consumer.max.size"),
        assignors: assignors(settings)?,
        may_upgrade: allows("upgrade"),
        may_downgrade: allows("downgrade"),
        regex_refresh_interval_ms: settings.count("group.consumer.regex.refresh.interval.ms") as u64,
    })
}

fn assignors(settings: &Settings) -> Result<Vec<Assignor>, ConfigError> {
    let property = "group.consumer.assignors";
    let find = |name: &String| {
        let problem = || format!("{property} names {name}, but Weir cannot load Java classes: use uniform or range");
        Assignor::named(name).ok_or_else(|| conflict(settings, property, problem()))
    };
    settings.list(property).iter().map(find).collect()
}
