//! The invariant checks. A number at the start of an invariant's text refers to the design's list of invariants.

mod compacted;
mod directory;
mod log;
mod lookup;
mod service;

pub(crate) use log::{ACKED_SURVIVES, EXACTLY_ONCE};

pub(crate) const METADATA: &str = "metadata changes are atomic, and durable once acknowledged";
