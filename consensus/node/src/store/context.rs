//! The disk, clock and journal that all parts of a node share.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use storage::disk::Disk;
use storage::journal::Journal;

use crate::base::clock::Clock;
use crate::base::log_limiter::LogLimiter;
use crate::base::metadata_lease::MetadataLease;
use crate::store::dirs::Dirs;

/// The disk, clock and journal of a node.
pub(crate) struct NodeContext {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) data_dir: PathBuf,
    /// All log directories, including `data_dir`.
    pub(crate) dirs: Dirs,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) lease: MetadataLease,
    /// Lets one thread at a time write `weir.meta`.
    pub(crate) meta_lock: Mutex<()>,
    pub(crate) log_limiter: Mutex<LogLimiter>,
}

impl NodeContext {
    pub(crate) fn new(dirs: Dirs, clock: Arc<dyn Clock>, journal: Journal, lease: MetadataLease) -> Self {
        NodeContext {
            disk: dirs.first().disk.clone(),
            data_dir: dirs.first().path.clone(),
            dirs,
            clock,
            journal: Arc::new(journal),
            lease,
            meta_lock: Mutex::default(),
            log_limiter: Mutex::default(),
        }
    }

    /// Rate-limits a recurring log message to once a minute. Returns `None` to suppress it, otherwise the number of
    /// suppressed repeats, if any.
    pub(crate) fn rate_limit_log(&self, what: &str, error: &dyn Display) -> Option<Option<u64>> {
        let reason = format!("{what}: {error}");
        self.log_limiter.lock().allow(None, &reason, Instant::now())
    }
}
