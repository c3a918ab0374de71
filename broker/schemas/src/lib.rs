//! Record schemas (Avro, JSON Schema and Protobuf) and the schema registry's state machine. No I/O and no clock.
//!
//! Invariant: processing any schema or value is bounded by a [`WorkBudget`] and a depth limit, and URLs in a schema are
//! never fetched. This is why the crate has its own decoders, which count their steps.
//!
//! A [`Schema`] validates values, converts them to and from JSON, and checks compatibility with another schema.
//! [`registry`] manages subjects, versions and ids.

#![forbid(unsafe_code)]

mod avro;
mod calendar;
mod connect;
mod json;
mod json_input;
mod json_tree;
mod json_writer;
mod proto;
pub mod registry;
#[cfg(test)]
mod round_trips;
mod schema;
mod validation_error;
mod wire;
mod work_budget;

pub use schema::{Format, Invalid, MAX_SCHEMA_BYTES, Schema, Source};
pub use validation_error::ValidationError;
pub use wire::framed;
pub use work_budget::WorkBudget;
