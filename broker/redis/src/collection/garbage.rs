//! Removes a range of any size with a few writes. Its pages are detached from the tree and listed in the collection's garbage record.
//! The sweeper and later writes delete those pages and their elements.
//!
//! Invariant: an element exists if and only if the tree has its entry. Stale element records exist only in a collection
//! with a garbage record.
//!
//! Invariant: detached pages never change, and a page is removed from the garbage record only after it has been
//! deleted.

use std::ops::Range;

use bytes::{BufMut, Bytes};

use super::page::Page;
use super::{Collection, Kind, collection_id, sequence_or_score};
use crate::layout::{self, Id};
use crate::rows::{Done, Halt, Read, Rows};

/// Ranges of up to this many elements are always deleted immediately.
const ALWAYS_DELETE_INLINE: u64 = 16;
/// Ranges of up to this many elements are deleted immediately if the batch is still small.
const MAX_DELETE_INLINE: u64 = 512;

/// Deletes about `limit` records that were trimmed off a collection. Returns how many it has deleted; 0 if none were left.
pub fn collect_garbage(rows: &mut dyn Rows, id: &Id, limit: usize) -> Result<usize, Halt> {
    let Some(owner) = rows.read(&layout::owner_record_key(id), Read::Dependent)? else {
        return Ok(0);
    };
    let mut head = rows.read(&owner.value, Read::Dependent)?;
    // Add the head to the read set, except for a list: a list never reuses an element's key, so concurrent writes do
    // not matter.
    if head
        .as_ref()
        .and_then(Collection::from_head)
        .is_some_and(|it| it.kind != Kind::List)
    {
        head = rows.read(&owner.value, Read::Rests)?;
    }
    match head
        .filter(|head| collection_id(&head.value) == Some(*id))
        .as_ref()
        .and_then(Collection::from_head)
    {
        Some(collection) => collection.delete_garbage(rows, limit),
        None => Ok(0),
    }
}

/// Whether a record is the garbage record of the collection with this id.
pub fn is_garbage_record(key: &[u8], id: &Id) -> bool {
    key.ends_with(&[0; 8]) && layout::garbage_list_key(id) == key
}

impl Collection {
    /// Removes the elements in a range of ranks.
    pub(crate) fn remove_range(&mut self, rows: &mut dyn Rows, ranks: Range<u64>) -> Done {
        let count = ranks.end.saturating_sub(ranks.start);
        let can_detach = matches!(self.kind, Kind::List | Kind::Stream | Kind::Sorted);
        if !can_detach || count <= ALWAYS_DELETE_INLINE || count <= MAX_DELETE_INLINE && rows.has_room() {
            return ranks.rev().try_for_each(|rank| self.remove(rows, rank).map(drop));
        }
        let key = layout::garbage_list_key(&self.pages.id);
        let mut pages = rows
            .read(&key, Read::Rests)?
            .map_or(Vec::new(), |row| decode_page_numbers(&row.value));
        pages.extend(self.pages.detach_range(rows, &mut self.root, ranks)?);
        (self.has_changed, self.has_garbage) = (true, Some(true));
        rows.put(&key, encode_page_numbers(&pages), None)
    }

    /// Whether records of removed elements may still exist. Call this before reading an element record.
    pub(super) fn has_garbage(&mut self, rows: &mut dyn Rows) -> Result<bool, Halt> {
        if self.has_garbage.is_none() {
            self.has_garbage = Some(
                rows.read(&layout::garbage_list_key(&self.pages.id), Read::Dependent)?
                    .is_some(),
            );
        }
        Ok(self.has_garbage == Some(true))
    }

    /// Deletes one leaf's garbage as part of a write, because the sweeper keeps conflicting with a frequently written
    /// collection.
    pub(super) fn collect_incrementally(&mut self, rows: &mut dyn Rows) -> Done {
        if matches!(self.kind, Kind::Sorted | Kind::Stream) && rows.has_room() && self.has_garbage(rows)? {
            self.delete_garbage(rows, ALWAYS_DELETE_INLINE as usize)?;
        }
        Ok(())
    }

    fn delete_garbage(&self, rows: &mut dyn Rows, limit: usize) -> Result<usize, Halt> {
        let list = layout::garbage_list_key(&self.pages.id);
        let Some(row) = rows.read(&list, Read::Rests)? else {
            return Ok(0);
        };
        let (mut pages, mut deleted) = (decode_page_numbers(&row.value), 0);
        while deleted < limit
            && let Some(number) = pages.pop()
        {
            let key = layout::page_key(&self.pages.id, number);
            match rows
                .read(&key, Read::Dependent)?
                .and_then(|row| Page::decode(row.value))
            {
                Some(page) if page.height > 0 => pages.extend(page.items.iter().map(|item| item.page)),
                Some(leaf) => deleted += self.delete_elements(rows, &leaf)?,
                None => {}
            }
            rows.put(&key, None, None)?;
            deleted += 1;
        }
        rows.put(&list, encode_page_numbers(&pages), None)?;
        Ok(deleted)
    }

    /// Deletes the elements of a detached leaf, except those that were added again. Returns how many.
    fn delete_elements(&self, rows: &mut dyn Rows, leaf: &Page) -> Result<usize, Halt> {
        let (Some(first), Some(last)) = (leaf.items.first(), leaf.items.last()) else {
            return Ok(0);
        };
        let may_be_live = self.kind != Kind::List && self.has_entry_in(rows, &first.first, &last.first)?;
        let mut deleted = 0;
        for entry in leaf.items.iter().map(|item| &item.first) {
            let key = self.element_key(entry);
            let has_score = |row: tables::Row| sequence_or_score(&row.value) == sequence_or_score(entry);
            let is_replaced = self.kind == Kind::Sorted && !rows.read(&key, Read::Dependent)?.is_some_and(has_score);
            if is_replaced || may_be_live && self.has_entry_in(rows, entry, entry)? {
                continue;
            }
            rows.put(&key, None, None)?;
            deleted += 1;
        }
        Ok(deleted)
    }

    /// Whether the tree has an entry in `first..=last`. Not for lists, whose entries are not sorted.
    pub(super) fn has_entry_in(&self, rows: &mut dyn Rows, first: &[u8], last: &[u8]) -> Result<bool, Halt> {
        let rank = self.rank(rows, |entry| entry < first)?;
        Ok(rank < self.len() && self.entry(rows, rank)?[..] <= *last)
    }
}

fn decode_page_numbers(record: &[u8]) -> Vec<u64> {
    record
        .as_chunks::<8>()
        .0
        .iter()
        .map(|number| sequence_or_score(number))
        .collect()
}

fn encode_page_numbers(pages: &[u64]) -> Option<Bytes> {
    let mut record = Vec::with_capacity(8 * pages.len());
    pages.iter().for_each(|number| record.put_u64(*number));
    (!pages.is_empty()).then(|| record.into())
}
