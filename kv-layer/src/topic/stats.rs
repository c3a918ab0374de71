//! What is known of a whole table: its size, how far its indexes are built, and records that are no rows.

use std::collections::BTreeMap;

use model::{Result, SkipReason};

use super::Topic;

/// What a table takes, and what is still done for it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// Rows.
    pub rows: u64,
    /// Keys that have none, for their latest record is no row.
    pub invalid: u64,
    /// Bytes of its log, overwritten rows among them.
    pub bytes: u64,
    /// Bytes of memory for its keys and indexes.
    pub memory: u64,
    /// Indexes that do not have all rows yet, with the part that they have in percent.
    pub building: BTreeMap<String, u8>,
}

impl Topic {
    /// What is known without reading its rows.
    pub async fn stats(&self) -> Result<Stats> {
        let rows = self.len().await?;
        let tables = self.tables().await?.unwrap_or_default();
        let mut stats = Stats {
            rows,
            building: self.building(),
            ..Stats::default()
        };
        for table in tables.iter() {
            stats.invalid += table.keydir.strays() as u64;
            stats.bytes += table.reader.size();
            stats.memory += table.memory_taken() as u64;
        }
        Ok(stats)
    }

    /// [`Stats::invalid`] by reason, without zeros.
    pub async fn skipped(&self) -> Result<BTreeMap<SkipReason, u64>> {
        let tables = self.tables().await?.unwrap_or_default();
        let mut counts = BTreeMap::new();
        for (reason, keys) in tables.iter().flat_map(|table| table.keydir.skipped()) {
            *counts.entry(reason).or_default() += keys;
        }
        Ok(counts)
    }

    /// The indexes that do not have all rows yet, with the part that they have in percent. None where the table is not open.
    pub(crate) fn building(&self) -> BTreeMap<String, u8> {
        let tables = self.known().unwrap_or_default();
        let mut building = BTreeMap::new();
        for (index, percent) in tables
            .iter()
            .flat_map(|table| [table.building(), table.texts_building()].concat())
        {
            let least = building.entry(index).or_insert(percent);
            // It can be used when the last partition is ready.
            *least = percent.min(*least);
        }
        building
    }
}
