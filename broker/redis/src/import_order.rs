//! The order in which an import writes the records of collections, one by one, while clients use the table.
//!
//! Invariant: a collection never looks orphaned, and a collection with a head record has all its elements. Until the
//! head is written, the owner record points to itself. That is not a valid head, so the sweeper skips
//! the collection.

use bytes::Bytes;

use crate::collection::collection_id;
use crate::layout::{is_head, owner_record_key, part_of};

/// One pass over all imported records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// Writes a placeholder owner record per collection, which protects it from the sweeper.
    Holds,
    /// Writes elements, pages, and records that belong to no collection.
    Others,
    /// Writes each head record, followed by its final owner record.
    Heads,
}

/// The writes that a pass makes for one imported record.
#[derive(Debug, Default)]
pub struct Written {
    /// Whether to write the record itself.
    pub itself: bool,
    /// The key and value of an owner record to write afterwards, without expiry.
    pub owner: Option<(Bytes, Bytes)>,
}

impl Pass {
    /// All passes, in execution order.
    pub const ALL: [Pass; 3] = [Pass::Holds, Pass::Others, Pass::Heads];

    /// Returns this pass's writes for a record. Owner records are derived from heads, because an owner without a head
    /// would only be swept.
    pub fn writes(self, key: &[u8], value: &[u8]) -> Written {
        let of_head = collection_id(value).filter(|_| is_head(key) && part_of(key).is_none());
        let (itself, owner) = match (self, of_head.as_ref().map(owner_record_key)) {
            (Pass::Holds, Some(owner)) => (false, Some((owner.clone(), owner))),
            (Pass::Heads, Some(owner)) => (true, Some((owner, Bytes::copy_from_slice(key)))),
            (Pass::Others, None) => (part_of(key).is_none_or(|id| owner_record_key(&id) != key), None),
            _ => (false, None),
        };
        Written { itself, owner }
    }
}
