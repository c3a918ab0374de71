//! Reads and cross-validates the `group.consumer.*` properties.

use super::ConfigError;
use super::error::conflict;
use super::settings::Settings;
use weir_coordinator::group::{Assignor, Bounded, ConsumerConfig, Family, Timing};

pub(super) fn read(settings: &Settings, node_id: i32) -> Result<ConsumerConfig, ConfigError> {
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

/// Reads the session, heartbeat and assignment timing of a group type.
pub(super) fn read_group_timing(settings: &Settings, family: Family, node_id: i32) -> Result<Timing, ConfigError> {
    let session_timeout = read_bounded_setting(settings, family, "session.timeout.ms")?;
    let heartbeat_interval = read_bounded_setting(settings, family, "heartbeat.interval.ms")?;
    if heartbeat_interval.default_ms >= session_timeout.default_ms {
        let name = format!("group.{family}.heartbeat.interval.ms");
        let problem = format!("{name} must be below group.{family}.session.timeout.ms");
        return Err(conflict(settings, &name, problem));
    }
    Ok(Timing {
        family,
        session_timeout,
        heartbeat_interval,
        assignment_interval: read_bounded_setting(settings, family, "assignment.interval.ms")?,
        settling_heartbeat_interval_ms: settings.int("weir.group.settling.heartbeat.interval.ms"),
        node_id: node_id.to_string(),
    })
}

pub(super) fn read_bounded_setting(settings: &Settings, family: Family, rest: &str) -> Result<Bounded, ConfigError> {
    let [name, min, max] = ["", "min.", "max."].map(|which| format!("group.{family}.{which}{rest}"));
    let [default_ms, min_ms, max_ms] = [&name, &min, &max].map(|name| settings.int(name));
    if !(min_ms..=max_ms).contains(&default_ms) {
        let problem = format!("{name} ({default_ms}) must be between {min} ({min_ms}) and {max} ({max_ms})");
        return Err(conflict(settings, &name, problem));
    }
    Ok(Bounded {
        default_ms,
        min_ms,
        max_ms,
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
