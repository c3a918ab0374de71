//! The seeded simulations of one node and of a cluster, and the planted bugs that they must catch.

mod cluster;
#[cfg(feature = "planted-bugs")]
mod planted;
mod simulation;
