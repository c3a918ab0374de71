//! The settings of tiered storage.

use node::metadata::image::Overrides;
use node::tiering::RemoteSettings;
use storage::memory::Budget;
use weir_settings::check_local_retention;

use super::error::conflict;
use super::settings::Settings;
use super::topic::{Effective, TopicKind};
use super::{ConfigError, KeySource, Value, properties};

const ENABLE: &str = "remote.log.storage.system.enable";
const STORE: &str = "weir.remote.store";
const PLAINTEXT: &str = "weir.remote.plaintext.allowed";
/// A Kafka reader thread runs one download at a time. Weir allows more per configured thread, because prefetching needs
/// several per reader.
const REQUESTS_PER_READER_THREAD: usize = 8;

/// Tiered storage on a broker.
#[derive(Debug, Clone, PartialEq)]
pub struct RemoteConfig {
    /// `weir.remote.store`.
    pub store: String,
    /// The key source, if remote objects are encrypted.
    pub key: Option<KeySource>,
    /// Upload, cache and compaction settings.
    pub settings: RemoteSettings,
}

impl RemoteConfig {
    /// `None` unless `remote.log.storage.system.enable` is set.
    pub fn of(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        if !settings.bool(ENABLE) {
            return Ok(None);
        }
        let Some(store) = settings.text(STORE).filter(|it| !it.trim().is_empty()) else {
            let problem = format!(
                "tiered storage needs {STORE}: set it to s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or a folder that all \
                 nodes share"
            );
            return Err(conflict(settings, ENABLE, problem));
        };
        let key = KeySource::from_settings(settings, "weir.remote.key.file", "weir.remote.key.command")?;
        if key.is_none() && KeySource::for_data_dir(settings)?.is_some() && !settings.bool(PLAINTEXT) {
            let problem = format!(
                "the data directory is encrypted, but tiered records would not be: set weir.remote.key.file or weir.remote.key.command \
                 to the same key on all nodes, or {PLAINTEXT}=true"
            );
            return Err(conflict(settings, STORE, problem));
        }
        check_defaults(settings)?;
        Ok(Some(RemoteConfig {
            store,
            key,
            settings: node_settings(settings),
        }))
    }
}

/// Whether an invalid value causes only a warning at startup. Kafka's tiering settings matter only if tiering is
/// enabled, and Kafka 3.9 uses -1 for a thread pool's default size.
pub(super) fn is_tolerated_error(settings: &Settings, problem: &ConfigError) -> bool {
    const PREFIXES: [&str; 4] = [
        "remote.",
        "log.remote.",
        "log.local.retention.",
        "follower.fetch.last.tiered.",
    ];
    let ConfigError::Invalid { name, value, .. } = problem else {
        return false;
    };
    let is_of_tiering = name != ENABLE && PREFIXES.iter().any(|it| name.starts_with(it));
    is_of_tiering && (!settings.bool(ENABLE) || (name.ends_with(".thread.pool.size") && value.trim() == "-1"))
}

fn check_defaults(settings: &Settings) -> Result<(), ConfigError> {
    let defaults = Effective {
        broker: settings,
        overrides: &Overrides::new(),
        kind: TopicKind::User,
    };
    let inherited = |name: &str| match properties::topic_property(name).map(|it| defaults.inherited(it)) {
        Some(Value::Int(value)) => value,
        other => unreachable!("{name} is a number with a default, not {other:?}"),
    };
    check_local_retention("log.", inherited).map_err(|problem| conflict(settings, "log.local.retention.ms", problem))
}

/// The number of segments that fit in the memory for uploads.
pub(super) fn default_max_uploads(settings: &Settings) -> usize {
    (settings.memory(Budget::RemoteUploads) / RemoteSettings::default().segment_bytes).max(1)
}

fn node_settings(settings: &Settings) -> RemoteSettings {
    let unsigned = |name| settings.long(name).unsigned_abs();
    let mut remote = RemoteSettings {
        interval_ms: unsigned("remote.log.manager.task.interval.ms"),
        ..RemoteSettings::default()
    };
    remote.max_uploads = settings.count("remote.log.manager.copier.thread.pool.size");
    remote.max_rounds = remote.max_uploads + settings.count("remote.log.manager.expiration.thread.pool.size");
    if settings.origin("remote.log.manager.copier.thread.pool.size") == weir_settings::Origin::Default {
        remote.max_uploads = default_max_uploads(settings);
    }
    remote.copy_bytes_per_second = unsigned("remote.log.manager.copy.max.bytes.per.second");
    remote.reader.cache_bytes = settings.memory(Budget::RemoteCache);
    remote.reader.max_requests = REQUESTS_PER_READER_THREAD * settings.count("remote.log.reader.threads");
    remote.reader.bytes_per_second = unsigned("remote.log.manager.fetch.max.bytes.per.second");
    remote.skips_uploaded_segments = settings.bool("follower.fetch.last.tiered.offset.enable");
    remote.compaction_map_bytes = settings.memory(Budget::RemoteCleaner);
    remote
}
