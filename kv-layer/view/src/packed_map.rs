//! An ordered map of byte strings that packs its entries into pages, so that an entry needs no pointer or allocation.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::varint::{get_bytes, put_bytes};

/// A larger page is split. Pages are searched linearly.
const PAGE_BYTES: usize = 1024;
/// A page's slot in the B-tree, whose nodes may be half full.
const PAGE_OVERHEAD_BYTES: usize = 2 * size_of::<(Box<[u8]>, Vec<u8>)>();

#[derive(Debug, Default)]
pub(crate) struct PackedMap {
    /// Indexed by a lower bound of their keys. A page has at least one key and value, in key order.
    pages: BTreeMap<Box<[u8]>, Vec<u8>>,
    bytes: usize,
}

type Pair<'a> = (&'a [u8], &'a [u8]);

/// The remaining entries of a page.
struct Entries<'a>(&'a [u8]);

impl<'a> Iterator for Entries<'a> {
    type Item = Pair<'a>;

    #[inline]
    fn next(&mut self) -> Option<Pair<'a>> {
        self.0.first()?;
        let mut next = || get_bytes(&mut self.0).expect("a page has whole entries");
        Some((next(), next()))
    }
}

impl PackedMap {
    /// The approximate memory in use.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let (_, page) = self.page_of(key)?;
        Entries(page).find(|(other, _)| *other == key).map(|(_, value)| value)
    }

    /// The entries whose keys are at least `start`, in ascending order.
    pub(crate) fn ascending<'m>(&'m self, start: &[u8]) -> impl Iterator<Item = Pair<'m>> {
        let first = self.page_of(start).map_or(start, |(bound, _)| bound);
        let pages = self.pages.range::<[u8], _>((Included(first), Unbounded));
        let entries = pages.flat_map(|(_, page)| Entries(page));
        entries.skip_while(move |(key, _)| *key < start)
    }

    /// The entries whose keys are less than `end`, in descending order.
    pub(crate) fn descending<'m>(&'m self, end: &[u8]) -> impl Iterator<Item = Pair<'m>> {
        let pages = self.pages.range::<[u8], _>((Unbounded, Excluded(end)));
        let entries = pages.flat_map(|(_, page)| Vec::from_iter(Entries(page)));
        entries.rev().skip_while(move |(key, _)| *key >= end)
    }

    /// Inserts, replaces or removes a value, and returns the previous one.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<Vec<u8>> {
        let mut entry = Vec::new();
        if let Some(value) = value {
            entry.reserve(key.len() + value.len() + 8);
            put_bytes(&mut entry, key);
            put_bytes(&mut entry, value);
        }
        let Some((bound, page)) = self.pages.range_mut::<[u8], _>((Unbounded, Included(key))).next_back() else {
            if value.is_some() {
                self.add_page(Box::default(), entry);
            }
            return None;
        };
        self.bytes -= page_bytes(bound, page);
        let start = position(page, |_, other| other >= key);
        let mut rest = Entries(&page[start..]);
        let old = rest.next().filter(|(other, _)| *other == key).map(|it| it.1.to_vec());
        let end = old.as_ref().map_or(start, |_| page.len() - rest.0.len());
        // Ascending keys leave the lower page as it is after a split, so it is kept fuller.
        let lower_bytes = if start == page.len() {
            PAGE_BYTES * 4 / 5
        } else {
            PAGE_BYTES / 2
        };
        page.reserve_exact(allocation_size(page.len() + entry.len() - (end - start)).saturating_sub(page.len()));
        page.splice(start..end, entry);
        if page.is_empty() {
            let bound = bound.clone();
            self.pages.remove(&bound);
            return old;
        }
        let upper = match page.len() > PAGE_BYTES {
            true => page.split_off(position(page, |at, _| at >= lower_bytes)),
            false => Vec::new(),
        };
        page.shrink_to(allocation_size(page.len()));
        self.bytes += page_bytes(bound, page);
        if let Some((first, _)) = Entries(&upper).next() {
            self.add_page(first.into(), upper);
        }
        old
    }

    fn page_of(&self, key: &[u8]) -> Option<Pair<'_>> {
        let (bound, page) = self.pages.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        Some((bound, page))
    }

    fn add_page(&mut self, bound: Box<[u8]>, page: Vec<u8>) {
        self.bytes += page_bytes(&bound, &page);
        assert!(self.pages.insert(bound, page).is_none(), "two pages have one bound");
    }
}

/// The position of the first entry whose position and key match, or else the end of the page.
fn position(page: &[u8], is_match: impl Fn(usize, &[u8]) -> bool) -> usize {
    let mut entries = Entries(page);
    loop {
        let at = page.len() - entries.0.len();
        if entries.next().is_none_or(|(key, _)| is_match(at, key)) {
            return at;
        }
    }
}

fn page_bytes(bound: &[u8], page: &[u8]) -> usize {
    PAGE_OVERHEAD_BYTES + allocation_size(bound.len()) + allocation_size(page.len())
}

/// The allocator has four size classes per power of two, at least 16 bytes apart.
fn allocation_size(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(16))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn behaves_like_btree_map() {
        let (mut rng, mut map) = (StdRng::seed_from_u64(1), PackedMap::default());
        let mut model = BTreeMap::<Vec<u8>, Vec<u8>>::new();
        for step in 0..20_000 {
            let key = rng.random_range(0..400).to_string().into_bytes();
            assert_eq!(map.get(&key), model.get(&key).map(Vec::as_slice));
            let after = model.range(key.clone()..).map(|it| (&it.0[..], &it.1[..]));
            assert!(map.ascending(&key).take(40).eq(after.take(40)));
            let before = model.range(..key.clone()).rev().map(|it| (&it.0[..], &it.1[..]));
            assert!(map.descending(&key).take(40).eq(before.take(40)));
            let length = rng.random_range(0..if step % 50 == 0 { 3_000 } else { 60 });
            let is_insert = rng.random_bool([0.9, 0.05][step / 2_000 % 2]);
            let value = is_insert.then(|| vec![step as u8; length]);
            assert_eq!(map.set(&key, value.as_deref()), model.remove(&key));
            model.extend(value.map(|value| (key, value)));
        }
        model.keys().for_each(|key| drop(map.set(key, None)));
        assert_eq!(map.bytes(), 0);
    }
}
