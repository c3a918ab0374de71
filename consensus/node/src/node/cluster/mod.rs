//! The work of a node in a cluster: it exchanges frames with its peers, transfers leaderships, reassigns and recovers replicas,
//! and acts as the controller.

mod controller;
mod exchange;
mod full_disk;
mod gossip;
mod install;
mod isolated;
mod leader_transfer;
mod offline_replicas;
mod quorum;
mod reassignment;
mod replica_recovery;
mod sessions;
mod stale_metadata;
mod status;

pub(crate) use exchange::FullReportDue;
pub(crate) use install::Installs;
pub use install::{InstallError, Source};
pub use leader_transfer::LeaderTransfer;
pub(crate) use offline_replicas::OfflineReplicas;
pub use quorum::QuorumMember;
pub(crate) use reassignment::Reassignments;
pub(crate) use replica_recovery::RebuildBackoff;
pub use sessions::{Session, Sessions};
pub use status::{ClusterStatus, NodeStatus, PartitionName, PartitionStatus};
