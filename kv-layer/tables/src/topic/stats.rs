//! Table statistics: size, progress of index builds, and skipped records.

use std::collections::BTreeMap;

use model::{Result, SkipReason};

use super::Topic;

/// The statistics of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    pub rows: u64,
    /// The number of keys whose latest record is not a valid row.
    pub invalid: u64,
    /// The size of the log, including overwritten rows.
    pub bytes: u64,
    /// Bytes of memory for its keys and indexes.
    pub memory: u64,
    /// The indexes that are being built, with their progress in percent.
    pub building: BTreeMap<String, u8>,
}

impl Topic {
    /// Returns the statistics, without reading rows.
    pub async fn stats(&self) -> Result<Stats> {
        let rows = self.len().await?;
        let tables = self.tables().await?.unwrap_or_default();
        let mut stats = Stats {
            rows,
            building: self.index_build_progress(),
            ..Stats::default()
        };
        for table in tables.iter() {
            stats.invalid += table.keydir.skipped_count() as u64;
            stats.bytes += table.reader.size();
            stats.memory += table.memory.used() as u64;
        }
        Ok(stats)
    }

    /// [`Stats::invalid`] by reason, without zeros.
    pub async fn skipped(&self) -> Result<BTreeMap<SkipReason, u64>> {
        let tables = self.tables().await?.unwrap_or_default();
        let mut counts = BTreeMap::new();
        for (reason, keys) in tables.iter().flat_map(|table| table.keydir.skipped_counts_by_reason()) {
            *counts.entry(reason).or_default() += keys;
        }
        Ok(counts)
    }

    /// The indexes that are being built, with their progress in percent. Empty if the table is not open.
    pub(crate) fn index_build_progress(&self) -> BTreeMap<String, u8> {
        let tables = self.cached_tables().unwrap_or_default();
        let mut progress = BTreeMap::new();
        for (index, percent) in tables
            .iter()
            .flat_map(|table| [table.build_progress(), table.text_progress()].concat())
        {
            let least = progress.entry(index).or_insert(percent);
            // The index is usable only when the slowest partition is ready.
            *least = percent.min(*least);
        }
        progress
    }
}
