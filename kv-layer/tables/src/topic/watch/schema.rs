//! Decodes the changes of a table whose values have schemas.

use model::{Change, Error, Result, Revision};

use crate::store::SchemaError;
use crate::table::Table;

/// Decodes the values to JSON, up to the first row that fails the watch. Returns that row's offset, unless no change precedes it:
/// then it returns the error. With `skip_invalid`, such a row becomes a deletion.
pub(super) fn decode(table: &Table, changes: &mut Vec<Change>, skip_invalid: bool) -> Result<Option<i64>> {
    let Some(codec) = table.schema_codec() else {
        return Ok(None);
    };
    for mut change in std::mem::take(changes) {
        if let Change::Put(row) = &mut change {
            let revision = row.revision;
            match codec.decode(&row.value)? {
                Ok(json) => row.value = json,
                Err(error @ SchemaError::Unreachable(_)) => return Err(codec.decode_error(&row.key, error)),
                Err(_) if skip_invalid => {
                    let (key, expired) = (row.key.clone(), false);
                    change = Change::Delete { key, revision, expired };
                }
                Err(SchemaError::NoSchema(reason) | SchemaError::Unfit(reason)) => {
                    match check_overwritten(table, &row.key, revision, &reason) {
                        Ok(()) => continue,
                        Err(error) if changes.is_empty() => return Err(error),
                        Err(_) => return Ok(Some(revision.offset)),
                    }
                }
            }
        }
        changes.push(change);
    }
    Ok(None)
}

/// A watch may omit overwritten values, so a value that cannot be decoded is an error only while it is its key's latest.
pub(super) fn check_overwritten(table: &Table, key: &[u8], revision: Revision, reason: &str) -> Result<()> {
    table.apply_committed()?;
    let hash = table.keydir.hash(&table.layout.keys.stored(key)?);
    match table.keydir.is_latest(hash, revision.offset) {
        true => Err(Error::Decode {
            key: String::from_utf8_lossy(key).into_owned(),
            reason: format!("revision {revision}: {reason}"),
        }),
        false => Ok(()),
    }
}
