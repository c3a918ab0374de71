//! What producers meet where unique values or held rows are to be checked, and the table is not open yet.

use std::sync::{Arc, Weak};

use consensus::{Append, AppendError};
use node::{Gate, Node, Partition};
use storage::record_batch::ProducedBatch;

use crate::define::checks_producers;
use crate::spread::{Post, append_past};

/// A gate that lets only repeats and markers in. The table puts its own in its place.
pub(crate) struct Shut(Weak<Node>, Weak<Post>);

impl Shut {
    pub(crate) fn new(node: &Arc<Node>, post: Option<&Arc<Post>>) -> Self {
        Shut(Arc::downgrade(node), post.map(Arc::downgrade).unwrap_or_default())
    }
}

impl Gate for Shut {
    fn append(&self, partition: &Partition, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        let is_asked = |node: Arc<Node>| checks_producers(&node.image(), &partition.topic);
        if batch.header.attributes.is_control() || !self.0.upgrade().is_some_and(is_asked) {
            return append_past(&self.1, self, partition, batch, now_ms);
        }
        match partition.repeat_of(batch, now_ms)? {
            Some(repeat) => Ok(repeat),
            None => Err(AppendError::NotChecked(format!(
                "{} has unique indexes or kv.isolation=strict, and its rows are being read: try again soon",
                partition.topic
            ))),
        }
    }
}
