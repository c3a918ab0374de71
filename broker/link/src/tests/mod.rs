//! The copy of a partition, simulated with faults of both clusters; and the steward's decisions.

mod decisions;
mod simulation;
mod source;
