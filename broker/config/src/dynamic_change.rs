//! Validates a change to a running broker's configuration, beyond the checks that apply to every configuration.

use super::ConfigError;
use super::broker::BrokerConfig;
use super::error::conflict_at;
use super::settings::Origin;

/// Thread pool sizes that can be changed dynamically.
const THREAD_POOL_SETTINGS: [&str; 6] = [
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
];

impl BrokerConfig {
    /// Checks that a running broker may change from `current` to this configuration.
    pub fn check_change_from(&self, current: &Self) -> Result<(), ConfigError> {
        let conflict = |problem: String| Err(conflict_at(&Origin::Request("broker"), problem));
        // Kafka's rule for resizing thread pools. It also applies to pools that Weir does not have.
        for name in THREAD_POOL_SETTINGS {
            let (old, new) = (current.settings().long(name), self.settings().long(name));
            if new < old / 2 || new > old.saturating_mul(2) {
                return conflict(format!(
                    "{name} can at most be halved or doubled in one step: cannot change it from {old} to {new}"
                ));
            }
        }
        let network = &self.network;
        if network.max_connections_per_ip == 0 && network.max_connections_per_ip_overrides.is_empty() {
            return conflict(
                "max.connections.per.ip can be 0 only if max.connections.per.ip.overrides is set".to_owned(),
            );
        }
        Ok(())
    }
}
