//! Deterministic simulations of a single node and of a cluster.
//!
//! Invariant: a run depends only on its seed and options. The same seed gives the same trace, byte for byte.

pub mod cluster;
pub mod seeds;
pub mod simulation;
