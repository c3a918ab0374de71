//! The cluster metadata as plain data: its records, the image that they produce, and the decisions that create them.
//!
//! Invariant: an [`image::Image`] is a function of the records applied to it, in order, and of nothing else.

#![forbid(unsafe_code)]

pub mod decide;
pub mod fault;
pub mod features;
pub mod image;
pub mod quorum;
pub mod rebalance;
pub mod record;
pub mod remote_repair;
pub mod snapshot;
pub mod topic_name;

use record::Record;

/// The outcome of a request to change the metadata.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// To be appended as one batch; empty if nothing changes.
    pub records: Vec<Record>,
    /// The response, to be sent after the records commit.
    pub response: R,
}

impl<R> Decision<R> {
    pub(crate) fn new(records: Vec<Record>, response: R) -> Self {
        Self { records, response }
    }

    /// A decision that changes nothing.
    pub fn without_records(response: R) -> Self {
        Self::new(Vec::new(), response)
    }
}

impl FromIterator<Record> for Decision<()> {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let records = records.into_iter().collect();
        Decision { records, response: () }
    }
}
