//! Converts between rows and records, whose key is text and whose value is JSON.

use std::fmt::Display;

use model::{Error, Find, KvRow, Result};
use serde_json::{Map, Value};

use super::{KeyField, Row, key, version};

/// Runs the `before_write` hook, and returns the record's key and value.
pub(crate) fn encode<T: Row>(row: &T) -> Result<(Vec<u8>, Vec<u8>)> {
    let (mut value, mut copy) = round_trip(row)?;
    let key = row.key().into_key_bytes()?;
    if let Some(hook) = T::BEFORE_WRITE {
        hook(&mut copy)?;
        check_key_unchanged(&copy, &key)?;
        value = round_trip(&copy)?.0;
    }
    Ok((key, version::append_version_field::<T>(value)))
}

pub(crate) fn to_json<T: Row>(row: &T) -> Result<Vec<u8>> {
    serde_json::to_vec(row).map_err(|error| Error::invalid(format!("cannot serialize the row: {error}")))
}

/// Serializes a row and deserializes it again, to reject rows that could not be read back. For example, NaN is
/// serialized as `null`.
fn round_trip<T: Row>(row: &T) -> Result<(Vec<u8>, T)> {
    let value = to_json(row)?;
    let unreadable = |error| Error::invalid(format!("the serialized row cannot be deserialized: {error}"));
    let copy = serde_json::from_slice(&value).map_err(unreadable)?;
    Ok((value, copy))
}

/// Decodes a row, converting it if it has an older version.
pub(crate) fn decode<T: Row>(key: &[u8], value: &[u8]) -> Result<T> {
    Ok(version::decode(key, value)?.0)
}

/// Decodes the results of a multi-get.
pub(crate) fn decode_each<T: Row>(keys: &[Vec<u8>], values: Vec<Option<bytes::Bytes>>) -> Result<Vec<Option<T>>> {
    let row = |(key, value): (&Vec<u8>, Option<bytes::Bytes>)| value.map(|value| decode(key, &value)).transpose();
    keys.iter().zip(values).map(row).collect()
}

/// Decodes query results, honoring `skip_invalid`.
pub(super) fn decode_results<T: Row>(find: &Find, rows: Vec<KvRow>) -> Result<Vec<T>> {
    let rows = rows.into_iter().map(|row| decode(&row.key, &row.value));
    rows.filter(|row| !(find.skip_invalid && matches!(row, Err(Error::Decode { .. }))))
        .collect()
}

/// Decodes a row without version conversion. The record's key overrides the key fields in the value, which a producer
/// may omit.
pub(super) fn decode_without_conversion<T: Row>(key: &[u8], value: &[u8]) -> Result<T> {
    if let Ok(row) = serde_json::from_slice::<T>(value)
        && row.key().into_key_bytes().is_ok_and(|own| own == key)
    {
        return Ok(row);
    }
    let row =
        T::deserialize(Value::Object(parse_with_key::<T>(key, value)?)).map_err(|error| decode_error(key, error))?;
    let own = row.key().into_key_bytes()?;
    if own != key {
        return Err(decode_error(
            key,
            format!("its type serializes this key as '{}'", String::from_utf8_lossy(&own)),
        ));
    }
    Ok(row)
}

/// Applies `change`, which must not alter the key, and returns the new value. Fields unknown to `T` are preserved,
/// because other programs or newer versions may need them.
pub(crate) fn modify<T: Row>(key: &[u8], value: &[u8], change: impl FnOnce(&mut T) -> Result<()>) -> Result<Vec<u8>> {
    let (mut row, known) = version::decode::<T>(key, value)?;
    let known = known.map_or_else(|| round_trip(&row).map(|(known, _)| known), Ok)?;
    change(&mut row)?;
    if let Some(hook) = T::BEFORE_WRITE {
        hook(&mut row)?;
    }
    let new = version::append_version_field::<T>(round_trip(&row)?.0);
    check_key_unchanged(&row, key)?;
    // Check that the result decodes: serde rejects a field that appears under both its name and an alias.
    let whole = model::with_unknown(&new, &known, value, |whole| decode::<T>(key, whole).is_ok())?;
    Ok(whole.unwrap_or(new))
}

/// Adapts a change that cannot fail for [`modify`].
pub(crate) fn infallible<T>(change: impl FnOnce(&mut T)) -> impl FnOnce(&mut T) -> Result<()> {
    |row| {
        change(row);
        Ok(())
    }
}

fn check_key_unchanged<T: Row>(row: &T, key: &[u8]) -> Result<()> {
    if row.key().into_key_bytes()? == key {
        return Ok(());
    }
    let names: Vec<_> = T::KEY.iter().map(KeyField::name).collect();
    Err(Error::Invalid {
        field: Some(names.join("+")),
        reason: "cannot change a row's key: write a new row and delete this one".to_owned(),
    })
}

/// The row's JSON, with the key fields taken from the record's key.
pub(crate) fn with_key_fields<T: Row>(key: &[u8], value: &[u8]) -> Result<Vec<u8>> {
    serde_json::to_vec(&parse_with_key::<T>(key, value)?).map_err(|error| decode_error(key, error))
}

fn parse_with_key<T: Row>(key: &[u8], value: &[u8]) -> Result<Map<String, Value>> {
    let mut row: Map<String, Value> = serde_json::from_slice(value).map_err(|error| decode_error(key, error))?;
    let fields = key::split(key, T::KEY.len()).map_err(|error| decode_error(key, error))?;
    for (field, text) in T::KEY.iter().zip(fields) {
        field.insert_into(&mut row, text);
    }
    Ok(row)
}

pub(crate) fn decode_error(key: &[u8], reason: impl Display) -> Error {
    Error::Decode {
        key: String::from_utf8_lossy(key).into_owned(),
        reason: reason.to_string(),
    }
}
