//! The part of the broker configuration that a node uses: logs, the log cleaner and producer state.
//!
//! Invariant: all values are validated, individually and against each other, so readers need not check them.

use weir_metadata::image::Overrides;

use super::error::ConfigError;
use super::settings::Settings;
use super::topic::{self, TopicConfig, TopicKind};

/// The configuration of a node. Fields are named after their properties unless documented otherwise.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeConfig {
    pub log: LogConfig,
    pub cleaner: CleanerConfig,
    pub producers: ProducersConfig,
    settings: Settings,
}

/// Node-wide log settings.
#[derive(Debug, Clone, PartialEq)]
pub struct LogConfig {
    pub retention_check_interval_ms: u64,
    /// `write.caching.flush.ms`.
    pub write_caching_flush_ms: u64,
    /// `write.caching.flush.bytes`.
    pub write_caching_flush_bytes: u64,
    /// `weir.max.uncommitted.bytes`.
    pub max_uncommitted_bytes: usize,
    /// `replica.lag.time.max.ms`.
    pub max_replica_lag_ms: u64,
    /// `weir.scrub.bytes.per.second`.
    pub scrub_bytes_per_second: u64,
    /// `weir.scrub.interval.ms`.
    pub scrub_interval_ms: u64,
    /// `weir.max.decompressed.batch.bytes`.
    pub max_decompressed_batch_bytes: usize,
}

/// The log cleaner; the fields are the properties `log.cleaner.*`. `log.cleaner.io.buffer.size` and
/// `log.cleaner.dedupe.buffer.size` are shared by the threads.
#[derive(Debug, Clone, PartialEq)]
pub struct CleanerConfig {
    pub enable: bool,
    pub threads: usize,
    pub backoff_ms: u64,
    pub dedupe_buffer_size: usize,
    pub io_buffer_size: usize,
    pub io_buffer_load_factor: f64,
    pub io_max_bytes_per_second: f64,
}

/// Limits on the state of idempotent producers.
#[derive(Debug, Clone, PartialEq)]
pub struct ProducersConfig {
    pub id_expiration_ms: u64,
    /// `weir.max.producer.ids.per.partition`.
    pub max_ids_per_partition: usize,
    /// `weir.max.producer.ids`.
    pub max_ids: usize,
}

impl NodeConfig {
    /// Validates `settings` and builds the configuration.
    pub fn new(settings: Settings) -> Result<Self, ConfigError> {
        check_values(&settings)?;
        let defaults = TopicConfig::resolve(&settings, &Overrides::new(), TopicKind::User);
        topic::check_together(&defaults, &settings.origin("log.cleaner.min.compaction.lag.ms"))?;
        let unsigned = |name| u64::try_from(settings.long(name)).expect("the property was validated as non-negative");
        Ok(NodeConfig {
            log: LogConfig {
                retention_check_interval_ms: unsigned("log.retention.check.interval.ms"),
                write_caching_flush_ms: unsigned("write.caching.flush.ms"),
                write_caching_flush_bytes: unsigned("write.caching.flush.bytes"),
                max_uncommitted_bytes: settings.count("weir.max.uncommitted.bytes"),
                max_replica_lag_ms: u64::try_from(settings.long("replica.lag.time.max.ms")).unwrap_or(0),
                scrub_bytes_per_second: unsigned("weir.scrub.bytes.per.second"),
                scrub_interval_ms: unsigned("weir.scrub.interval.ms"),
                max_decompressed_batch_bytes: settings.count("weir.max.decompressed.batch.bytes"),
            },
            cleaner: CleanerConfig {
                enable: settings.bool("log.cleaner.enable"),
                threads: settings.count("log.cleaner.threads"),
                backoff_ms: unsigned("log.cleaner.backoff.ms"),
                dedupe_buffer_size: settings.memory(storage::memory::Budget::Cleaner),
                io_buffer_size: settings.count("log.cleaner.io.buffer.size"),
                io_buffer_load_factor: settings.double("log.cleaner.io.buffer.load.factor"),
                io_max_bytes_per_second: settings.double("log.cleaner.io.max.bytes.per.second"),
            },
            producers: ProducersConfig {
                id_expiration_ms: unsigned("producer.id.expiration.ms"),
                max_ids_per_partition: settings.count("weir.max.producer.ids.per.partition"),
                max_ids: settings.scaled_count("weir.max.producer.ids"),
            },
            settings,
        })
    }

    /// Returns this configuration with cluster-wide and per-broker dynamic overrides applied.
    pub fn with_dynamic(&self, cluster_wide: &Overrides, this_broker: &Overrides) -> Result<Self, ConfigError> {
        NodeConfig::new(self.settings.with_dynamic(cluster_wide, this_broker)?)
    }

    /// The effective configuration of a topic with these overrides.
    pub fn topic(&self, overrides: &Overrides, kind: TopicKind) -> TopicConfig {
        TopicConfig::resolve(&self.settings, overrides, kind)
    }

    /// The values with their sources.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }
}

/// The minimum share of `log.cleaner.dedupe.buffer.size` for each cleaner thread.
const MIN_DEDUPE_BYTES: i64 = 1 << 20;
/// More threads would only contend with each other. Kafka has no limit.
const MAX_CLEANER_THREADS: i64 = 256;

/// The checks that Kafka's broker makes beyond per-property validation.
fn check_values(settings: &Settings) -> Result<(), ConfigError> {
    let conflict = |name: &str, problem: &str| {
        Err(ConfigError::Conflict {
            origin: settings.origin(name),
            problem: format!("{name} {problem}"),
        })
    };
    // As in Kafka, log.retention.* has no declared bounds, but 0 is rejected.
    for name in ["log.retention.ms", "log.retention.minutes", "log.retention.hours"] {
        if settings.optional_int(name) == Some(0) {
            return conflict(name, "cannot be 0: use at least 1, or -1 for unlimited retention");
        }
    }
    let threads = settings.long("log.cleaner.threads");
    if threads > MAX_CLEANER_THREADS {
        return conflict("log.cleaner.threads", &format!("must be at most {MAX_CLEANER_THREADS}"));
    }
    if settings.long("log.cleaner.dedupe.buffer.size") / threads.max(1) <= MIN_DEDUPE_BYTES {
        let problem = format!("must be more than {MIN_DEDUPE_BYTES} per cleaner thread (log.cleaner.threads)");
        return conflict("log.cleaner.dedupe.buffer.size", &problem);
    }
    for (name, min) in [
        ("log.roll.ms", 1),
        ("log.roll.jitter.ms", 0),
        ("log.flush.interval.ms", 0),
        ("log.flush.scheduler.interval.ms", 0),
    ] {
        if settings.optional_int(name).is_some_and(|ms| ms < min) {
            return conflict(name, &format!("must be at least {min}"));
        }
    }
    Ok(())
}
