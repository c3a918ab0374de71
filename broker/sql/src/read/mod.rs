//! A topic as a relation: [`inference`] finds out which fields its values have, [`relation`] makes columns of them, [`scan`] reads what
//! was chosen, and [`decode`] fills the columns.

mod decode;
mod inference;
mod relation;
mod scan;

pub(crate) use inference::{InferredSchema, Kind, SchemaCache};
pub(crate) use relation::{Column, RecordPart, Relation, columns};
