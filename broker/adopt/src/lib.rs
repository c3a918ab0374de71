//! Makes a node's data directory of those of a stopped Apache Kafka.
//!
//! `kafka` reads them. A [`Plan`] has, of each partition, the replica that `choose` names, and the `settings` that hold here. It is
//! carried out by `execute`, which lets `link_or_clone` spare the copy of a segment where that is safe. It checks every batch,
//! except in closed segments that it shares: the broker checks those later.
//!
//! Invariants: no byte of Kafka's directories is changed. A file has a name on both sides only if neither writes it again. Each
//! record keeps its offset, or the plan names its loss.

#![forbid(unsafe_code)]

mod error;
mod execute;
mod kafka;
mod leader_replica;
mod link_or_clone;
mod plan;
mod settings;
mod workers;

#[cfg(test)]
mod tests;

pub use error::{Error, Result};
pub use execute::{Target, Written};
pub use plan::{Found, Plan};
pub use settings::Judge;
