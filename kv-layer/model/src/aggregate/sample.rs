//! Some of many rows, by chance: each key draws a lot, and the least lots win.

use std::collections::BTreeMap;

use bytes::Bytes;
use twox_hash::XxHash3_128;

use super::MAX_BYTES;
use crate::{KvRow, Result};

/// The most rows of a sample.
const MAX_ROWS: usize = 10_000;

/// A sample in the making. Each row is as likely to be in it as any other.
#[derive(Debug)]
pub struct Sample {
    wanted: usize,
    seed: u64,
    rows: BTreeMap<(u128, Bytes), KvRow>,
    bytes: usize,
}

impl Sample {
    /// One of so many rows. Another seed gives other ones.
    pub fn new(wanted: usize, seed: u64) -> Result<Self> {
        if wanted > MAX_ROWS {
            bail!("a sample can have at most {MAX_ROWS} rows");
        }
        Ok(Sample {
            wanted,
            seed,
            rows: BTreeMap::new(),
            bytes: 0,
        })
    }

    /// The line that explains one of so many rows.
    pub fn explain(wanted: usize) -> String {
        format!("samples {wanted} of them at random where the rows are")
    }

    /// Lets a row draw.
    pub fn add(&mut self, row: &KvRow) -> Result<()> {
        let size = |row: &KvRow| row.key.len() + row.value.len();
        let lot = XxHash3_128::oneshot_with_seed(self.seed, &row.key);
        if self.rows.len() == self.wanted && self.rows.last_key_value().is_none_or(|((last, _), _)| lot > *last) {
            return Ok(());
        }
        // A copy, which keeps nothing else in memory that was read with it.
        let row = KvRow {
            key: Bytes::copy_from_slice(&row.key),
            value: Bytes::copy_from_slice(&row.value),
            ..row.clone()
        };
        self.bytes += size(&row);
        let replaced = self.rows.insert((lot, row.key.clone()), row);
        let beaten = (self.rows.len() > self.wanted).then(|| self.rows.pop_last()).flatten();
        self.bytes -= replaced.or(beaten.map(|(_, row)| row)).as_ref().map_or(0, size);
        match self.bytes > MAX_BYTES {
            true => bail!("the sample exceeds {} MiB: request fewer rows", MAX_BYTES >> 20),
            false => Ok(()),
        }
    }

    /// The rows, in an order of chance.
    pub fn into_rows(self) -> Vec<KvRow> {
        self.rows.into_values().collect()
    }
}
