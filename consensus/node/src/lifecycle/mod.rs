//! Starts a node, runs its threads and periodic work, and stops it.

mod dir_threads;
mod housekeeping;
pub(crate) mod start;
pub(crate) mod threads;
