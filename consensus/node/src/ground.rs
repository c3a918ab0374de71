//! What all parts of a node stand on.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use storage::disk::Disk;
use storage::journal::Journal;

use crate::Clock;
use crate::dirs::Dirs;
use crate::metadata::lease::MetadataLease;
use crate::repeats::Repeats;
use crate::ring::marker::MetaLock;

/// The disk, the clock and the journal of a node.
pub(crate) struct Ground {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) data_dir: PathBuf,
    /// That one, and the others of `log.dirs`.
    pub(crate) dirs: Dirs,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) lease: MetadataLease,
    pub(crate) meta_lock: MetaLock,
    /// What was logged of things that go wrong again and again.
    pub(crate) repeats: Mutex<Repeats>,
}

impl Ground {
    /// Whether something that goes wrong again and again is to be logged, which it is once a minute; if so, how often it was not
    /// since.
    pub(crate) fn may_say(&self, what: &str, error: &dyn Display) -> Option<Option<u64>> {
        let reason = format!("{what}: {error}");
        self.repeats.lock().say(None, &reason, Instant::now())
    }
}
