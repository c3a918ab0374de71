//! The remote log of a partition (KIP-405): old batches in an object store, listed by an immutable manifest.
//!
//! ```text
//! owner                                                       which cluster uses the store
//! state/STORE_ID/EPOCH-COUNTER-NONCE                          the cluster's state, for a restore
//! TOPIC_ID/PARTITION/manifest/EPOCH-COUNTER-NONCE             the greatest name is the newest
//! TOPIC_ID/PARTITION/data/EPOCH-COUNTER-OFFSET-NONCE.segment  batches and a footer
//! TOPIC_ID/PARTITION/data/EPOCH-COUNTER-OFFSET-NONCE.page     a part of a manifest's list
//! ```
//!
//! Invariants:
//! - An object name contains its [`Round`] and is never reused for other content, so a late PUT or DELETE is harmless.
//! - Only garbage is deleted: objects that a committed manifest of a later round does not reference.
//!
//! The store, tasks, time and randomness are injected through [`Store`] and [`Runtime`], so simulations run this same
//! code. The node replicates the [`Pointer`] through the partition's Raft log, and orders the steps of a round.

#![forbid(unsafe_code)]

mod bucket;
mod buffers;
mod cipher;
mod codec;
mod compaction;
mod cpu_yield;
#[cfg(feature = "encryption")]
pub mod encryption;
mod error;
mod extent;
mod garbage;
mod manifest;
mod name;
mod owner;
mod pointer;
mod reader;
mod rebuild;
mod retention;
mod saved_state;
mod segment;
pub mod simulated;
mod store;
mod throttle;
mod upload;
mod verify;

pub use bucket::{Bucket, Operation, Traffic};
pub use cipher::{Cipher, Keys, TAG_LEN};
pub use compaction::{Compaction, CompactionOptions};
pub use cpu_yield::CpuYield;
pub use error::RemoteError;
pub use extent::Extent;
pub use garbage::Garbage;
pub use manifest::{LastBatch, Manifest, OpenTransaction, Page};
pub use name::{Kind, ObjectId, Round, partition_prefix, topic_prefix};
pub use owner::{OWNER, Owner};
pub use pointer::Pointer;
pub use reader::{Batches, ReadRequest, Reader, ReaderSettings};
pub use rebuild::gaps;
pub use retention::Retention;
pub use saved_state::{StateId, deletion_marker};
pub use segment::{Block, Footer, Segment};
pub use store::{BoxFuture, Lane, Listed, Reply, Runtime, Store, StoreError};
pub use throttle::Throttle;
pub use upload::{RemoteEndState, SegmentBuilder, Upload, UploadSlots, UploadableRange, Writer};
pub use verify::{Inspection, Inspector};
