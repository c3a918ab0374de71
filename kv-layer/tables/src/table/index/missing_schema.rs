//! Rows that were indexed before their schema was known. They stay in the catch-all range until a query indexes them properly.
//!
//! Invariant: a row gets its entries in the same step in which it leaves that range. Queries and saved files read that range first, so
//! they cannot miss the row.

use std::sync::Arc;

use model::{Error, Result};

use super::{CATCH_ALL_PREFIX, IndexDefinition, catch_all_range};
use crate::runtime::yield_now;
use crate::store::{IndexKind, KeyHash};
use crate::table::Table;

impl Table {
    /// Indexes the rows in the catch-all range by their values. The index must be built.
    pub(crate) async fn reindex_catch_all(self: &Arc<Self>, kind: &IndexKind) -> Result<()> {
        if !self.layout.by_schema {
            return Ok(());
        }
        let Some(definition) = self.indexes.definitions().into_iter().find(|it| it.kind == *kind) else {
            return Ok(());
        };
        let mut rest = Some(catch_all_range());
        while rest.is_some() && !definition.is_outdated() {
            for (hash, _) in self.read_index_entries(kind, &mut rest, false)? {
                self.reindex_row(&definition, hash)?;
            }
            yield_now().await;
        }
        if definition.is_outdated() {
            // The schema that a row has waited for is the new latest one.
            self.build_index(kind).await?;
        }
        Ok(())
    }

    fn reindex_row(&self, definition: &Arc<IndexDefinition>, hash: KeyHash) -> Result<()> {
        let row = match self.latest_row(hash) {
            Ok(Some(row)) => row,
            // The query decides how to handle a row that does not match its schema.
            Ok(None) | Err(Error::Decode { .. }) => return Ok(()),
            Err(error) => return Err(error),
        };
        if definition.is_outdated() {
            return Ok(());
        }
        let entries = definition.entries(&self.layout.keys, hash, &row.key, &row.value);
        let catch_all = [CATCH_ALL_PREFIX, &hash.to_bytes()[..]].concat();
        let mut list = self.indexes.list.write();
        let index = list.iter_mut().find(|index| index.has_definition(definition));
        let Some(index) = index.filter(|_| !entries.contains(&catch_all) && self.keydir.is_latest(hash, row.offset))
        else {
            return Ok(());
        };
        for entry in &entries {
            index.blocks.put(entry, row.offset);
        }
        // Make the catch-all entry stale by raising its offset. Any later record of the key is at `row.offset + 1` or
        // above, so it can still reuse the entry.
        index.blocks.put(&catch_all, row.offset + 1);
        index.sweep(&self.keydir, entries.len() + 1);
        Ok(())
    }
}
