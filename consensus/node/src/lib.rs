//! A node of Weir without sockets: its partitions, their journal and flusher, and the cluster's metadata as it knows it.
//!
//! Synchronous but for the waiting, which needs no particular runtime: a broker drives it, and so does the simulation, which
//! calls the same methods in an order of its own, with its own disk and clock.

#![forbid(unsafe_code)]

mod clock;
pub mod config;
pub mod dirs;
mod flush;
mod follow;
mod ground;
pub mod metadata;
mod node;
mod partition;
pub mod peers;
mod repeats;
mod ring;
mod say;
mod start;
mod threads;
pub mod topic_id;
pub mod trouble;
mod upkeep;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod tests;

pub use clock::watch::{ClockWatch, SettledClock};
pub use clock::{Clock, SystemClock};
pub use dirs::find::check_first;
pub use flush::{FlushCounters, FlushPass, Flusher, WakeRelay};
pub use follow::{Errand, Errands, Follower};
pub use metadata::lease::METADATA_LEASE_MS;
pub use metadata::log::{
    MetadataError, Proposal, TOPIC as METADATA_TOPIC, TOPIC_ID as METADATA_TOPIC_ID, replay_files,
};
pub use node::{Node, TopicObserver, TopicSettings};
pub use partition::arrival::future_of;
pub use partition::directory::{count_strays, is_partition_name, strays_of, tagged_strays, topic_id_of};
pub use partition::{
    CatchUpRules, Commit, Committed, Gate, InSyncRules, Isolation, Leader, LocalTopic, Located, Locator, Partition,
    PartitionSettings, RowCheck, SeenFollower, TopicKey, TopicMap, Topics, Visible,
};
pub use repeats::Repeats;
pub use ring::offline::{StoppedRing, read_rings};
pub use ring::{RingCounters, RingSettings};
pub use start::data_dir::{
    DataDirError, FORMAT, META, Meta, Place, note_encryption, read as read_meta, write as write_meta,
};
pub use start::host_limits;
pub use start::new_dir::{NewDir, NewDirError};
pub use start::seed::{Seed, SeedError, SeedLog, SeedTopic};
pub use start::{OpenNode, RecoverMetadata, StartError, stop_kind};
pub use threads::NodeThreads;
pub use trouble::{Trouble, TroubleKind};
pub use upkeep::{CleanRound, Cleaner, CleanerCounters, CleanerSettings, DeleteRecordsError, ScrubCounters, Scrubber};
