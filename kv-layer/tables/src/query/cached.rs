//! Reads of a few rows that are in memory. A thread that serves many clients can do them itself, which saves two hand-offs.

use bytes::Bytes;
use model::{AsStored, Find, KvRow, Matcher, Result};

use super::match_row;
use super::plan::Plan;
use crate::catalog::NeededPartitions;
use crate::store::IndexKind;
use crate::table::ReadBudget;
use crate::topic::Topic;

impl Topic {
    /// Whether the rows of these keys are few and small, and can be read without blocking.
    pub fn are_cached(&self, keys: &[Bytes]) -> bool {
        let Some(local) = self
            .cached_partitions(NeededPartitions::Keys(keys))
            .filter(|_| self.past().is_none())
        else {
            return false;
        };
        let mut budget = ReadBudget::default();
        keys.iter().all(|key| {
            let Ok(key) = local.stored_key(key) else { return false };
            local
                .table_for_key(&key)
                .is_ok_and(|(_, table)| table.is_nearly_applied() && budget.admits(table, table.keydir.hash(&key)))
        })
    }

    /// Returns the rows that match a condition on the primary key or an index, in no order. Returns `None` if the candidates are
    /// many or large, or reading them could block.
    pub async fn cached_matches(&self, find: &Find) -> Result<Option<Vec<KvRow>>> {
        let find = self.typed(find);
        let Plan::Index(index, lookup) = Plan::choose(&find, self, false) else {
            return Ok(None);
        };
        let keys = index.record_keys(&find.condition).unwrap_or_default();
        let kind = IndexKind::for_index_fields(&index);
        let tables = self.readable_tables().await?;
        let matcher = Matcher::for_query(&find, AsStored::new(self.values(), find.in_key.clone()));
        let (mut rows, mut budget) = (Vec::new(), ReadBudget::default());
        for table in tables.iter() {
            let Some(candidates) = table.search_cached(&kind, &lookup.ranges, &keys, &mut budget) else {
                return Ok(None);
            };
            for row in candidates {
                rows.extend(match_row(&find, &matcher, table.to_kv(row))?);
            }
        }
        rows.truncate(find.limit.unwrap_or(usize::MAX));
        Ok(Some(rows))
    }
}
