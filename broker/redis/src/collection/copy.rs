//! Reads and copies whole collections. A copy has a new id, so clients do not see its records before its head is written.

use std::ops::Range;

use bytes::Bytes;
use tables::Row;

use super::{Collection, DAMAGED, Kind, id_in};
use crate::layout::{self, Id, stored};
use crate::rows::{Done, Halt, Read, Rows};

/// Entries that are read at once. Each may have 128 KiB.
const CHUNK: u64 = 256;

impl Collection {
    /// Visits the entries of some ranks in order, until `visit` returns false.
    pub(crate) fn each(
        &self,
        rows: &mut dyn Rows,
        ranks: Range<u64>,
        mut visit: impl FnMut(&mut dyn Rows, Bytes) -> Result<bool, Halt>,
    ) -> Done {
        for start in ranks.clone().step_by(CHUNK as usize) {
            for entry in self.entries(rows, start..ranks.end.min(start + CHUNK))? {
                if !visit(rows, entry)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Copies the collection with this head, and its expiry, to a key that does not exist.
    pub(crate) fn copy(rows: &mut dyn Rows, head: &Row, key: &Bytes) -> Done {
        let source = Self::of(head).ok_or(DAMAGED)?;
        source.duplicate(rows, layout::head(&stored(key, true)))
    }

    /// Moves a collection to a new id, which leaves all its present records to the sweeper. Does nothing if no head has the id.
    pub(crate) fn relocate(rows: &mut dyn Rows, id: &Id) -> Done {
        let Some(owner) = rows.read(&layout::owner(id), Read::Along)? else {
            return Ok(());
        };
        match rows.read(&owner.value, Read::Rests)? {
            Some(head) if id_in(&head.value) == Some(*id) => Self::of(&head).ok_or(DAMAGED)?.duplicate(rows, head.key),
            _ => Ok(()),
        }
    }

    fn duplicate(&self, rows: &mut dyn Rows, head_key: Bytes) -> Done {
        let mut copy = Self::new(&Bytes::new(), self.kind);
        (copy.key, copy.ends_ms, copy.last) = (head_key, self.ends_ms, self.last);
        (copy.pages.next, copy.has_changed) = (self.pages.next, true);
        self.each(rows, 0..self.len(), |rows, entry| {
            let value = match self.kind {
                Kind::Set | Kind::Sorted => entry.slice(..8),
                Kind::Hash | Kind::List | Kind::Stream => self.glance(rows, &entry)?,
            };
            copy.insert(rows, copy.len(), entry, value).map(|()| true)
        })?;
        if self.kind == Kind::Stream {
            self.copy_side_records(rows, &mut copy)?;
        }
        copy.save(rows)
    }
}
