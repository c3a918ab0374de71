//! Weir: a Kafka-wire-compatible streaming broker.
//!
//! This crate starts and stops the process ([`serve`]). The rest lives in the crates under `broker/`.

#![forbid(unsafe_code)]

mod links;
mod remote_state;
pub mod serve;
mod task;
