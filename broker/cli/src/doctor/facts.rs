//! What the doctor has seen. `None` is what it could not.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use serde::Serialize;

use weir_health::Finding;

/// All of it.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    pub(crate) now_ms: i64,
    /// Why the cluster cannot be asked.
    pub(crate) unreachable: Option<String>,
    /// What `weir cluster health` finds.
    pub(crate) health: Vec<(String, Finding)>,
    pub(crate) brokers: Vec<Broker>,
    pub(crate) topics: Vec<Topic>,
    pub(crate) hosts: Vec<Host>,
    /// What was not looked at, each with the reason.
    pub(crate) unseen: Vec<String>,
}

/// A broker, as it tells of itself.
#[derive(Debug, Default)]
pub(crate) struct Broker {
    pub(crate) id: i32,
    /// As clients are told it.
    pub(crate) host: String,
    pub(crate) rack: Option<String>,
    /// Replicas that it holds.
    pub(crate) replicas: u64,
    /// All that have a value which is no secret.
    pub(crate) settings: BTreeMap<String, String>,
    /// At least so many seconds its clock is ahead of this machine's; behind, below 0.
    pub(crate) clock_ahead: Option<i64>,
    /// When what each listener with TLS shows ends, in milliseconds since 1970.
    pub(crate) certificates: BTreeMap<String, i64>,
}

impl Broker {
    /// A setting; empty where it has no value.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", |value| value.trim())
    }

    pub(crate) fn value<T: FromStr>(&self, name: &str) -> Option<T> {
        self.text(name).parse().ok()
    }
}

/// A topic.
#[derive(Debug, Default)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// Of the partition that has the fewest.
    pub(crate) replicas: usize,
    /// Each partition with two replicas has one.
    pub(crate) has_tie_breakers: bool,
    pub(crate) min_in_sync: Option<usize>,
    /// `write.caching`.
    pub(crate) caches: bool,
    /// It is a table whose `compression.type` is not `uncompressed`.
    pub(crate) is_compressed_table: bool,
}

/// A data directory on this machine, and what lies below and around it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Host {
    pub(crate) data_dir: PathBuf,
    /// It is one more of a broker whose first was looked at: what is said of the machine is said there.
    #[serde(skip)]
    pub(crate) is_further: bool,
    /// The broker whose it is, if that has answered.
    pub(crate) broker: Option<i32>,
    /// Its permissions.
    pub(crate) mode: Option<u32>,
    /// Linux's release.
    pub(crate) kernel: Option<String>,
    pub(crate) mount: Option<Mount>,
    /// Free, and all.
    pub(crate) bytes: Option<(u64, u64)>,
    pub(crate) inodes: Option<(u64, u64)>,
    /// How long syncs take there, or why one failed.
    pub(crate) syncs: Option<Result<Syncs, String>>,
    /// Of the broker's process; without one, what a broker would get that is started as the doctor was.
    pub(crate) limits: Limits,
    pub(crate) process: Option<Process>,
    pub(crate) memory: Option<Memory>,
    pub(crate) clock: Clock,
    /// What the admin port says at `/metrics` and `/readyz`.
    #[serde(skip)]
    pub(crate) metrics: Option<String>,
    #[serde(skip)]
    pub(crate) readiness: Option<String>,
}

/// A filesystem where it is mounted.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Mount {
    pub(crate) point: PathBuf,
    pub(crate) kind: String,
    pub(crate) options: Vec<String>,
}

/// Appends of one page, each with its sync.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Syncs {
    pub(crate) median_ms: f64,
    pub(crate) slowest_ms: f64,
}

/// `None` is no limit.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Limits {
    pub(crate) open_files: Option<u64>,
    pub(crate) file_bytes: Option<u64>,
    pub(crate) address_bytes: Option<u64>,
}

/// The process that holds a data directory.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Process {
    pub(crate) id: u32,
    pub(crate) is_root: bool,
    pub(crate) open_files: u64,
    pub(crate) swapped_bytes: u64,
}

/// Of the machine, or of the broker's control group where that has less.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Memory {
    pub(crate) bytes: u64,
    /// What programs do not need, and the page cache can have.
    pub(crate) available_bytes: u64,
    pub(crate) swap_bytes: u64,
    pub(crate) swappiness: Option<u64>,
}

/// The machine's clock.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Clock {
    pub(crate) is_synchronized: Option<bool>,
    pub(crate) source: Option<String>,
    /// When the journal was last written, in milliseconds since 1970.
    pub(crate) journal_written_ms: Option<i64>,
}
