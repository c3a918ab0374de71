//! Backups of a running cluster, and data directories made of them.
//!
//! A backup is taken as any client reads ([`take()`]): batches as they lie in the logs go into files of Kafka's segment format, and a
//! [`Manifest`] names all that the backup consists of, files of earlier ones included. [`restore()`] makes a node's directory of one,
//! or of two and a moment between them.
//!
//! With tiered storage, a [`StateSaver`] keeps a backup without records in the remote store, for [`restore_from_remote`].
//!
//! Invariants of a backup:
//! - a backup exists once its manifest does, which is written when all that it names is durable; no file that one names changes;
//! - what is restored of a compacted partition says of each key what the source said at that offset;
//! - a transaction, Kafka's or of tables, is restored in all its partitions or in none;
//! - a directory starts only when all of it is restored, and every byte has been checked.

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

pub use error::Error;
pub use manifest::{Manifest, Summary};
pub use prune::{Pruned, prune};
pub use restore::remote::{RemoteRestoreError, RestoredFromRemote, TopicEnd, restore_from_remote};
pub use restore::{Restore, Restored, UnsealUsers, Wanted, restore};
pub use source::{ClusterSource, Offsets, Source};
pub use store::Store;
pub use take::{Taken, take};
pub use tiered::{SaveError, SealUsers, StateSaver};
pub use verify::{Verified, verify};
#[doc(hidden)]
pub use {
    restore::remote::{RemoteOptions, restore_from_remote_with},
    tiered::probe::answer_probes,
};

/// Partitions that are copied side by side. Each has up to two files in memory.
const SIDE_BY_SIDE: usize = 8;
/// `retention.ms` if nothing sets it.
const DEFAULT_RETENTION_MS: i64 = 7 * 86_400_000;
/// The topic of the schema registry.
const REGISTRY: &str = "_schemas";
/// The setting of a tiered topic.
const TIERED: &str = "remote.storage.enable";

/// Is told of so many more records, of so many bytes, that are done.
pub type Progress<'a> = &'a dyn Fn(u64, u64);

/// Some names, and how many more there are.
fn some_of(names: &[String]) -> String {
    const NAMED: usize = 8;
    match names.split_at_checked(NAMED).filter(|(_, more)| !more.is_empty()) {
        Some((named, more)) => format!("{} and {} more", named.join(", "), more.len()),
        None => names.join(", "),
    }
}
