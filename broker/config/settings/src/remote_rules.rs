//! A topic's resolved tiered storage settings.

use weir_metadata::decide::is_table_config;
use weir_metadata::image::Overrides;
use weir_metadata::image::config::is_true;

use super::PartitionSettings;

/// The value of `local.retention.*` that stands for the topic's `retention.*`.
const USE_TOTAL_RETENTION: i64 = -2;

/// The tiering settings of a partition, with every default resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteRules {
    /// `remote.storage.enable`.
    pub is_enabled: bool,
    /// `remote.log.copy.disable`.
    pub is_copy_disabled: bool,
    /// `remote.log.delete.on.disable`.
    pub deletes_on_disable: bool,
    /// Whether the topic is a table, which keeps its whole log on every replica's local disk.
    pub is_table: bool,
    /// `local.retention.ms`; -1 is no limit.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`; -1 is no limit.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`: a closed segment is uploaded at this age. -1 is no limit.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`: a closed segment is also uploaded once this many bytes follow it. -1 is no limit.
    pub copy_lag_bytes: i64,
}

impl RemoteRules {
    /// The rules of a topic that is not tiered.
    pub const DISABLED: Self = RemoteRules {
        is_enabled: false,
        is_copy_disabled: false,
        deletes_on_disable: false,
        is_table: false,
        local_retention_ms: -1,
        local_retention_bytes: -1,
        copy_lag_ms: 0,
        copy_lag_bytes: -1,
    };

    /// `inherited` returns the broker's default for a topic property.
    pub fn resolve(
        settings: &PartitionSettings,
        overrides: &Overrides,
        inherited: impl Fn(&str) -> Option<i64>,
    ) -> Self {
        let (is_enabled, is_table) = (is_true(overrides, "remote.storage.enable"), is_table_config(overrides));
        let flags = RemoteRules {
            is_enabled,
            is_table,
            is_copy_disabled: is_true(overrides, "remote.log.copy.disable"),
            deletes_on_disable: is_true(overrides, "remote.log.delete.on.disable"),
            ..Self::DISABLED
        };
        if !is_enabled {
            return flags;
        }
        let number = |name| {
            let own = overrides.get(name).and_then(|it| it.trim().parse().ok());
            own.or_else(|| inherited(name))
        };
        let local = |name, total| match number(name).unwrap_or(USE_TOTAL_RETENTION) {
            _ if is_table => -1,
            // `retention.*` does not apply to a topic that is only compacted.
            USE_TOTAL_RETENTION if !settings.log.delete => -1,
            USE_TOTAL_RETENTION => total,
            limit => limit,
        };
        let local_retention_ms = local("local.retention.ms", settings.log.retention_ms);
        let local_retention_bytes = local("local.retention.bytes", settings.log.retention_bytes);
        let lag = |name, default, local| match number(name).unwrap_or(default) {
            -1 => local,
            lag => lag,
        };
        RemoteRules {
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms: lag("remote.copy.lag.ms", 0, local_retention_ms),
            copy_lag_bytes: lag("remote.copy.lag.bytes", -1, local_retention_bytes),
            ..flags
        }
    }

    /// Whether uploaded segments are ever removed from the local disk because of their age or size.
    pub fn limits_local_log(&self) -> bool {
        self.local_retention_ms >= 0 || self.local_retention_bytes >= 0
    }

    /// Whether to upload a closed segment, given its age and the log bytes after it.
    pub fn is_upload_due(&self, age_ms: i64, bytes_after: u64) -> bool {
        let (by_age, by_size) = (self.copy_lag_ms >= 0, self.copy_lag_bytes >= 0);
        !(by_age || by_size)
            || (by_age && age_ms.max(0) >= self.copy_lag_ms)
            || (by_size && bytes_after >= self.copy_lag_bytes as u64)
    }
}
