//! The work of a node in a cluster: it exchanges frames with its peers, transfers leaderships, reassigns and recovers replicas,
//! and acts as the controller.

mod controller;
mod disk_reports;
mod full_disk;
mod gossip;
mod isolated;
mod leader_transfer;
mod offline_replicas;
mod peer_messages;
mod quorum;
mod reassignment;
mod replica_recovery;
mod sessions;
mod snapshot_install;
mod stale_metadata;
mod status;
mod stop_impact;
mod time;
pub(crate) mod two_voters;
mod voters;

pub use leader_transfer::LeaderTransfer;
pub(crate) use offline_replicas::OfflineReplicas;
pub use quorum::QuorumMember;
pub(crate) use reassignment::Reassignments;
pub(crate) use replica_recovery::RebuildBackoff;
pub use sessions::{Session, Sessions};
pub(crate) use snapshot_install::SnapshotInstalls;
pub use snapshot_install::{InstallError, Source};
pub use status::{ClusterStatus, NodeStatus, PartitionName, PartitionStatus};
pub use stop_impact::StopImpact;
pub use two_voters::Demotions;
