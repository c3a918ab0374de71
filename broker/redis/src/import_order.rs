//! The order in which an import writes the records of collections, one by one, while clients use the table.
//!
//! Invariant: at no point does a collection look abandoned, and one that has a head has all its elements. Until the head is written, the
//! owner record points to itself. That is not a valid head in this release, so the sweeper leaves the collection alone.

use bytes::Bytes;

use crate::collection::id_in;
use crate::layout::{is_head, owner, part_of};

/// One time through all records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// For each collection an owner that keeps the sweeper away.
    Holds,
    /// Elements, pages, and all that is no collection.
    Others,
    /// Each head, with its true owner behind it.
    Heads,
}

/// What a pass writes for a record.
#[derive(Debug, Default)]
pub struct Written {
    /// The record itself.
    pub itself: bool,
    /// Then this key and value, which never ends.
    pub owner: Option<(Bytes, Bytes)>,
}

impl Pass {
    /// In their order.
    pub const ALL: [Pass; 3] = [Pass::Holds, Pass::Others, Pass::Heads];

    /// What it writes for a record. Owners are made of heads: one without a head would only be swept.
    pub fn writes(self, key: &[u8], value: &[u8]) -> Written {
        let of_head = id_in(value).filter(|_| is_head(key) && part_of(key).is_none());
        let (itself, owner) = match (self, of_head.as_ref().map(owner)) {
            (Pass::Holds, Some(owner)) => (false, Some((owner.clone(), owner))),
            (Pass::Heads, Some(owner)) => (true, Some((owner, Bytes::copy_from_slice(key)))),
            (Pass::Others, None) => (part_of(key).is_none_or(|id| owner(&id) != key), None),
            _ => (false, None),
        };
        Written { itself, owner }
    }
}
