//! Operations of a node on its log directories, including moves of partitions between them.

mod copy;
pub(crate) mod moves;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::node::Node;
use crate::store::dirs::LogDir;
use crate::store::ring::RingSettings;

impl Node {
    /// The directories of `log.dirs` in order, followed by any that hold partitions but are no longer configured.
    pub fn log_dirs(&self) -> &[Arc<LogDir>] {
        self.context.dirs.all()
    }

    /// The number of directories in `log.dirs` other than the first.
    pub fn secondary_dirs(&self) -> u32 {
        self.context.dirs.configured as u32 - 1
    }

    /// Whether a directory accepts no new partitions (`cordoned.log.dirs`).
    pub fn is_cordoned(&self, dir: &LogDir) -> bool {
        self.context.dirs.is_cordoned(dir, &self.image(), self.meta.node_id)
    }

    /// Lets small flushes use a write-ahead ring in each directory. Call it once, before [`NodeThreads::start`](crate::NodeThreads::start);
    /// without threads, call [`Flusher::maintain_rings`](crate::Flusher::maintain_rings) now and then.
    pub fn use_rings(&self, settings: RingSettings) {
        self.context.dirs.enable_rings(settings);
    }
}
