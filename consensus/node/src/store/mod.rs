//! The data path: partitions, the log directories that hold them, and the flusher and write-ahead ring that make them durable.
//!
//! These form one layer because they refer to each other: a partition puts itself into the flush queue, and the ring of its
//! directory pins it until its segments are synced.

pub(crate) mod context;
pub(crate) mod deferred_removal;
pub(crate) mod dirs;
pub(crate) mod flush;
pub(crate) mod journal;
pub(crate) mod partition;
pub(crate) mod ring;
pub(crate) mod subscribers;
pub(crate) mod tasks;
