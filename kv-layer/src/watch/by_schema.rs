//! Changes of a table whose values have schemas.

use model::{Change, Error, KvRow, Result};

use crate::Table;

/// Makes JSON of their values. One that does not fit its schema is told as a deletion, as any record that is no row.
pub(super) fn decode(table: &Table, changes: &mut [Change]) -> Result<()> {
    if !table.layout.by_schema {
        return Ok(());
    }
    for change in changes {
        let Change::Put(row) = change else { continue };
        match table.json_of(&row.key, &row.value) {
            Ok(json) => row.value = json,
            // Its schema may come. A later record of its key lets watchers go on without.
            Err(error) if !matches!(error, Error::Decode { .. }) && is_latest(table, row)? => return Err(error),
            Err(_) => {
                *change = Change::Delete {
                    key: row.key.clone(),
                    revision: row.revision,
                    expired: false,
                };
            }
        }
    }
    Ok(())
}

fn is_latest(table: &Table, row: &KvRow) -> Result<bool> {
    table.apply_to(table.stable().offset)?;
    let place = table
        .keydir
        .find(table.keydir.hash(&table.layout.keys.stored(&row.key)?));
    Ok(place.is_some_and(|place| place.offset == row.revision.offset))
}
