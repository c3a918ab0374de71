//! Decodes the changes of a table whose values have schemas.

use model::{Change, KvRow, Result};

use crate::store::SchemaError;
use crate::table::Table;

/// Makes JSON of their values. One that does not fit its schema is told as a deletion, as any record that is no row.
pub(super) fn decode(table: &Table, changes: &mut [Change]) -> Result<()> {
    let Some(by_schema) = table.by_schema() else {
        return Ok(());
    };
    for change in changes {
        let Change::Put(row) = change else { continue };
        match by_schema.row(&row.value)? {
            Ok(json) => row.value = json,
            // It may be a good row, which nobody has deleted.
            Err(unread @ SchemaError::Away(_)) => return Err(by_schema.error(&row.key, unread)),
            // Its schema may come. A later record of its key lets watchers go on without.
            Err(unread @ SchemaError::NoSchema(_)) if is_latest(table, row)? => {
                return Err(by_schema.error(&row.key, unread));
            }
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
    let key = table.layout.keys.stored(&row.key)?;
    Ok(table.keydir.is_latest(table.keydir.hash(&key), row.revision.offset))
}
