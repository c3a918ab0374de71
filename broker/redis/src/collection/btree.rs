//! The counted B-tree that orders a collection's elements, so that a lookup by rank is as fast as one by bytes.
//!
//! Pages are split when they are full and go when they are empty. What is read while another client writes may not fit together: that
//! gives [`DAMAGED`], which nobody sees, for the head has changed too and the turn is taken again.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::DAMAGED;
use super::page::{Item, Page};
use crate::layout::{self, Id};
use crate::memory::Charge;
use crate::rows::{Done, Halt, Read, Rows};

/// The most entries that are read at once, and their bytes.
pub(crate) const MAX_READ: u64 = 1_000_000;
pub(super) const MAX_READ_BYTES: usize = 64 << 20;
pub(crate) const TOO_MANY: &str = "ERR a command can read at most 1000000 elements and 64 MiB; use a range or a scan";

/// The pages below the root.
#[derive(Debug)]
pub(super) struct Pages {
    pub(super) id: Id,
    /// No page or element has had this number, or a higher one.
    pub(super) next: u64,
    /// Those that are to be written, or deleted.
    changed: BTreeMap<u64, Option<Page>>,
    /// The entries of the last range that was read.
    listed: Charge,
}

impl Pages {
    pub(super) fn new(id: Id, next: u64) -> Self {
        let changed = BTreeMap::new();
        Pages {
            id,
            next,
            changed,
            listed: Charge::default(),
        }
    }

    pub(super) fn number(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    fn below(&self, rows: &mut dyn Rows, above: &Page, place: usize) -> Result<Cow<'_, Page>, Halt> {
        let item = &above.items[place];
        let page = match self.changed.get(&item.page) {
            Some(page) => page.as_ref().map(Cow::Borrowed),
            None => {
                let row = rows.read(&layout::page(&self.id, item.page), Read::Along)?;
                row.and_then(|row| Page::read(row.value)).map(Cow::Owned)
            }
        };
        let fits = |page: &Cow<'_, Page>| page.height + 1 == above.height && page.count() == item.count;
        Ok(page.filter(fits).ok_or(DAMAGED)?)
    }

    /// The same for who changes it, and gives it back with [`Pages::keep`].
    fn take(&mut self, rows: &mut dyn Rows, above: &Page, place: usize) -> Result<Page, Halt> {
        match self.changed.remove(&above.items[place].page) {
            Some(page) => Ok(page.ok_or(DAMAGED)?),
            None => Ok(self.below(rows, above, place)?.into_owned()),
        }
    }

    fn keep(&mut self, number: u64, page: Page) -> Item {
        let item = page.item(number);
        self.changed.insert(number, Some(page));
        item
    }

    fn keep_new(&mut self, page: Page) -> Item {
        let number = self.number();
        self.keep(number, page)
    }

    /// How many entries there are of which something holds, that holds of none behind them.
    pub(super) fn rank(
        &self,
        rows: &mut dyn Rows,
        page: &Page,
        is_before: &dyn Fn(&[u8]) -> bool,
    ) -> Result<u64, Halt> {
        let place = page.items.partition_point(|item| is_before(&item.first));
        if page.height == 0 || place == 0 {
            return Ok(place as u64);
        }
        let before: u64 = page.items[..place - 1].iter().map(|item| item.count).sum();
        let below = self.below(rows, page, place - 1)?;
        Ok(before + self.rank(rows, &below, is_before)?)
    }

    /// Adds the entries of some ranks to those that are found, and counts their bytes.
    pub(super) fn range(
        &self,
        rows: &mut dyn Rows,
        page: &Page,
        ranks: Range<u64>,
        found: &mut (Vec<Bytes>, usize),
    ) -> Done {
        let mut begin = 0;
        for (place, item) in page.items.iter().enumerate() {
            let within = ranks.start.saturating_sub(begin)..ranks.end.saturating_sub(begin).min(item.count);
            begin += item.count;
            if within.is_empty() {
                continue;
            }
            if page.height > 0 {
                let below = self.below(rows, page, place)?;
                self.range(rows, &below, within, found)?;
                continue;
            }
            found.0.push(item.first.clone());
            found.1 += item.first.len();
            if found.1 > MAX_READ_BYTES {
                return Err(TOO_MANY.into());
            }
            self.listed.resize(found.1 + found.0.len() * size_of::<Bytes>())?;
        }
        Ok(())
    }

    /// Puts an entry before the one that has this rank.
    pub(super) fn insert(&mut self, rows: &mut dyn Rows, root: &mut Page, rank: u64, entry: Bytes) -> Done {
        self.insert_below(rows, root, rank, entry)?;
        if let Some(second) = root.split() {
            let height = root.height + 1;
            let items = vec![self.keep_new(std::mem::take(root)), self.keep_new(second)];
            *root = Page { height, items };
        }
        Ok(())
    }

    fn insert_below(&mut self, rows: &mut dyn Rows, page: &mut Page, rank: u64, first: Bytes) -> Done {
        if page.height == 0 {
            let place = (rank as usize).min(page.items.len());
            page.items.insert(
                place,
                Item {
                    first,
                    page: 0,
                    count: 1,
                },
            );
            return Ok(());
        }
        let (place, rank) = page.place(rank);
        let mut below = self.take(rows, page, place)?;
        self.insert_below(rows, &mut below, rank, first)?;
        if let Some(second) = below.split() {
            page.items.insert(place + 1, self.keep_new(second));
        }
        page.items[place] = self.keep(page.items[place].page, below);
        Ok(())
    }

    /// Takes the entry of a rank out.
    pub(super) fn remove(&mut self, rows: &mut dyn Rows, root: &mut Page, rank: u64) -> Result<Bytes, Halt> {
        let entry = self.remove_below(rows, root, rank)?;
        self.shrink(rows, root).map(|()| entry)
    }

    /// Removes levels that have a single page.
    fn shrink(&mut self, rows: &mut dyn Rows, root: &mut Page) -> Done {
        while root.height > 0 && root.items.len() == 1 {
            let below = self.take(rows, root, 0)?;
            self.changed.insert(root.items[0].page, None);
            *root = below;
        }
        if root.items.is_empty() {
            root.height = 0;
        }
        Ok(())
    }

    /// Unlinks a range of entries, and returns the numbers of the new pages that hold them. It changes at most four pages per level.
    pub(super) fn detach(&mut self, rows: &mut dyn Rows, root: &mut Page, ranks: Range<u64>) -> Result<Vec<u64>, Halt> {
        let mut detached = Vec::new();
        self.detach_below(rows, root, ranks, &mut detached)?;
        self.shrink(rows, root).map(|()| detached)
    }

    fn detach_below(
        &mut self,
        rows: &mut dyn Rows,
        page: &mut Page,
        ranks: Range<u64>,
        detached: &mut Vec<u64>,
    ) -> Done {
        let (mut kept, mut items, mut begin) = (Vec::new(), Vec::new(), 0);
        for (place, item) in page.items.iter().enumerate() {
            let within = ranks.start.saturating_sub(begin)..ranks.end.saturating_sub(begin).min(item.count);
            begin += item.count;
            if within.is_empty() {
                kept.push(item.clone());
            } else if within == (0..item.count) {
                items.push(item.clone());
            } else {
                let mut below = self.take(rows, page, place)?;
                self.detach_below(rows, &mut below, within, detached)?;
                kept.push(self.keep(item.page, below));
            }
        }
        if !items.is_empty() {
            let height = page.height;
            detached.push(self.keep_new(Page { height, items }).page);
        }
        page.items = kept;
        Ok(())
    }

    fn remove_below(&mut self, rows: &mut dyn Rows, page: &mut Page, rank: u64) -> Result<Bytes, Halt> {
        if rank >= page.count() {
            return Err(DAMAGED.into());
        }
        if page.height == 0 {
            return Ok(page.items.remove(rank as usize).first);
        }
        let (place, rank) = page.place(rank);
        let mut below = self.take(rows, page, place)?;
        let entry = self.remove_below(rows, &mut below, rank)?;
        match below.items.is_empty() {
            true => _ = self.changed.insert(page.items.remove(place).page, None),
            false => page.items[place] = self.keep(page.items[place].page, below),
        }
        Ok(entry)
    }

    /// Writes those that have changed.
    pub(super) fn save(&mut self, rows: &mut dyn Rows) -> Done {
        for (number, page) in std::mem::take(&mut self.changed) {
            let bytes = page.map(|page| {
                let mut bytes = Vec::new();
                page.write(&mut bytes);
                bytes.into()
            });
            rows.put(&layout::page(&self.id, number), bytes, None)?;
        }
        Ok(())
    }
}
