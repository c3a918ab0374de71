//! Rows that were indexed before their schema was known. They stay in the catch-all range until a query indexes them properly.
//!
//! Invariant: a row gets its entries in the same step in which it leaves that range. Queries and saved files read that range first, so
//! they cannot miss the row.

use std::sync::Arc;

use model::{Error, Result};

use super::{IndexDefinition, WILD, catch_all_range, is_live};
use crate::runtime::yield_now;
use crate::store::{IndexKind, KeyHash};
use crate::table::Table;

impl Table {
    /// Gives such rows their places in an index that is built.
    pub(crate) async fn place_late(&self, over: &IndexKind) -> Result<()> {
        if !self.layout.by_schema {
            return Ok(());
        }
        let Some(definition) = self.indexes.definitions().into_iter().find(|it| it.over == *over) else {
            return Ok(());
        };
        let mut rest = Some(catch_all_range());
        while rest.is_some() {
            for (hash, _) in self.look_up(over, &mut rest, false)? {
                self.place_one(&definition, hash)?;
            }
            yield_now().await;
        }
        Ok(())
    }

    fn place_one(&self, definition: &Arc<IndexDefinition>, hash: KeyHash) -> Result<()> {
        let row = match self.latest(hash) {
            Ok(Some(row)) => row,
            // What becomes of one that does not fit is for the search to say.
            Ok(None) | Err(Error::Decode { .. }) => return Ok(()),
            Err(error) => return Err(error),
        };
        let entries = definition.entries(&self.layout.keys, hash, &row.key, &row.value);
        let unplaced = [WILD, &hash.to_bytes()[..]].concat();
        let mut list = self.indexes.list.write();
        let index = list.iter_mut().find(|index| Arc::ptr_eq(&index.definition, definition));
        let Some(index) = index.filter(|_| !entries.contains(&unplaced) && self.keydir.is_latest(hash, row.offset))
        else {
            return Ok(());
        };
        for entry in &entries {
            index.blocks.put(entry, row.offset);
        }
        // With another offset it is dead; and any later record of the key has this one at least.
        index.blocks.put(&unplaced, row.offset + 1);
        index.blocks.owe(2 * (entries.len() + 1));
        let is_live = |entry: &[u8], offset| is_live(&self.keydir, entry, offset).is_some();
        index.blocks.sweep(is_live);
        Ok(())
    }
}
