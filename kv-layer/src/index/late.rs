//! Rows that have entered an index before their schema was known: they stand where every search looks, until one gives them their places.
//!
//! Invariant: a row gets its entries in the moment in which it leaves that part, which searches and saved files have first. So none
//! of them misses it.

use std::sync::Arc;

use model::{Error, Result};

use super::{Definition, Over, WILD, is_latest, is_live, wild};
use crate::Table;
use crate::breathe::breathe;
use crate::keydir::KeyHash;

impl Table {
    /// Gives such rows their places in an index that is built.
    pub(crate) async fn place_late(&self, over: &Over) -> Result<()> {
        if !self.layout.by_schema {
            return Ok(());
        }
        let Some(definition) = self.indexes.definitions().into_iter().find(|it| it.over == *over) else {
            return Ok(());
        };
        let mut rest = Some(wild());
        while rest.is_some() {
            for (hash, _) in self.look_up(over, &mut rest, false)? {
                self.place_one(&definition, hash)?;
            }
            breathe().await;
        }
        Ok(())
    }

    fn place_one(&self, definition: &Arc<Definition>, hash: KeyHash) -> Result<()> {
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
        let Some(index) = index.filter(|_| !entries.contains(&unplaced) && is_latest(&self.keydir, hash, row.offset))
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
