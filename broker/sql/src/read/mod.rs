//! Reads a topic as a relation: [`inference`] infers the fields of its values, [`relation`] maps them to columns,
//! [`scan`] reads the chosen access path, and [`decode`] builds the Arrow batches.

mod decode;
mod inference;
mod relation;
mod scan;

pub(crate) use inference::{InferredSchema, Kind, SchemaCache};
pub(crate) use relation::{Column, RecordPart, TopicTable, columns};
