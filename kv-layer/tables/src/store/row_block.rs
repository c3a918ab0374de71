//! Rows that share one buffer, so that a query can look at them without copying or allocating for each.

use std::ops::Range;

use bytes::Bytes;

use super::Row;

/// The rows of one read from the log, or of one decompressed batch.
#[derive(Debug, Default)]
pub struct RowBlock {
    keys: Bytes,
    /// Usually the same buffer as `keys`.
    values: Bytes,
    rows: Vec<RowSpan>,
}

#[derive(Debug)]
struct RowSpan {
    key: Range<usize>,
    value: Range<usize>,
    offset: i64,
    expiry_ms: Option<i64>,
}

/// A row in a [`RowBlock`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct RowRef<'b> {
    pub(crate) key: &'b [u8],
    pub(crate) value: &'b [u8],
    pub(crate) offset: i64,
    pub(crate) expiry_ms: Option<i64>,
}

impl RowBlock {
    /// An empty block for rows that are slices of `buffer`.
    pub(crate) fn with_buffer(buffer: &Bytes, capacity: usize) -> Self {
        RowBlock {
            keys: buffer.clone(),
            values: buffer.clone(),
            rows: Vec::with_capacity(capacity),
        }
    }

    /// A block with copies of these rows.
    pub(crate) fn from_rows(rows: &[Row]) -> Self {
        let mut buffer = Vec::new();
        let spans = rows.iter().map(|row| RowSpan {
            key: append(&mut buffer, &row.key),
            value: append(&mut buffer, &row.value),
            offset: row.offset,
            expiry_ms: row.ends_ms,
        });
        let (rows, buffer) = (spans.collect(), Bytes::from(buffer));
        RowBlock {
            keys: buffer.clone(),
            values: buffer,
            rows,
        }
    }

    /// Adds a row whose key and value are slices of the block's buffer.
    #[inline]
    pub(crate) fn push(&mut self, row: RowRef<'_>) {
        let range = |buffer: &[u8], part: &[u8]| {
            let start = part.as_ptr().addr() - buffer.as_ptr().addr();
            debug_assert!(start + part.len() <= buffer.len(), "a row outside its block");
            start..start + part.len()
        };
        self.rows.push(RowSpan {
            key: range(&self.keys, row.key),
            value: range(&self.values, row.value),
            offset: row.offset,
            expiry_ms: row.expiry_ms,
        });
    }

    /// Replaces every key.
    pub(crate) fn map_keys(&mut self, map: impl Fn(Bytes) -> Bytes) {
        let mut keys = Vec::new();
        for row in &mut self.rows {
            row.key = append(&mut keys, &map(self.keys.slice(row.key.clone())));
        }
        self.keys = keys.into();
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    #[inline]
    pub(crate) fn get(&self, number: usize) -> Option<RowRef<'_>> {
        self.rows.get(number).map(|row| RowRef {
            key: &self.keys[row.key.clone()],
            value: &self.values[row.value.clone()],
            offset: row.offset,
            expiry_ms: row.expiry_ms,
        })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = RowRef<'_>> {
        (0..).map_while(|number| self.get(number))
    }

    /// The key and value of each row.
    #[inline]
    pub fn rows(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        let rows = self.rows.iter();
        rows.map(|row| (&self.keys[row.key.clone()], &self.values[row.value.clone()]))
    }

    /// The block's approximate memory usage in bytes.
    pub fn size(&self) -> usize {
        self.values.len() + self.rows.capacity() * size_of::<RowSpan>()
    }
}

impl RowRef<'_> {
    /// Copies the row, so that keeping it does not keep its block.
    #[inline]
    pub(crate) fn to_row(self) -> Row {
        Row {
            key: Bytes::copy_from_slice(self.key),
            value: Bytes::copy_from_slice(self.value),
            offset: self.offset,
            ends_ms: self.expiry_ms,
        }
    }
}

fn append(buffer: &mut Vec<u8>, bytes: &[u8]) -> Range<usize> {
    buffer.extend_from_slice(bytes);
    buffer.len() - bytes.len()..buffer.len()
}
