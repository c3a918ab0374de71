//! Schemas of records: Avro, JSON Schema and Protobuf, and the decisions of their registry. No input or output, no clock.
//!
//! Invariant: whatever a schema or a value has, looking at it ends within an [`Effort`] and a named depth, and nothing is fetched
//! that a schema names. So values are read by code of this crate, which counts its steps.
//!
//! A [`Schema`] checks values, shows them as JSON, makes them of JSON, and says what it cannot read of another. [`registry`] has subjects, versions and ids.

#![forbid(unsafe_code)]

mod avro;
mod effort;
mod given;
mod json;
mod misfit;
mod proto;
pub mod registry;
mod schema;
mod shown;
mod wire;

pub use effort::Effort;
pub use misfit::Misfit;
pub use schema::{Format, Invalid, MAX_SCHEMA_BYTES, Schema, Source};
pub use wire::framed;
