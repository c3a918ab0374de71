//! Converts the log directories of a stopped Apache Kafka cluster into a Weir data directory.
//!
//! `kafka` reads the directories. A [`Plan`] holds each partition's replica, chosen by `leader_replica`, and the
//! `settings` that are valid in Weir. `execute` writes the result, using `link_or_clone` instead of copying where that
//! is safe. It verifies every batch, except in shared closed segments, which the broker verifies later.
//!
//! Invariants: Kafka's directories are never modified. A file is hard-linked only if neither broker will write it
//! again. Every record keeps its offset, or the plan reports its loss.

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
pub use settings::SettingsValidator;
