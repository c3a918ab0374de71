//! The cluster metadata as plain data: its records, the image that they produce, and the decisions that create them. No I/O.
//!
//! Invariant: an [`image::Image`] is a function of the records applied to it, in order, and of nothing else.

pub mod decide;
pub mod features;
pub mod image;
pub(crate) mod lease;
pub mod record;
pub mod topic_name;

use record::Record;

/// What a request to change the metadata leads to.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// To be appended as one batch; empty if nothing changes.
    pub records: Vec<Record>,
    /// The answer, to be given once the records have committed.
    pub response: R,
}

impl<R> Decision<R> {
    /// Nothing changes.
    pub fn without_records(response: R) -> Self {
        Self {
            records: Vec::new(),
            response,
        }
    }
}
