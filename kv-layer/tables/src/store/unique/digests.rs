//! Digests of the unique values in records, for tools that read a table's log without opening the table.

use model::columns::{Columns, SETTING};
use model::{Index, Picker};
use node::metadata::decide::is_table_config;
use node::metadata::image::Overrides;
use storage::record_batch::Record;
use twox_hash::XxHash3_128;

use crate::store::declared_columns::with_typed_constraints;
use crate::store::expiry_of;

/// The unique indexes of a table.
pub struct UniqueValues {
    indexes: Vec<(Index, Picker)>,
    ttl_ms: Option<i64>,
}

impl UniqueValues {
    /// Reads a topic's settings. `None` if it is not a table or has no unique index.
    pub fn of(settings: &Overrides) -> Option<Self> {
        let indexes = Index::list(settings.get("kv.indexes").filter(|_| is_table_config(settings))?).ok()?;
        let columns = settings.get(SETTING).and_then(|text| text.parse::<Columns>().ok());
        let indexes = with_typed_constraints(indexes, columns.as_ref());
        let unique = indexes.iter().filter(|index| index.is_unique());
        let indexes: Vec<_> = unique.map(|index| (index.clone(), index.picker())).collect();
        let ttl_ms = settings.get("kv.ttl.ms").and_then(|ms| ms.trim().parse().ok());
        let ttl_ms = ttl_ms.filter(|ms| *ms > 0);
        (!indexes.is_empty()).then_some(UniqueValues { indexes, ttl_ms })
    }

    /// Digests of the values that a record's row holds at this time, each once. A tombstone and an expired row hold none.
    pub fn of_record(&self, record: &Record, now_ms: i64) -> Vec<u128> {
        let expiry_ms = expiry_of(record).or(self.ttl_ms.map(|ttl_ms| record.timestamp.saturating_add(ttl_ms)));
        let Some(row) = (record.value.as_deref()).filter(|_| expiry_ms.is_none_or(|expiry_ms| expiry_ms > now_ms))
        else {
            return Vec::new();
        };
        let mut digests = Vec::new();
        for ((index, picker), seed) in self.indexes.iter().zip(0..) {
            let values = picker.pick(row).ok().and_then(|found| index.values(&found));
            digests.extend((values.iter().flatten()).map(|value| XxHash3_128::oneshot_with_seed(seed, value)));
        }
        digests.sort_unstable();
        digests.dedup();
        digests
    }
}
