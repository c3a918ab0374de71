//! Tests of the remote log on a simulated store. The cluster simulation covers everything that needs a node, including
//! compaction and retention.

#[cfg(feature = "encryption")]
mod encryption;
mod fixture;
mod formats;
mod manifest;
mod reader;
