//! The broker-side I/O and tasks of share groups.
//!
//! The leader of a partition keeps a [`SharePartition`] for each group that reads it. The [`SharePartitionManager`] holds those and the
//! share sessions, and [`ShareFetch`] acquires records from them. A share-partition loads and saves its state through the [`persister`],
//! and writes its `dead_letters`. `state_changes` initializes and deletes states for the group coordinators.

mod dead_letters;
mod download;
mod fetch;
pub mod manager;
mod partition;
pub mod persister;
mod state_changes;

pub use dead_letters::produce;
pub use fetch::ShareFetch;
pub use manager::SharePartitionManager;
pub use partition::SharePartition;
pub use state_changes::run_orders;

/// Maximum number of concurrent share state requests for one client request or one group's state change.
pub const MAX_CONCURRENT_STATES: usize = 256;
