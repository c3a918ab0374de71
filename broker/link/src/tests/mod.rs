//! The copy of a partition, simulated with faults of both clusters; and the reconciler's decisions.

mod decisions;
mod simulation;
mod source;
