//! Materialized views: tables that are derived from another topic, the *source*. This crate has the logic; the broker
//! does the I/O.
//!
//! A source partition's leader maps records to [`Change`]s with a [`Mapper`], and collects one view partition's [`Share`] of them. That
//! view partition's leader folds shares with a [`Writer`] into a [`Batch`] of rows that ends with a [`Checkpoint`]. Each replica applies
//! committed batches to its [`State`].
//!
//! Invariant: after every committed batch, a view partition equals its [`Definition`] applied to the committed source records below
//! its checkpoint. The order in which source partitions are read does not matter.

#![forbid(unsafe_code)]

mod change;
mod checkpoint;
pub mod debezium;
mod declaration;
mod decoder;
mod definition;
mod description;
mod entry;
mod mapper;
mod origin;
mod packed_map;
mod progress;
mod pseudonym;
mod ranks;
mod sample;
mod share;
mod stamp;
mod state;
mod tally;
#[cfg(test)]
mod tests;
mod totals;
mod typed;
mod varint;
mod writer;

pub use change::{Change, ChangeKind, FormatError, decode_shares, encode_shares};
pub use checkpoint::{AwaitedSchema, CHECKPOINT_KEY, Checkpoint, Position, Skip, Stop};
pub use declaration::{DERIVED_COLUMNS_SETTING, Declaration, PRECONDITION_FAILED, PRECONDITION_PREFIX};
pub use definition::{Definition, DefinitionError, Envelope, Format, OnError, RESUME_SETTING, SETTING};
pub use description::{Description, PartitionDescription, PartitionStatus, ViewState};
pub use mapper::{DecodeError, Mapper, Paused, SourceRecord, Target};
pub use sample::{Preview, Sample};
pub use share::{Loss, MappedBatch, Share, ShareBuilder, SourceBounds};
pub use stamp::source_timestamp;
pub use state::{STATE_HEADER, State, ViewRecord};
pub use state::{STATE_KEY_PREFIX, is_reserved_key};
pub use writer::{Batch, FoldContext, Writer};
