//! Rows as they lie in the topic: the key as text, the value as `serde_json` writes it.

use std::fmt::Display;

use model::{Error, Find, KvRow, Result};
use serde_json::{Map, Value};

use super::{KeyField, Row, key, version};

/// Key and value of the record that holds a row, as the type's `before_write` leaves it.
pub(crate) fn written<T: Row>(row: &T) -> Result<(Vec<u8>, Vec<u8>)> {
    let (mut value, mut copy) = checked(row)?;
    let key = row.key().text()?;
    if let Some(tidy) = T::BEFORE_WRITE {
        tidy(&mut copy)?;
        keeps_key(&copy, &key)?;
        value = checked(&copy)?.0;
    }
    Ok((key, version::marked::<T>(value)))
}

/// A row as serde writes it.
pub(crate) fn json<T: Row>(row: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(row).map_err(|error| Error::invalid(format!("cannot serialize the row: {error}")))
}

/// The same, and what is read of it. What could not be read again is refused: `serde_json` writes a number that is none as `null`,
/// for one.
fn checked<T: Row>(row: &T) -> Result<(Vec<u8>, T)> {
    let value = json(row)?;
    let unreadable = |error| Error::invalid(format!("the serialized row cannot be deserialized: {error}"));
    let copy = serde_json::from_slice(&value).map_err(unreadable)?;
    Ok((value, copy))
}

/// Reads a row, of whichever version.
pub(crate) fn read<T: Row>(key: &[u8], value: &[u8]) -> Result<T> {
    Ok(version::read(key, value)?.0)
}

/// Reads the value of each key that has one.
pub(crate) fn read_each<T: Row>(keys: &[Vec<u8>], values: Vec<Option<bytes::Bytes>>) -> Result<Vec<Option<T>>> {
    let row = |(key, value): (&Vec<u8>, Option<bytes::Bytes>)| value.map(|value| read(key, &value)).transpose();
    keys.iter().zip(values).map(row).collect()
}

/// Reads the rows that a search has found, but for those that do not fit if it leaves such out.
pub(super) fn read_found<T: Row>(find: &Find, rows: Vec<KvRow>) -> Result<Vec<T>> {
    let rows = rows.into_iter().map(|row| read(&row.key, &row.value));
    rows.filter(|row| !(find.skip_invalid && matches!(row, Err(Error::Decode { .. }))))
        .collect()
}

/// Reads a value as just this type. Its key is that of the record, whatever the value has at the key's fields: a producer may leave
/// them out.
pub(super) fn read_plain<T: Row>(key: &[u8], value: &[u8]) -> Result<T> {
    if let Ok(row) = serde_json::from_slice::<T>(value)
        && row.key().text().is_ok_and(|own| own == key)
    {
        return Ok(row);
    }
    let row = T::deserialize(Value::Object(complete::<T>(key, value)?)).map_err(|error| unfit(key, error))?;
    let own = row.key().text()?;
    if own != key {
        return Err(unfit(
            key,
            format!("its type serializes this key as '{}'", String::from_utf8_lossy(&own)),
        ));
    }
    Ok(row)
}

/// The value that a row gets by a change, which must leave its key as it is. Fields that the type does not know stay: another
/// program, or a newer version of this one, may need them.
pub(crate) fn changed<T: Row>(key: &[u8], value: &[u8], change: impl FnOnce(&mut T) -> Result<()>) -> Result<Vec<u8>> {
    let (mut row, known) = version::read::<T>(key, value)?;
    let known = known.map_or_else(|| checked(&row).map(|(known, _)| known), Ok)?;
    change(&mut row)?;
    if let Some(tidy) = T::BEFORE_WRITE {
        tidy(&mut row)?;
    }
    let new = version::marked::<T>(checked(&row)?.0);
    keeps_key(&row, key)?;
    // What it reads under an older name as well would stand there twice, which serde refuses.
    let whole = model::with_unknown(&new, &known, value, |whole| read::<T>(key, whole).is_ok())?;
    Ok(whole.unwrap_or(new))
}

fn keeps_key<T: Row>(row: &T, key: &[u8]) -> Result<()> {
    if row.key().text()? == key {
        return Ok(());
    }
    let names: Vec<_> = T::KEY.iter().map(KeyField::name).collect();
    Err(Error::Invalid {
        field: Some(names.join("+")),
        reason: "cannot change a row's key: write a new row and delete this one".to_owned(),
    })
}

/// The JSON text of a row with the key's fields as the key has them.
pub(crate) fn completed<T: Row>(key: &[u8], value: &[u8]) -> Result<Vec<u8>> {
    serde_json::to_vec(&complete::<T>(key, value)?).map_err(|error| unfit(key, error))
}

fn complete<T: Row>(key: &[u8], value: &[u8]) -> Result<Map<String, Value>> {
    let mut row: Map<String, Value> = serde_json::from_slice(value).map_err(|error| unfit(key, error))?;
    let fields = key::split(key, T::KEY.len()).map_err(|error| unfit(key, error))?;
    for (field, text) in T::KEY.iter().zip(fields) {
        field.complete(&mut row, text);
    }
    Ok(row)
}

/// A stored row is no row of its type.
pub(crate) fn unfit(key: &[u8], reason: impl Display) -> Error {
    Error::Decode {
        key: String::from_utf8_lossy(key).into_owned(),
        reason: reason.to_string(),
    }
}
