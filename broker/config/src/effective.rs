//! The values that a broker uses, where they differ from those in the table of properties. DescribeConfigs reports these.

use storage::memory::Budget;

use crate::{BrokerConfig, Settings};

/// The default of `socket.listen.backlog.size`. With Kafka's 50 the backlog would overflow after a restart, and most clients would
/// wait a second to retry.
pub const DEFAULT_BACKLOG: u32 = 1024;

/// Settings whose lower values are raised to a minimum.
const MINIMUMS: [(&str, i64); 2] = [("broker.session.timeout.ms", 2_500), ("log.cleaner.backoff.ms", 100)];

/// The value that the broker uses if a setting is absent. `None` if that is the one in the table.
pub(super) fn default_value(broker: &BrokerConfig, name: &str) -> Option<String> {
    let settings = broker.settings();
    if let Some(budget) = Budget::ALL.iter().find(|budget| budget.setting() == Some(name)) {
        return Some(budget.of(settings.total_memory()).to_string());
    }
    if let Some(count) = settings.scaled_default(name) {
        return Some(count.to_string());
    }
    Some(match name {
        "remote.log.manager.copier.thread.pool.size" => crate::remote::default_max_uploads(settings).to_string(),
        "sasl.enabled.mechanisms" => "SCRAM-SHA-256,SCRAM-SHA-512".to_owned(),
        "socket.listen.backlog.size" => DEFAULT_BACKLOG.to_string(),
        "socket.receive.buffer.bytes" => "-1".to_owned(),
        "weir.audit.to" if broker.access.policy.is_some() => "log".to_owned(),
        "weir.audit.to" => "none".to_owned(),
        "weir.memory.bytes" => settings.total_memory()?.to_string(),
        _ => return None,
    })
}

/// The value that the broker uses instead of a configured one that is too low.
pub(super) fn raised_value(settings: &Settings, name: &str) -> Option<String> {
    let (_, minimum) = MINIMUMS.iter().find(|(setting, _)| *setting == name)?;
    Some(settings.long(name).max(*minimum).to_string())
}
