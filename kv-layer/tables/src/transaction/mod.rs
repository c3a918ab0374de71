//! Transactions over several partitions: [`local`] on a single node, [`two_phase`] in a cluster.

mod decision;
mod local;
mod part;
mod two_phase;
mod unique_values;

pub use decision::{Decision, DecisionPart};
pub(crate) use local::in_flight::{InFlight, LocalCoordinator};
pub(crate) use local::recovery::FindTable;
pub use part::COMMIT_HEADER;
pub(crate) use part::TxnPart;
