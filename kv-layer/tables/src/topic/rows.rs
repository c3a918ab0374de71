//! Combines the rows of several partitions into one iterator, and adds their revisions.

use std::iter::Peekable;
use std::sync::Arc;

use model::{KeyFormat, KvRow, Result, encode};

use crate::store::Row;
use crate::table::Table;

pub(crate) type PartitionRows = Box<dyn Iterator<Item = Result<Row>> + Send>;

/// A table's rows as an input of [`Rows::new`], with their keys in display form.
pub(super) fn rows_of(
    table: &Arc<Table>,
    rows: impl Iterator<Item = Result<Row>> + Send + 'static,
) -> (i32, PartitionRows) {
    let (index, table) = (table.partition_index(), table.clone());
    (index, Box::new(rows.map(move |row| Ok(table.with_display_key(row?)))))
}

/// The rows of a topic, read concurrently with writes.
pub struct Rows {
    partitions: Vec<(i32, Peekable<PartitionRows>)>,
    /// Each partition returns its rows in key order, and they are merged.
    in_order: bool,
    keys: KeyFormat,
}

impl Rows {
    pub(crate) fn new(partitions: impl IntoIterator<Item = (i32, PartitionRows)>, in_order: bool) -> Self {
        // Reversed, because partitions are read and popped from the end.
        let partitions = partitions.into_iter();
        let mut partitions: Vec<_> = partitions.map(|(number, rows)| (number, rows.peekable())).collect();
        partitions.reverse();
        Rows {
            partitions,
            in_order,
            keys: KeyFormat::default(),
        }
    }

    /// One row, or none.
    pub(crate) fn of(row: Option<KvRow>) -> Self {
        let partitions = row.map(|found| {
            let row = Row {
                key: found.key,
                value: found.value,
                offset: found.revision.offset,
                ends_ms: found.expires.and_then(|expires| model::End::At(expires).ms(0)),
            };
            (
                found.revision.partition,
                Box::new(std::iter::once(Ok(row))) as PartitionRows,
            )
        });
        Rows::new(partitions, false)
    }

    /// Merges in the order of this key format's types.
    pub(super) fn with_key_order(mut self, keys: KeyFormat) -> Self {
        self.keys = keys;
        self
    }

    /// The index of the partition that has the next row.
    fn next_partition(&mut self) -> Option<usize> {
        if !self.in_order || self.partitions.len() < 2 {
            while self.partitions.last_mut()?.1.peek().is_none() {
                self.partitions.pop();
            }
            return Some(self.partitions.len() - 1);
        }
        self.partitions.retain_mut(|(_, rows)| rows.peek().is_some());
        let heads = self.partitions.iter_mut().map(|(_, rows)| rows.peek()?.as_ref().ok());
        let keys = heads.map(|row| Some(self.keys.place(&row?.key)));
        let least = keys.enumerate().min_by(|(_, one), (_, other)| match (one, other) {
            (Some(one), Some(other)) => encode::compare_keys(one, other),
            // An error sorts first, so it is returned immediately.
            _ => one.cmp(other),
        });
        least.map(|(index, _)| index)
    }
}

impl Iterator for Rows {
    type Item = Result<KvRow>;

    fn next(&mut self) -> Option<Self::Item> {
        let index = self.next_partition()?;
        let (partition, rows) = &mut self.partitions[index];
        let partition = *partition;
        rows.next().map(|row| row.map(|row| row.into_kv(partition)))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn rows(keys: &'static [&str]) -> PartitionRows {
        let row = |key: &&'static str| {
            Ok(Row {
                key: Bytes::from_static(key.as_bytes()),
                value: Bytes::new(),
                offset: 0,
                ends_ms: None,
            })
        };
        Box::new(keys.iter().map(row))
    }

    fn read(in_order: bool) -> Vec<(i32, Bytes)> {
        let partitions = [rows(&["b", "e"]), rows(&[]), rows(&["a", "c", "d"]), rows(&["f"])];
        let rows = Rows::new((0..).zip(partitions), in_order).map(Result::unwrap);
        rows.map(|row| (row.revision.partition, row.key)).collect()
    }

    #[test]
    fn partitions_are_concatenated_or_merged() {
        let keys = |rows: Vec<(i32, Bytes)>| rows.iter().map(|(of, key)| (*of, key[0] as char)).collect::<Vec<_>>();
        assert_eq!(
            keys(read(false)),
            [(0, 'b'), (0, 'e'), (2, 'a'), (2, 'c'), (2, 'd'), (3, 'f')]
        );
        assert_eq!(
            keys(read(true)),
            [(2, 'a'), (0, 'b'), (2, 'c'), (2, 'd'), (0, 'e'), (3, 'f')]
        );
    }
}
