//! The data that `weir doctor` collects. `None` means that a value could not be determined.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use serde::Serialize;

use crate::Finding;

#[derive(Debug, Default)]
pub struct Facts {
    pub now_ms: i64,
    /// The error, if the cluster is unreachable.
    pub unreachable: Option<String>,
    /// The findings of `weir cluster health`, with their subjects.
    pub health: Vec<(String, Finding)>,
    pub brokers: Vec<Broker>,
    pub topics: Vec<Topic>,
    pub hosts: Vec<Host>,
    /// Skipped checks, each with the reason.
    pub skipped: Vec<String>,
}

/// Facts that a broker reports about itself.
#[derive(Debug, Default)]
pub struct Broker {
    pub id: i32,
    /// The advertised host name.
    pub host: String,
    pub rack: Option<String>,
    /// The number of replicas on this broker.
    pub replicas: u64,
    /// All non-sensitive settings that have a value.
    pub settings: BTreeMap<String, String>,
    /// A lower bound on how far the broker's clock is ahead of this host's; negative if it is behind.
    pub clock_skew_secs: Option<i64>,
    /// The certificate expiry of each TLS listener, in ms since the epoch.
    pub certificates: BTreeMap<String, i64>,
}

impl Broker {
    /// Returns a setting's value, or an empty string if it is unset.
    pub fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", |value| value.trim())
    }

    pub fn parse_setting<T: FromStr>(&self, name: &str) -> Option<T> {
        self.setting(name).parse().ok()
    }
}

#[derive(Debug, Default)]
pub struct Topic {
    pub name: String,
    /// The lowest replica count among the partitions.
    pub replicas: usize,
    /// Whether every partition with two replicas has a tie-breaker.
    pub has_tie_breakers: bool,
    pub min_in_sync: Option<usize>,
    pub write_caching: bool,
    /// Whether the topic is a table whose `compression.type` is not `uncompressed`.
    pub is_compressed_table: bool,
}

/// A local data directory, with its filesystem, host and broker process.
#[derive(Debug, Default, Serialize)]
pub struct Host {
    pub data_dir: PathBuf,
    /// True for a broker's additional log directories. Host checks run only for the first directory.
    #[serde(skip)]
    pub is_further: bool,
    /// The id of the directory's broker, if it responded.
    pub broker: Option<i32>,
    /// The directory's permission bits.
    pub mode: Option<u32>,
    /// The Linux kernel release.
    pub kernel: Option<String>,
    pub mount: Option<Mount>,
    /// The filesystem's free and total bytes.
    pub bytes: Option<(u64, u64)>,
    pub inodes: Option<(u64, u64)>,
    /// The fsync latency, or the error if the test write failed.
    pub syncs: Option<Result<SyncLatency, String>>,
    /// The limits of the broker's process, or else those that a broker would inherit from this environment.
    pub limits: Limits,
    pub process: Option<Process>,
    pub memory: Option<Memory>,
    pub clock: Clock,
    /// The admin port's responses to `/metrics` and `/readyz`.
    #[serde(skip)]
    pub metrics: Option<String>,
    #[serde(skip)]
    pub readiness: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Mount {
    pub point: PathBuf,
    pub kind: String,
    pub options: Vec<String>,
}

/// The latency of appending one page and syncing it.
#[derive(Debug, Default, Serialize)]
pub struct SyncLatency {
    pub median_ms: f64,
    pub slowest_ms: f64,
}

/// Resource limits. `None` means unlimited.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Limits {
    pub open_files: Option<u64>,
    pub file_bytes: Option<u64>,
    pub address_bytes: Option<u64>,
}

/// The process that holds a data directory's lock.
#[derive(Debug, Default, Serialize)]
pub struct Process {
    pub id: u32,
    pub is_root: bool,
    pub open_files: u64,
    pub swapped_bytes: u64,
}

/// The host's memory, or the broker's cgroup limit if that is lower.
#[derive(Debug, Default, Serialize)]
pub struct Memory {
    pub bytes: u64,
    /// Memory that is available for the page cache.
    pub available_bytes: u64,
    pub swap_bytes: u64,
    pub swappiness: Option<u64>,
}

#[derive(Debug, Default, Serialize)]
pub struct Clock {
    pub is_synchronized: Option<bool>,
    pub source: Option<String>,
    /// When the journal was last written, in milliseconds since 1970.
    pub journal_written_ms: Option<i64>,
}
