//! The data that `weir doctor` collects. `None` means that a value could not be determined.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use serde::Serialize;

use weir_health::Finding;

#[derive(Debug, Default)]
pub(crate) struct Facts {
    pub(crate) now_ms: i64,
    /// The error, if the cluster is unreachable.
    pub(crate) unreachable: Option<String>,
    /// The findings of `weir cluster health`, with their subjects.
    pub(crate) health: Vec<(String, Finding)>,
    pub(crate) brokers: Vec<Broker>,
    pub(crate) topics: Vec<Topic>,
    pub(crate) hosts: Vec<Host>,
    /// Skipped checks, each with the reason.
    pub(crate) skipped: Vec<String>,
}

/// Facts that a broker reports about itself.
#[derive(Debug, Default)]
pub(crate) struct Broker {
    pub(crate) id: i32,
    /// The advertised host name.
    pub(crate) host: String,
    pub(crate) rack: Option<String>,
    /// The number of replicas on this broker.
    pub(crate) replicas: u64,
    /// All non-sensitive settings that have a value.
    pub(crate) settings: BTreeMap<String, String>,
    /// A lower bound on how far the broker's clock is ahead of this host's; negative if it is behind.
    pub(crate) clock_skew_secs: Option<i64>,
    /// The certificate expiry of each TLS listener, in ms since the epoch.
    pub(crate) certificates: BTreeMap<String, i64>,
}

impl Broker {
    /// Returns a setting's value, or an empty string if it is unset.
    pub(crate) fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", |value| value.trim())
    }

    pub(crate) fn parse_setting<T: FromStr>(&self, name: &str) -> Option<T> {
        self.setting(name).parse().ok()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// The lowest replica count among the partitions.
    pub(crate) replicas: usize,
    /// Whether every partition with two replicas has a tie-breaker.
    pub(crate) has_tie_breakers: bool,
    pub(crate) min_in_sync: Option<usize>,
    pub(crate) write_caching: bool,
    /// Whether the topic is a table whose `compression.type` is not `uncompressed`.
    pub(crate) is_compressed_table: bool,
}

/// A local data directory, with its filesystem, host and broker process.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Host {
    pub(crate) data_dir: PathBuf,
    /// True for a broker's additional log directories. Host checks run only for the first directory.
    #[serde(skip)]
    pub(crate) is_further: bool,
    /// The id of the directory's broker, if it responded.
    pub(crate) broker: Option<i32>,
    /// The directory's permission bits.
    pub(crate) mode: Option<u32>,
    /// The Linux kernel release.
    pub(crate) kernel: Option<String>,
    pub(crate) mount: Option<Mount>,
    /// The filesystem's free and total bytes.
    pub(crate) bytes: Option<(u64, u64)>,
    pub(crate) inodes: Option<(u64, u64)>,
    /// The fsync latency, or the error if the test write failed.
    pub(crate) syncs: Option<Result<SyncLatency, String>>,
    /// The limits of the broker's process, or else those that a broker would inherit from this environment.
    pub(crate) limits: Limits,
    pub(crate) process: Option<Process>,
    pub(crate) memory: Option<Memory>,
    pub(crate) clock: Clock,
    /// The admin port's responses to `/metrics` and `/readyz`.
    #[serde(skip)]
    pub(crate) metrics: Option<String>,
    #[serde(skip)]
    pub(crate) readiness: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Mount {
    pub(crate) point: PathBuf,
    pub(crate) kind: String,
    pub(crate) options: Vec<String>,
}

/// The latency of appending one page and syncing it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct SyncLatency {
    pub(crate) median_ms: f64,
    pub(crate) slowest_ms: f64,
}

/// Resource limits. `None` means unlimited.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Limits {
    pub(crate) open_files: Option<u64>,
    pub(crate) file_bytes: Option<u64>,
    pub(crate) address_bytes: Option<u64>,
}

/// The process that holds a data directory's lock.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Process {
    pub(crate) id: u32,
    pub(crate) is_root: bool,
    pub(crate) open_files: u64,
    pub(crate) swapped_bytes: u64,
}

/// The host's memory, or the broker's cgroup limit if that is lower.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Memory {
    pub(crate) bytes: u64,
    /// Memory that is available for the page cache.
    pub(crate) available_bytes: u64,
    pub(crate) swap_bytes: u64,
    pub(crate) swappiness: Option<u64>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Clock {
    pub(crate) is_synchronized: Option<bool>,
    pub(crate) source: Option<String>,
    /// When the journal was last written, in milliseconds since 1970.
    pub(crate) journal_written_ms: Option<i64>,
}
