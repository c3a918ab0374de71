//! Online backups of a cluster, and restores into new data directories.
//!
//! [`take()`] reads the cluster as an ordinary client and stores the batches unchanged, in Kafka's segment format. A
//! [`Manifest`] lists all files of a backup, including those shared with earlier backups. [`restore()`] builds a node's
//! data directory from one backup, or from two for a point in time between them.
//!
//! With tiered storage, a [`StateSaver`] keeps a backup without records in the remote store, for [`restore_from_remote`].
//!
//! Invariants:
//! - A backup exists once its manifest does. The manifest is written after all its files are durable, and these are
//!   immutable.
//! - A restored compacted partition has the same value for each key as the source had at that offset.
//! - A Kafka or table transaction is restored in all its partitions or in none.
//! - A node can only start from a directory that is completely restored and verified.

#![forbid(unsafe_code)]

mod batches;
mod error;
mod manifest;
mod prune;
mod restore;
mod source;
mod store;
mod take;
mod tiered;
mod verify;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::Display;

pub use error::Error;
pub use manifest::{Manifest, Summary};
pub use prune::{Pruned, prune};
pub use restore::remote::{RemoteOptions, RemoteRestoreError, RestoredFromRemote, TopicEnd, restore_from_remote};
pub use restore::{Restore, Restored, UnsealUsers, Wanted, restore};
pub use source::{ClusterSource, Offsets, Source};
pub use store::Store;
pub use take::{Taken, take};
pub use tiered::probe::answer_probes;
pub use tiered::{SaveError, SealUsers, StateSaver};
pub use verify::{Verified, verify};

/// Number of partitions copied concurrently. Each holds up to two files in memory.
const MAX_CONCURRENT_PARTITIONS: usize = 8;
const DEFAULT_RETENTION_MS: i64 = 7 * 86_400_000;
const REGISTRY_TOPIC: &str = "_schemas";
const TIERING_SETTING: &str = "remote.storage.enable";

/// A progress callback, called with the number of records and bytes completed since its last call.
pub type Progress<'a> = &'a dyn Fn(u64, u64);

/// Formats a list as its first few names, followed by "and N more".
fn abbreviate_list(names: &[String]) -> String {
    const MAX_NAMES: usize = 8;
    match names.split_at_checked(MAX_NAMES).filter(|(_, more)| !more.is_empty()) {
        Some((named, more)) => format!("{} and {} more", named.join(", "), more.len()),
        None => names.join(", "),
    }
}

/// One line per message, prefixed with the topics or partitions that it applies to.
fn format_notes(notes: BTreeMap<impl Display, impl IntoIterator<Item = String>>) -> Vec<String> {
    let line = |(message, names)| format!("{}: {message}", abbreviate_list(&Vec::from_iter(names)));
    notes.into_iter().map(line).collect()
}
