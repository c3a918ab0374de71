//! Disables retention and compaction for topics that are not tables.
//!
//! Their retention depends on the configuration of the broker that serves the directory at other times, and the directory has only a
//! part of that configuration.

use std::sync::Arc;

use node::metadata::decide::is_table_config;
use node::metadata::image::Overrides;
use node::{PartitionSettings, TopicSettings};
use storage::log::LogConfig;
use weir_settings::ConfiguredTopics;
use weir_settings::RemoteRules;

/// Long enough that producer state never expires.
const NEVER_EXPIRE_MS: i64 = i64::MAX / 4;

/// Topic settings in which only tables are cleaned.
pub(crate) struct EmbeddedSettings(pub(super) ConfiguredTopics);

impl TopicSettings for EmbeddedSettings {
    fn partition_settings(&self, topic: &str, overrides: &Overrides, broker: &Overrides) -> Arc<PartitionSettings> {
        let settings = self.0.partition_settings(topic, overrides, broker);
        if is_table_config(overrides) {
            return settings;
        }
        let log = LogConfig {
            delete: false,
            compact: false,
            producer_expiration_ms: NEVER_EXPIRE_MS,
            ..LogConfig::clone(&settings.log)
        };
        Arc::new(PartitionSettings {
            log: Arc::new(log),
            ..PartitionSettings::clone(&settings)
        })
    }

    /// An application has no remote store, so it removes no local segment of a tiered topic.
    fn remote_rules(&self, settings: &PartitionSettings, overrides: &Overrides, broker: &Overrides) -> RemoteRules {
        match is_table_config(overrides) {
            true => self.0.remote_rules(settings, overrides, broker),
            false => RemoteRules::DISABLED,
        }
    }
}

#[cfg(test)]
mod tests {
    use weir_settings::{NodeConfig, Settings};

    use super::*;

    #[test]
    fn a_tiered_topic_has_no_local_retention() {
        let settings = EmbeddedSettings(ConfiguredTopics::new(NodeConfig::new(Settings::default()).unwrap()));
        let tiered = [("remote.storage.enable", "true"), ("local.retention.ms", "1")];
        let (tiered, none) = (
            tiered
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            Overrides::new(),
        );
        let rules = settings.remote_rules(&settings.partition_settings("t", &tiered, &none), &tiered, &none);
        assert!(!rules.limits_local_log());
    }

    #[test]
    fn only_tables_are_cleaned() {
        let settings = EmbeddedSettings(ConfiguredTopics::new(NodeConfig::new(Settings::default()).unwrap()));
        let cleaned = |overrides: &[(&str, &str)]| {
            let overrides = overrides
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()));
            let settings = settings.partition_settings("t", &overrides.collect(), &Overrides::new());
            (settings.log.delete, settings.log.compact)
        };
        assert_eq!(cleaned(&[]), (false, false));
        assert_eq!(cleaned(&[("cleanup.policy", "compact")]), (false, false));
        assert_eq!(
            cleaned(&[("cleanup.policy", "compact"), ("kv.enable", "true")]),
            (false, true)
        );
        // The cleanup policy may come from the broker's defaults, with no topic override.
        assert_eq!(cleaned(&[("kv.enable", "true")]), (false, true));
    }
}
