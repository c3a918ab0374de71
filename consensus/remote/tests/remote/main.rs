//! The remote log on a simulated store. The cluster simulation covers what involves a node, compaction and retention included.

#[cfg(feature = "encryption")]
mod encryption;
mod fixture;
mod formats;
mod manifest;
mod reader;
