//! Reads and copies whole collections. A copy has a new id, so clients do not see its records before its head is written.

use std::ops::Range;

use bytes::Bytes;
use tables::Row;

use super::{CORRUPT, Collection, Kind, collection_id};
use crate::layout::{self, Id, stored};
use crate::rows::{Done, Halt, Read, Rows};

/// Entries read at a time. Each can be up to 128 KiB.
const CHUNK_ENTRIES: u64 = 256;

impl Collection {
    /// Visits the entries in `ranks` in order, until `visit` returns false.
    pub(crate) fn for_each_entry(
        &self,
        rows: &mut dyn Rows,
        ranks: Range<u64>,
        mut visit: impl FnMut(&mut dyn Rows, Bytes) -> Result<bool, Halt>,
    ) -> Done {
        for start in ranks.clone().step_by(CHUNK_ENTRIES as usize) {
            for entry in self.entries(rows, start..ranks.end.min(start + CHUNK_ENTRIES))? {
                if !visit(rows, entry)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Copies the collection with this head, and its expiry, to a key that does not exist.
    pub(crate) fn copy(rows: &mut dyn Rows, head: &Row, key: &Bytes) -> Done {
        let source = Self::from_head(head).ok_or(CORRUPT)?;
        source.duplicate(rows, layout::head(&stored(key, true)))
    }

    /// Moves a collection to a new id, which leaves all its present records to the sweeper. Does nothing if no head has the id.
    pub(crate) fn move_to_new_id(rows: &mut dyn Rows, id: &Id) -> Done {
        let Some(owner) = rows.read(&layout::owner_record_key(id), Read::Dependent)? else {
            return Ok(());
        };
        match rows.read(&owner.value, Read::Rests)? {
            Some(head) if collection_id(&head.value) == Some(*id) => {
                Self::from_head(&head).ok_or(CORRUPT)?.duplicate(rows, head.key)
            }
            _ => Ok(()),
        }
    }

    fn duplicate(&self, rows: &mut dyn Rows, head_key: Bytes) -> Done {
        let mut copy = Self::new(&Bytes::new(), self.kind);
        (copy.head_key, copy.expires_ms, copy.last_id) = (head_key, self.expires_ms, self.last_id);
        (copy.pages.next_number, copy.has_changed) = (self.pages.next_number, true);
        self.for_each_entry(rows, 0..self.len(), |rows, entry| {
            let value = match self.kind {
                Kind::Set | Kind::Sorted => entry.slice(..8),
                Kind::Hash | Kind::List | Kind::Stream => self.peek_value(rows, &entry)?,
            };
            copy.insert(rows, copy.len(), entry, value).map(|()| true)
        })?;
        if self.kind == Kind::Stream {
            self.copy_stream_metadata(rows, &mut copy)?;
        }
        copy.save(rows)
    }
}
