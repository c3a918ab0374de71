//! Iterates over rows in key order.

use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use model::{Result, encode};

use super::IndexDefinition;
use crate::runtime::yield_now;
use crate::store::{IndexKind, KeyHash, Row};
use crate::table::{Scan, Table};

/// Without the key index, each table scan sorts the next range of keys. It may use at least this many bytes, and
/// otherwise the partition's share of the memory budget divided by [`SORT_PASS_MEMORY_DIVISOR`].
const MIN_SORT_PASS_BYTES: usize = if cfg!(test) { 200 } else { 1 << 20 };
const SORT_PASS_MEMORY_DIVISOR: usize = 64;

/// Reads rows in key order, concurrently with writes. A key that exists throughout is returned exactly once.
///
/// It uses the key index, whose entries never move. If that does not fit into memory, it scans the table repeatedly.
pub struct Walk {
    table: Arc<Table>,
    /// The remaining range, or `None` at the end.
    rest: Option<Range<Vec<u8>>>,
    found: std::vec::IntoIter<(KeyHash, i64)>,
    /// The prefix to filter by, if the index range can contain other keys too.
    prefix: Option<Vec<u8>>,
}

impl Table {
    /// The rows whose displayed keys have `prefix` and sort after `after`. The first walk builds the key index.
    pub async fn walk(self: &Arc<Self>, prefix: &[u8], after: Option<&[u8]>) -> Result<Walk> {
        let is_indexed = self.try_build_index(&IndexKind::Keys).await?;
        self.apply_committed()?;
        let keys = &self.layout.keys;
        let after = after.map(|after| keys.place(after));
        let mut walk = Walk {
            table: self.clone(),
            prefix: (!keys.is_plain() && !prefix.is_empty()).then(|| prefix.to_vec()),
            rest: Some(encode::keys(&keys.place_of_prefix(prefix), after.as_deref())),
            found: Vec::new().into_iter(),
        };
        if let Some(range) = walk.rest.take_if(|_| !is_indexed) {
            let mut pass = KeySortPass::new(self, range, MIN_SORT_PASS_BYTES)?;
            while pass.scan_next_block()? {
                yield_now().await;
            }
            pass.finish(&mut walk);
        }
        Ok(walk)
    }
}

impl Walk {
    fn load_next_keys(&mut self, range: Range<Vec<u8>>) -> Result<()> {
        if let Ok(found) = self.table.read_index_entries(&IndexKind::Keys, &mut self.rest, false) {
            self.found = found.into_iter();
            return Ok(());
        }
        let bytes =
            self.table.memory().bound() / SORT_PASS_MEMORY_DIVISOR / self.table.layout.partitions.max(1) as usize;
        let mut pass = KeySortPass::new(&self.table, range, bytes.max(MIN_SORT_PASS_BYTES))?;
        while pass.scan_next_block()? {}
        pass.finish(self);
        Ok(())
    }
}

/// A scan that finds the first entries which the key index would have in a range.
struct KeySortPass {
    scan: Scan,
    range: Range<Vec<u8>>,
    /// The lowest entry that did not fit.
    cutoff: Option<Vec<u8>>,
    lowest: BinaryHeap<Entry>,
    bytes: usize,
    max_bytes: usize,
}

type Entry = (Vec<u8>, (KeyHash, i64));

impl KeySortPass {
    fn new(table: &Arc<Table>, range: Range<Vec<u8>>, max_bytes: usize) -> Result<Self> {
        Ok(KeySortPass {
            scan: table.scan()?.with_expired(),
            range,
            cutoff: None,
            lowest: BinaryHeap::new(),
            bytes: 0,
            max_bytes,
        })
    }

    /// Reads the next block, and returns whether there was one.
    fn scan_next_block(&mut self) -> Result<bool> {
        let Some(block) = self.scan.next_block()? else {
            return Ok(false);
        };
        let (table, definition) = (self.scan.table(), IndexDefinition::new(&IndexKind::Keys));
        for row in block.iter() {
            let hash = table.keydir.hash(row.key);
            for entry in definition.entries(&table.layout.keys, hash, &Bytes::copy_from_slice(row.key), &[]) {
                if self.range.contains(&entry) && self.cutoff.as_ref().is_none_or(|cut| entry < *cut) {
                    self.bytes += entry.capacity() + size_of::<Entry>();
                    self.lowest.push((entry, (hash, row.offset)));
                }
            }
            while self.bytes > self.max_bytes
                && self.lowest.len() > 1
                && let Some((entry, _)) = self.lowest.pop()
            {
                self.bytes -= entry.capacity() + size_of::<Entry>();
                self.cutoff = Some(entry);
            }
        }
        Ok(true)
    }

    fn finish(self, walk: &mut Walk) {
        let mut sorted = self.lowest.into_sorted_vec();
        // A scan can return a key twice if it is deleted and written again meanwhile.
        sorted.dedup_by(|one, other| one.0 == other.0);
        sorted.pop_if(|(entry, _)| Some(&*entry) == self.cutoff.as_ref());
        walk.found = Vec::from_iter(sorted.iter().map(|(_, row)| *row)).into_iter();
        walk.rest = self.cutoff.map(|cut| cut..self.range.end);
    }
}

impl Iterator for Walk {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((hash, _)) = self.found.next() {
                // The row may have been deleted meanwhile.
                let Some(row) = self.table.latest_row(hash).transpose() else {
                    continue;
                };
                let is_match = |row: &Row| match &self.prefix {
                    Some(prefix) => self.table.layout.keys.shown(row.key.clone()).starts_with(prefix),
                    None => true,
                };
                match &row {
                    Ok(found) if !is_match(found) => continue,
                    _ => return Some(row),
                }
            }
            if let Err(error) = self.load_next_keys(self.rest.clone()?) {
                return Some(Err(error));
            }
        }
    }
}
