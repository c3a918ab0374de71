//! A Weir node without sockets: its partitions, their journal and flusher, and its copy of the cluster metadata.
//!
//! The code is synchronous, and its futures need no particular runtime. A broker drives it, and so does the simulation, which
//! calls the same methods in its own order, with its own disk and clock.
//!
//! # Layers
//!
//! Each top-level module uses only those listed before it, and the crate [`metadata`].
//!
//! 1. `base`: clock, ids and logging.
//! 2. `data_dir`: the files that identify a data directory, and the names of partition directories.
//! 3. `transport`: the frames that nodes exchange, and the outbox for each peer.
//! 4. `store`: partitions, log directories, the flusher and the write-ahead ring.
//! 5. `maintenance`: retention, compaction, scrubbing and disk space.
//! 6. `reconciler`: reads the metadata log, and opens and removes partitions to match it.
//! 7. `node`: [`Node`], which combines these: appends, moves between directories, tiered storage, and its work in a cluster.
//! 8. `lifecycle`: start, threads, periodic work and shutdown.

#![forbid(unsafe_code)]

mod base;
mod data_dir;
mod lifecycle;
mod maintenance;
mod node;
mod reconciler;
mod store;
mod transport;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod tests;

pub use base::clock::jump_detection::{ClockWatch, SettledClock};
pub use base::clock::{Clock, SystemClock};
pub use base::log_limiter::LogLimiter;
pub use base::metadata_lease::METADATA_LEASE_MS;
pub use base::{METADATA_TOPIC, METADATA_TOPIC_ID, topic_id};
pub use data_dir::new_dir::{NewDir, NewDirError};
pub use data_dir::partition_dir::{count_strays, is_partition_name, topic_id_of};
pub use data_dir::permissions::restrict_permissions;
pub use data_dir::stored_settings::StoredSettings;
pub use data_dir::{
    ClusterIdentity, DataDirError, FORMAT, META, Meta, migrate, needs_migration, note_encryption, read_meta, write_meta,
};
pub use lifecycle::start::seed::{Seed, SeedError, SeedLog, SeedTopic};
pub use lifecycle::start::{OpenNode, RecoverMetadata, StartError, StoredMembers, stop_kind};
pub use lifecycle::threads::NodeThreads;
pub use maintenance::{
    CleanRound, Cleaner, CleanerCounters, CleanerSettings, DeleteRecordsError, ScrubCounters, Scrubber,
};
pub use node::Node;
pub use node::rounds::{Lane, Placed, RoundOutcome, Staged, StagedBatch, Ticket};
pub use reconciler::TopicObserver;
pub use reconciler::locator::{Leader, Located, Locator, TopicKey};
pub use reconciler::metadata_log::{MetadataError, Proposal, replay_files};
pub use reconciler::metadata_repair::drop_corrupt_metadata;
pub use store::dirs::discovery::check_first;
pub use store::flush::{FlushCounters, FlushPass, Flusher, WakeRelay};
pub use store::partition::finish_move::future_of;
pub use store::partition::{Commit, Committed, Gate, LocalTopic, Partition, SeenFollower, TopicMap, Topics, Visible};
pub use store::ring::offline::{StoppedRing, read_rings};
pub use store::ring::{RingCounters, RingSettings};
pub use store::subscribers::Follower;
pub use store::tasks::{BackgroundTask, TaskPool};
pub use weir_metadata as metadata;
pub use weir_metadata::fault;
pub use weir_metadata::fault::{FaultKind, PartitionFault};
pub use weir_settings::{
    CatchUpRules, InSyncRules, Isolation, PartitionSettings, RowCheck, TopicSettings, host_limits,
};

/// The log directories of a node (`log.dirs`).
pub mod dirs {
    pub use crate::data_dir::{roster, whole};
    pub use crate::metadata::image::config::are_all_named;
    pub use crate::node::dirs::moves::{Move, MoveError};
    pub use crate::store::dirs::{LogDir, SecondaryDirs, Space, names_dir};
}

/// Tiered storage: the part of a node's partitions that is in a remote store.
pub mod tiering {
    pub use crate::node::tiering::{
        ReadError, RemoteSettings, RemoteStatus, RemoteStorage, StoreStatus, TieredRead, owner_of, owner_records,
    };
}

/// Bytes, records and requests per topic.
pub mod traffic {
    pub use crate::store::partition::traffic::{Counter, NodeTraffic, Sums, Traffic};
}

/// Detection of work that does not advance.
pub mod watchdog {
    pub use crate::base::watchdog::{Pending, Stall, Task, Watchdog, Work};
    pub use crate::node::pending_work::Delays;
}

/// The other nodes of the cluster: the frames exchanged with them, and their status.
pub mod peers {
    pub use crate::node::cluster::{
        ClusterStatus, Demotions, InstallError, LeaderTransfer, NodeStatus, PartitionName, PartitionStatus,
        QuorumMember, Session, Sessions, Source, StopImpact,
    };
    pub use crate::transport::{
        Frame, InlineSender, KnownLeader, LENGTH, LeaderReport, Leaders, MAX_FRAME, Manifest, OfflineReplica, Outbox,
        Peers,
    };
}
