//! Reads a topic as a relation. [`columns`] maps its declared fields and those that [`inference`] finds to columns, and [`cache`]
//! keeps what queries have learned about them. [`scan`] reads the chosen access path, [`fields`] locates values in the rows,
//! [`convert`] gives them their types, [`prefilter`] drops rows early, and [`decode`] builds the Arrow batches.

mod access;
mod cache;
mod columns;
mod convert;
mod decode;
mod fields;
mod inference;
mod prefilter;
mod relation;
mod scan;
mod schema;

pub(crate) use cache::SchemaCache;
pub(crate) use columns::{Column, FieldType, HiddenField, RecordPart, TextOrder};
pub(crate) use convert::{DEFAULT_SESSION, read_value};
pub(crate) use decode::Decoder;
pub(crate) use inference::Kind;
pub(crate) use relation::TopicTable;
pub(crate) use scan::Scan;
pub(crate) use schema::{Sampling, TopicSchema};
