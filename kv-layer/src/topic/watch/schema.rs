//! Decodes the changes of a table whose values have schemas.

use model::{Change, KvRow, Result};

use crate::store::SchemaError;
use crate::table::Table;

/// Decodes the values to JSON. A value that does not match its schema becomes a deletion, like any invalid record.
pub(super) fn decode(table: &Table, changes: &mut [Change]) -> Result<()> {
    let Some(codec) = table.schema_codec() else {
        return Ok(());
    };
    for change in changes {
        let Change::Put(row) = change else { continue };
        match codec.decode(&row.value)? {
            Ok(json) => row.value = json,
            // The row may be valid, so it must not be reported as deleted.
            Err(error @ SchemaError::Away(_)) => return Err(codec.decode_error(&row.key, error)),
            // The schema may be registered later. Overwriting the key also unblocks the watchers.
            Err(error @ SchemaError::NoSchema(_)) if is_latest(table, row)? => {
                return Err(codec.decode_error(&row.key, error));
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
    table.apply_committed()?;
    let key = table.layout.keys.stored(&row.key)?;
    Ok(table.keydir.is_latest(table.keydir.hash(&key), row.revision.offset))
}
