//! Random sampling: keeps the rows whose keys have the smallest seeded hashes.

use std::collections::BTreeMap;

use bytes::Bytes;
use twox_hash::XxHash3_128;

use super::MAX_RESULT_BYTES;
use crate::{KvRow, Result};

const MAX_ROWS: usize = 10_000;

/// A uniform random sample of the rows added so far.
#[derive(Debug)]
pub struct Sample {
    max_rows: usize,
    seed: u64,
    rows: BTreeMap<(u128, Bytes), KvRow>,
    bytes: usize,
}

impl Sample {
    /// Creates an empty sample of up to `max_rows` rows. The seed determines which rows are chosen.
    pub fn new(max_rows: usize, seed: u64) -> Result<Self> {
        if max_rows > MAX_ROWS {
            bail!("a sample can have at most {MAX_ROWS} rows");
        }
        Ok(Sample {
            max_rows,
            seed,
            rows: BTreeMap::new(),
            bytes: 0,
        })
    }

    /// Describes the sampling step for a query plan.
    pub fn explain(max_rows: usize) -> String {
        format!("samples {max_rows} of them at random where the rows are")
    }

    /// Offers a row to the sample.
    pub fn add(&mut self, row: &KvRow) -> Result<()> {
        let size = |row: &KvRow| row.key.len() + row.value.len();
        let hash = XxHash3_128::oneshot_with_seed(self.seed, &row.key);
        if self.rows.len() == self.max_rows && self.rows.last_key_value().is_none_or(|((last, _), _)| hash > *last) {
            return Ok(());
        }
        // Copy the row, so that it does not pin the whole read buffer.
        let row = KvRow {
            key: Bytes::copy_from_slice(&row.key),
            value: Bytes::copy_from_slice(&row.value),
            ..row.clone()
        };
        self.bytes += size(&row);
        let replaced = self.rows.insert((hash, row.key.clone()), row);
        let evicted = (self.rows.len() > self.max_rows)
            .then(|| self.rows.pop_last())
            .flatten();
        self.bytes -= replaced.or(evicted.map(|(_, row)| row)).as_ref().map_or(0, size);
        match self.bytes > MAX_RESULT_BYTES {
            true => bail!("the sample exceeds {} MiB: request fewer rows", MAX_RESULT_BYTES >> 20),
            false => Ok(()),
        }
    }

    /// Returns the sampled rows in random order.
    pub fn into_rows(self) -> Vec<KvRow> {
        self.rows.into_values().collect()
    }
}
