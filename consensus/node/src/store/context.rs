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
    /// Whether this start created the data directory.
    pub(crate) is_new: bool,
    /// That one, and the others of `log.dirs`.
    pub(crate) dirs: Dirs,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) lease: MetadataLease,
    /// Lets one thread at a time write `weir.meta`.
    pub(crate) meta_lock: Mutex<()>,
    /// What was logged of things that go wrong again and again.
    pub(crate) repeats: Mutex<LogLimiter>,
}

impl NodeContext {
    /// Whether something that goes wrong again and again is to be logged, which it is once a minute; if so, how often it was not
    /// since.
    pub(crate) fn may_say(&self, what: &str, error: &dyn Display) -> Option<Option<u64>> {
        let reason = format!("{what}: {error}");
        self.repeats.lock().say(None, &reason, Instant::now())
    }
}
