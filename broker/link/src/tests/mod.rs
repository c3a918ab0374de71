//! A simulation of partition mirroring with faults in both clusters, and unit tests of the reconciler's decisions.

mod decisions;
mod simulation;
pub(crate) mod source;
