//! Scenario tests against one group shard.

mod consumer;
mod group_errors;
mod harness;
mod join;
mod lifecycle;
mod offsets;
mod random;
mod share;
mod static_members;
mod streams;
mod sync;

use super::*;
mod transactions;
