//! What the doctor has seen. `None` is what it could not.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use serde::Serialize;

use crate::cli::cluster::health::Told;

/// All of it.
#[derive(Debug, Default)]
pub(in crate::cli) struct Facts {
    pub(in crate::cli) now_ms: i64,
    /// Why the cluster cannot be asked.
    pub(in crate::cli) unreachable: Option<String>,
    /// What `weir cluster health` finds.
    pub(in crate::cli) health: Vec<Told>,
    pub(in crate::cli) brokers: Vec<Broker>,
    pub(in crate::cli) topics: Vec<Topic>,
    pub(in crate::cli) hosts: Vec<Host>,
    /// What was not looked at, each with the reason.
    pub(in crate::cli) unseen: Vec<String>,
}

/// A broker, as it tells of itself.
#[derive(Debug, Default)]
pub(in crate::cli) struct Broker {
    pub(in crate::cli) id: i32,
    /// As clients are told it.
    pub(in crate::cli) host: String,
    pub(in crate::cli) rack: Option<String>,
    /// Replicas that it holds.
    pub(in crate::cli) replicas: u64,
    /// All that have a value which is no secret.
    pub(in crate::cli) settings: BTreeMap<String, String>,
    /// At least so many seconds its clock is ahead of this machine's; behind, below 0.
    pub(in crate::cli) clock_ahead: Option<i64>,
    /// When what each listener with TLS shows ends, in milliseconds since 1970.
    pub(in crate::cli) certificates: BTreeMap<String, i64>,
}

impl Broker {
    /// A setting; empty where it has no value.
    pub(in crate::cli) fn text(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", |value| value.trim())
    }

    pub(in crate::cli) fn value<T: FromStr>(&self, name: &str) -> Option<T> {
        self.text(name).parse().ok()
    }
}

/// A topic.
#[derive(Debug, Default)]
pub(in crate::cli) struct Topic {
    pub(in crate::cli) name: String,
    /// Of the partition that has the fewest.
    pub(in crate::cli) replicas: usize,
    pub(in crate::cli) min_in_sync: Option<usize>,
    /// `write.caching`.
    pub(in crate::cli) caches: bool,
}

/// A data directory on this machine, and what lies below and around it.
#[derive(Debug, Default, Serialize)]
pub(in crate::cli) struct Host {
    pub(in crate::cli) data_dir: PathBuf,
    /// It is one more of a broker whose first was looked at: what is said of the machine is said there.
    #[serde(skip)]
    pub(in crate::cli) is_further: bool,
    /// The broker whose it is, if that has answered.
    pub(in crate::cli) broker: Option<i32>,
    /// Its permissions.
    pub(in crate::cli) mode: Option<u32>,
    /// Linux's release.
    pub(in crate::cli) kernel: Option<String>,
    pub(in crate::cli) mount: Option<Mount>,
    /// Free, and all.
    pub(in crate::cli) bytes: Option<(u64, u64)>,
    pub(in crate::cli) inodes: Option<(u64, u64)>,
    /// How long syncs take there, or why one failed.
    pub(in crate::cli) syncs: Option<Result<Syncs, String>>,
    /// Of the broker's process; without one, what a broker would get that is started as the doctor was.
    pub(in crate::cli) limits: Limits,
    pub(in crate::cli) process: Option<Process>,
    pub(in crate::cli) memory: Option<Memory>,
    pub(in crate::cli) clock: Clock,
    /// What the admin port says at `/metrics` and `/readyz`.
    #[serde(skip)]
    pub(in crate::cli) metrics: Option<String>,
    #[serde(skip)]
    pub(in crate::cli) readiness: Option<String>,
}

/// A filesystem where it is mounted.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(in crate::cli) struct Mount {
    pub(in crate::cli) point: PathBuf,
    pub(in crate::cli) kind: String,
    pub(in crate::cli) options: Vec<String>,
}

/// Appends of one page, each with its sync.
#[derive(Debug, Default, Serialize)]
pub(in crate::cli) struct Syncs {
    pub(in crate::cli) median_ms: f64,
    pub(in crate::cli) slowest_ms: f64,
}

/// `None` is no limit.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(in crate::cli) struct Limits {
    pub(in crate::cli) open_files: Option<u64>,
    pub(in crate::cli) file_bytes: Option<u64>,
    pub(in crate::cli) address_bytes: Option<u64>,
}

/// The process that holds a data directory.
#[derive(Debug, Default, Serialize)]
pub(in crate::cli) struct Process {
    pub(in crate::cli) id: u32,
    pub(in crate::cli) is_root: bool,
    pub(in crate::cli) open_files: u64,
    pub(in crate::cli) swapped_bytes: u64,
}

/// Of the machine, or of the broker's control group where that has less.
#[derive(Debug, Default, Serialize)]
pub(in crate::cli) struct Memory {
    pub(in crate::cli) bytes: u64,
    /// What programs do not need, and the page cache can have.
    pub(in crate::cli) available_bytes: u64,
    pub(in crate::cli) swap_bytes: u64,
    pub(in crate::cli) swappiness: Option<u64>,
}

/// The machine's clock.
#[derive(Debug, Default, Serialize)]
pub(in crate::cli) struct Clock {
    pub(in crate::cli) is_synchronized: Option<bool>,
    pub(in crate::cli) source: Option<String>,
    /// When the journal was last written, in milliseconds since 1970.
    pub(in crate::cli) journal_written_ms: Option<i64>,
}
