//! Rebalancing: the controller plans moves with [`weir_balance`] and executes them as ordinary reassignments.
//!
//! A rebalance is a [`Job`], which an operator starts or, with `weir.rebalance.enable`, the controller itself. The job and its
//! moves in progress are in the controller state. The rest of the plan is only in the
//! [`Executor`]'s memory: a new controller plans again.
//!
//! Invariant: a rebalance changes a partition that is being reassigned only if that reassignment is one of its own
//! moves.

mod brokers;
mod disks;
mod executor;
mod moves;
mod planning;
mod queue;
mod report;
mod state;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use storage::journal::GroupId;

pub use brokers::Liveness;
pub use disks::DiskUsage;
pub use executor::Executor;
pub use moves::{is_moving, throttle};
pub use report::{BrokerChange, Command, Preview, PreviewMove, Query, Report, Share, decode, encode, preview};
pub use state::{Amount, Job, JobState, carry_out};

/// Below this log size, replicating Raft entries is about as fast as installing a snapshot.
pub const MIN_SNAPSHOT_TRANSFER_BYTES: u64 = 16 << 20;

/// The settings `weir.rebalance.*`, and constants that simulations scale down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// `weir.rebalance.enable`.
    pub is_continuous: bool,
    /// `weir.rebalance.bytes.per.second`.
    pub bytes_per_second: u64,
    /// `weir.rebalance.moves.per.broker`.
    pub moves_per_broker: usize,
    /// `weir.rebalance.interval.ms`.
    pub interval_ms: u64,
    /// `weir.rebalance.dead.broker.ms`.
    pub dead_broker_ms: u64,
    /// `weir.rebalance.disk.reserve.percent`.
    pub reserve_percent: u64,
    /// See [`weir_balance::Cluster::byte_tolerance`].
    pub byte_tolerance: u64,
    /// A job ends if nothing is moving, and nothing could be started for this long.
    pub stall_ms: u64,
}

/// A partition's leader and its in-sync replicas.
pub type Leadership = (i32, Box<[i32]>);

/// Asks these brokers for their disk usage. Those that do not respond are left out.
pub type UsageSource<'a> = &'a dyn Fn(&[i32]) -> BTreeMap<i32, DiskUsage>;

/// The inputs of rebalancing decisions, other than the image.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// The controller's settings.
    pub settings: &'a Settings,
    /// The controller's monotonic clock.
    pub now_ms: u64,
    /// Which brokers are down.
    pub liveness: &'a Liveness,
    /// Finds a partition's leader, if it has one that is running.
    pub leader_of: &'a dyn Fn(GroupId) -> Option<Leadership>,
}
