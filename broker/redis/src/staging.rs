//! Commands that write more than fits into one batch. The records of their new collections are *staged*: written in earlier batches,
//! while no head refers to them. The last batch writes the heads, so clients see all of the command or nothing.
//!
//! Invariant: a staged collection is protected from the sweeper by a *hold*: an owner record that points to itself. The
//! hold is written first and expires, so a crash leaks nothing. The last batch commits only if the hold is unchanged,
//! and replaces it.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;

use crate::layout::{self, Id, part_of};
use crate::write_buffer::{BufferedWrite, WriteBuffer};

/// The records to be written before a batch is committed.
#[derive(Debug, Default)]
pub struct Staged {
    /// The key of each collection's owner record, and the value that the last batch gives it.
    pub owners: Vec<(Bytes, Bytes)>,
    /// The element and page records of those collections.
    pub records: Vec<(Bytes, Bytes)>,
}

impl Staged {
    /// Whether nothing is staged.
    pub fn is_empty(&self) -> bool {
        self.owners.is_empty()
    }

    /// Takes the records of new collections out of `writes`, and drops those of collections that have been relocated.
    pub(crate) fn take_new_collections(
        writes: &mut Vec<(Bytes, BufferedWrite)>,
        new: &HashSet<Id>,
        relocated: &HashSet<Id>,
    ) -> Self {
        let is_owner = |key: &Bytes, id: &Id| key.ends_with(b"o") && layout::owner_record_key(id) == key;
        let owned = writes.iter().filter(|(_, write)| write.value.is_some());
        let owned: HashSet<Id> = owned
            .filter_map(|(key, _)| part_of(key).filter(|id| is_owner(key, id)))
            .collect();
        let mut staged = Staged::default();
        writes.retain_mut(|(key, write)| {
            let Some(id) = part_of(key) else { return true };
            if !new.contains(&id) || relocated.contains(&id) {
                return !relocated.contains(&id);
            }
            match write.value.take().filter(|_| owned.contains(&id)) {
                Some(head) if is_owner(key, &id) => staged.owners.push((key.clone(), head)),
                Some(value) => staged.records.push((key.clone(), value)),
                None => {}
            }
            false
        });
        staged
    }
}

/// The buffered bytes per collection, largest first.
pub(crate) fn bytes_per_collection(buffer: &WriteBuffer) -> Vec<(Id, usize)> {
    let mut sizes = HashMap::<Id, usize>::new();
    for (key, write) in buffer.iter() {
        if let Some(id) = part_of(key) {
            *sizes.entry(id).or_default() += write.size(key);
        }
    }
    let mut sizes: Vec<_> = sizes.into_iter().collect();
    sizes.sort_unstable_by_key(|(_, size)| std::cmp::Reverse(*size));
    sizes
}
