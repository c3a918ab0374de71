//! Schemas of records: Avro, JSON Schema and Protobuf, and the decisions of their registry. No input or output, no clock.
//!
//! Invariant: whatever a schema or a value has, looking at it ends within an [`WorkBudget`] and a named depth, and nothing is fetched
//! that a schema names. So values are read by code of this crate, which counts its steps.
//!
//! A [`Schema`] checks values, shows them as JSON, makes them of JSON, and says what it cannot read of another. [`registry`] has subjects, versions and ids.

#![forbid(unsafe_code)]

mod avro;
mod json;
mod json_input;
mod json_tree;
mod json_writer;
mod proto;
pub mod registry;
mod schema;
mod validation_error;
mod wire;
mod work_budget;

pub use schema::{Format, Invalid, MAX_SCHEMA_BYTES, Schema, Source};
pub use validation_error::ValidationError;
pub use wire::framed;
pub use work_budget::WorkBudget;

// Released names.
pub use self::{ValidationError as Misfit, WorkBudget as Effort};
