//! The counted B-tree that orders a collection's elements. Lookup by rank is as fast as lookup by key.
//!
//! Pages are split when full and deleted when empty. Pages read during a concurrent write may be inconsistent, which
//! yields [`CORRUPT`]. The client never sees that error: the head has changed too, so the batch is retried.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::CORRUPT;
use super::page::{Entry, Item, Page};
use crate::layout::{self, Id};
use crate::memory::Charge;
use crate::rows::{Done, Halt, Read, Rows};

/// Maximum entries that one command reads.
pub(crate) const MAX_READ_ENTRIES: u64 = 1_000_000;
pub(super) const MAX_READ_BYTES: usize = 64 << 20;
pub(crate) const READ_TOO_LARGE: &str =
    "ERR a command can read at most 1000000 elements and 64 MiB; use a range or a scan";

/// The pages below the root.
#[derive(Debug)]
pub(super) struct Pages {
    pub(super) id: Id,
    /// The next unused page or element number.
    pub(super) next_number: u64,
    /// Modified pages by number. `None` marks a deleted page.
    dirty: BTreeMap<u64, Option<Page>>,
    /// Memory charged for the last range of entries read.
    range_charge: Charge,
}

impl Pages {
    pub(super) fn new(id: Id, next_number: u64) -> Self {
        let dirty = BTreeMap::new();
        Pages {
            id,
            next_number,
            dirty,
            range_charge: Charge::default(),
        }
    }

    pub(super) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    pub(super) fn allocate_sequence_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    fn child(&self, rows: &mut dyn Rows, parent: &Page, index: usize) -> Result<Cow<'_, Page>, Halt> {
        let item = &parent.items[index];
        let page = match self.dirty.get(&item.page) {
            Some(page) => page.as_ref().map(Cow::Borrowed),
            None => {
                let row = rows.read(&layout::page_key(&self.id, item.page), Read::Dependent)?;
                row.and_then(|row| Page::decode(row.value)).map(Cow::Owned)
            }
        };
        let is_consistent = |page: &Cow<'_, Page>| page.height + 1 == parent.height && page.count() == item.count;
        Ok(page.filter(is_consistent).ok_or(CORRUPT)?)
    }

    /// Takes a child page for modification. Put it back with [`Pages::store`].
    fn take_child(&mut self, rows: &mut dyn Rows, parent: &Page, index: usize) -> Result<Page, Halt> {
        match self.dirty.remove(&parent.items[index].page) {
            Some(page) => Ok(page.ok_or(CORRUPT)?),
            None => Ok(self.child(rows, parent, index)?.into_owned()),
        }
    }

    fn store(&mut self, number: u64, page: Page) -> Item {
        let item = page.parent_item(number);
        self.dirty.insert(number, Some(page));
        item
    }

    fn store_new(&mut self, page: Page) -> Item {
        let number = self.allocate_sequence_number();
        self.store(number, page)
    }

    /// The number of leading entries that satisfy `is_before`, as in `slice::partition_point`.
    pub(super) fn rank(
        &self,
        rows: &mut dyn Rows,
        page: &Page,
        is_before: &dyn Fn(&[u8]) -> bool,
    ) -> Result<u64, Halt> {
        let index = page.items.partition_point(|item| is_before(&item.first));
        if page.height == 0 || index == 0 {
            return Ok(index as u64);
        }
        let before: u64 = page.items[..index - 1].iter().map(|item| item.count).sum();
        let child = self.child(rows, page, index - 1)?;
        Ok(before + self.rank(rows, &child, is_before)?)
    }

    /// Appends the entries in `ranks` to `found.0`, and adds their size to `found.1`.
    pub(super) fn collect_range(
        &self,
        rows: &mut dyn Rows,
        page: &Page,
        ranks: Range<u64>,
        found: &mut (Vec<Bytes>, usize),
    ) -> Done {
        let mut begin = 0;
        for (index, item) in page.items.iter().enumerate() {
            let within = ranks.start.saturating_sub(begin)..ranks.end.saturating_sub(begin).min(item.count);
            begin += item.count;
            if within.is_empty() {
                continue;
            }
            if page.height > 0 {
                let child = self.child(rows, page, index)?;
                self.collect_range(rows, &child, within, found)?;
                continue;
            }
            found.0.push(item.first.to_bytes());
            found.1 += item.first.len();
            if found.1 > MAX_READ_BYTES {
                return Err(READ_TOO_LARGE.into());
            }
            self.range_charge.resize(found.1 + found.0.len() * size_of::<Bytes>())?;
        }
        Ok(())
    }

    /// Inserts an entry at `rank`.
    pub(super) fn insert(&mut self, rows: &mut dyn Rows, root: &mut Page, rank: u64, entry: Bytes) -> Done {
        self.insert_into(rows, root, rank, entry)?;
        if let Some(second) = root.split() {
            let height = root.height + 1;
            let items = vec![self.store_new(std::mem::take(root)), self.store_new(second)];
            *root = Page { height, items };
        }
        Ok(())
    }

    fn insert_into(&mut self, rows: &mut dyn Rows, page: &mut Page, rank: u64, first: Bytes) -> Done {
        if page.height == 0 {
            let index = (rank as usize).min(page.items.len());
            page.items.insert(
                index,
                Item {
                    first: Entry::Shared(first),
                    page: 0,
                    count: 1,
                },
            );
            return Ok(());
        }
        let (index, rank) = page.child_at_rank(rank);
        let mut child = self.take_child(rows, page, index)?;
        self.insert_into(rows, &mut child, rank, first)?;
        if let Some(second) = child.split() {
            page.items.insert(index + 1, self.store_new(second));
        }
        page.items[index] = self.store(page.items[index].page, child);
        Ok(())
    }

    /// Removes and returns the entry at `rank`.
    pub(super) fn remove(&mut self, rows: &mut dyn Rows, root: &mut Page, rank: u64) -> Result<Bytes, Halt> {
        let entry = self.remove_from(rows, root, rank)?;
        self.collapse_root(rows, root).map(|()| entry)
    }

    /// Removes levels that have a single page.
    fn collapse_root(&mut self, rows: &mut dyn Rows, root: &mut Page) -> Done {
        while root.height > 0 && root.items.len() == 1 {
            let child = self.take_child(rows, root, 0)?;
            self.dirty.insert(root.items[0].page, None);
            *root = child;
        }
        if root.items.is_empty() {
            root.height = 0;
        }
        Ok(())
    }

    /// Unlinks a range of entries, and returns the numbers of the new pages that hold them. It changes at most four pages per level.
    pub(super) fn detach_range(
        &mut self,
        rows: &mut dyn Rows,
        root: &mut Page,
        ranks: Range<u64>,
    ) -> Result<Vec<u64>, Halt> {
        let mut detached = Vec::new();
        self.detach_from(rows, root, ranks, &mut detached)?;
        self.collapse_root(rows, root).map(|()| detached)
    }

    fn detach_from(
        &mut self,
        rows: &mut dyn Rows,
        page: &mut Page,
        ranks: Range<u64>,
        detached: &mut Vec<u64>,
    ) -> Done {
        let (mut kept, mut items, mut begin) = (Vec::new(), Vec::new(), 0);
        for (index, item) in page.items.iter().enumerate() {
            let within = ranks.start.saturating_sub(begin)..ranks.end.saturating_sub(begin).min(item.count);
            begin += item.count;
            if within.is_empty() {
                kept.push(item.clone());
            } else if within == (0..item.count) {
                items.push(item.clone());
            } else {
                let mut child = self.take_child(rows, page, index)?;
                self.detach_from(rows, &mut child, within, detached)?;
                kept.push(self.store(item.page, child));
            }
        }
        if !items.is_empty() {
            let height = page.height;
            detached.push(self.store_new(Page { height, items }).page);
        }
        page.items = kept;
        Ok(())
    }

    fn remove_from(&mut self, rows: &mut dyn Rows, page: &mut Page, rank: u64) -> Result<Bytes, Halt> {
        if rank >= page.count() {
            return Err(CORRUPT.into());
        }
        if page.height == 0 {
            return Ok(page.items.remove(rank as usize).first.to_bytes());
        }
        let (index, rank) = page.child_at_rank(rank);
        let mut child = self.take_child(rows, page, index)?;
        let entry = self.remove_from(rows, &mut child, rank)?;
        match child.items.is_empty() {
            true => _ = self.dirty.insert(page.items.remove(index).page, None),
            false => page.items[index] = self.store(page.items[index].page, child),
        }
        Ok(entry)
    }

    /// Writes the dirty pages.
    pub(super) fn save(&mut self, rows: &mut dyn Rows) -> Done {
        for (number, page) in std::mem::take(&mut self.dirty) {
            let bytes = page.map(|page| {
                let mut bytes = Vec::new();
                page.encode(&mut bytes);
                bytes.into()
            });
            rows.put(&layout::page_key(&self.id, number), bytes, None)?;
        }
        Ok(())
    }
}
