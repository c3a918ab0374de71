//! Schema versions: each stored row records its version, and older rows are converted on read.
//!
//! Version 1 writes no version field, so rows written before a type had versions count as version 1.

use std::collections::BTreeMap;
use std::fmt::Display;

use model::{
    Column, Condition, Error, FieldPath, Find, Index, Matcher, Measure, RawFields, Result, Summary, Test, Value,
};
use serde_json::value::RawValue;

use super::row_decoding::untyped_shape;
use super::{Query, Row, key_fields, stored};
use crate::backend::Table;

const VERSION_FIELD: &str = "_version";

/// A row converted from an older version.
pub struct Converted<T> {
    pub(super) row: T,
    /// The row as its original type serializes it. Any other stored fields belong to other writers.
    pub(super) known: Vec<u8>,
}

/// Decodes an older row as `Old`, recursively if it is older still, and converts it to `T`.
pub fn convert<Old: Row, T: TryFrom<Old, Error: Display>>(key: &[u8], value: &[u8]) -> Result<Converted<T>> {
    let (old, known) = decode::<Old>(key, value)?;
    let known = known.map_or_else(|| stored::to_json(&old), Ok)?;
    let row = T::try_from(old).map_err(|error| stored::decode_error(key, error))?;
    Ok(Converted { row, known })
}

/// Decodes a row of `T`'s version or older. For a converted row, also returns [`Converted::known`].
pub(super) fn decode<T: Row>(key: &[u8], value: &[u8]) -> Result<(T, Option<Vec<u8>>)> {
    let Some(convert) = T::FROM_OLDER else {
        return Ok((stored::decode_without_conversion(key, value)?, None));
    };
    let mut fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(value).map_err(|error| stored::decode_error(key, error))?;
    let field = fields.remove(VERSION_FIELD).filter(|field| field.get() != "null");
    let version = parse_version(key, field)?;
    if version > T::STORED_VERSION {
        return Err(stored::decode_error(key, mismatch_reason::<T>(version)));
    }
    if version == T::STORED_VERSION {
        let value = serde_json::to_vec(&fields).map_err(|error| stored::decode_error(key, error))?;
        return Ok((stored::decode_without_conversion(key, &value)?, None));
    }
    let Converted { row, known } = convert(key, value)?;
    match row.key().into_key_bytes()? == key {
        true => Ok((row, Some(known))),
        false => Err(stored::decode_error(key, "its conversion changes the key")),
    }
}

fn parse_version(key: &[u8], field: Option<&RawValue>) -> Result<u32> {
    let number = field.map_or(Ok(1), |field| field.get().parse());
    number.map_err(|_| stored::decode_error(key, format!("its {VERSION_FIELD} is not an integer")))
}

fn mismatch_reason<T: Row>(version: u32) -> String {
    let advice = match version < T::STORED_VERSION {
        true => "single fields are not converted, so `upgrade()` the rows first",
        false => "a newer program wrote it",
    };
    format!(
        "the row has version {version}, but the type has version {}: {advice}",
        T::STORED_VERSION
    )
}

/// Appends the version field to a row's JSON object, if the type is versioned.
pub(super) fn append_version_field<T: Row>(mut json: Vec<u8>) -> Vec<u8> {
    if T::FROM_OLDER.is_some() && json.pop_if(|last| *last == b'}').is_some() {
        let comma = if json.len() > 1 { "," } else { "" };
        json.extend_from_slice(format!("{comma}\"{VERSION_FIELD}\":{}}}", T::STORED_VERSION).as_bytes());
    }
    json
}

/// The version column, if the type is versioned.
pub(super) fn version_column<T: Row>() -> Option<Column> {
    T::FROM_OLDER.map(|_| Column {
        field: FieldPath::named(VERSION_FIELD),
        missing: Value::from(1_u64),
    })
}

/// A condition that matches rows of older versions, if the type is versioned.
pub(super) fn older_rows_condition<T: Row>() -> Option<Condition> {
    let is_current = Test::Gte(u64::from(T::STORED_VERSION).into());
    version_column::<T>().map(|column| !Condition::test(column.field, is_current))
}

/// Widens a condition to all older rows, because they may match after conversion.
pub(crate) fn include_older_rows<T: Row>(condition: &Condition) -> Condition {
    match older_rows_condition::<T>() {
        Some(older) => condition.clone() | older,
        None => condition.clone(),
    }
}

/// The type's indexes. A versioned type also indexes the version field, to detect remaining older rows.
pub(crate) fn indexes<T: Row>() -> Vec<Index> {
    let mut indexes = T::indexes();
    indexes.extend(version_column::<T>().map(|column| Index::over([column.field])));
    indexes
}

/// Applies [`include_older_rows`] only if older rows exist, so that an index can serve the condition otherwise.
pub(crate) async fn include_older_rows_if_any<T: Row>(condition: &Condition, rows: Query<T>) -> Result<Condition> {
    let Some(Column { field, .. }) = version_column::<T>() else {
        return Ok(condition.clone());
    };
    for test in [Test::IsNull, Test::Lt(u64::from(T::STORED_VERSION).into())] {
        let older = rows
            .clone()
            .modify_find(|find| find.condition = Condition::test(field.clone(), test));
        if older.limit(1).count().await? > 0 {
            return Ok(include_older_rows::<T>(condition));
        }
    }
    Ok(condition.clone())
}

/// Rejects a query whose condition or order uses a field that conversion changes, because the table compares stored rows.
/// Converts every older row to find out.
pub(super) async fn check_comparable<T: Row>(table: &Table, find: &Find) -> Result<()> {
    let Some(Column { field: version, .. }) = version_column::<T>() else {
        return Ok(());
    };
    let (mut fields, key) = (find.condition.fields(), key_fields::<T>());
    fields.extend(find.order.iter().map(|order| &order.field));
    fields.retain(|field| !key.paths().contains(field));
    // A condition on the version comes from `include_older_rows`, whose callers convert the rows.
    if fields.is_empty() || fields.contains(&&version) {
        return Ok(());
    }
    for test in [Test::IsNull, Test::Lt(u64::from(T::STORED_VERSION).into())] {
        let mut older = Find::keyed(Condition::test(version.clone(), test), key_fields::<T>());
        (older.scan, older.skip_invalid, older.as_stored) = (true, true, true);
        let matcher = Matcher::for_query(&older, untyped_shape::<T>());
        let mut rows = table.matches(&older, &matcher).await?;
        while let Some(row) = rows.next().await? {
            // A row that cannot be converted fails the queries that return it.
            let Ok(converted) = stored::decode::<T>(&row.key, &row.value).and_then(|it| stored::to_json(&it)) else {
                continue;
            };
            if let Some(field) = changed_field(&fields, &row.value, &converted)? {
                return Err(Error::invalid(format!(
                    "{} has rows of an older version, whose conversion changes {field}: await `upgrade()` before you query by it",
                    T::TOPIC
                )));
            }
        }
    }
    Ok(())
}

fn changed_field<'f>(fields: &[&'f FieldPath], before: &[u8], after: &[u8]) -> Result<Option<&'f FieldPath>> {
    let rows = [RawFields::of(before)?, RawFields::of(after)?];
    Ok(fields.iter().copied().find(|field| {
        let path = match field.has_lists() {
            true => FieldPath::named(&field.names()[0]),
            false => (*field).clone(),
        };
        let [before, after] = rows
            .each_ref()
            .map(|row| serde_json::from_str::<serde_json::Value>(row.at(&path)?.get()).ok());
        let number = |value: &Option<serde_json::Value>| value.as_ref()?.as_f64();
        before != after && (number(&before).is_none() || number(&before) != number(&after))
    }))
}

/// Whether a stored row has exactly `T`'s version.
pub(super) fn is_current<T: Row>(value: &[u8]) -> bool {
    RawFields::of(value).is_ok_and(|fields| check_current::<T>(b"", &fields).is_ok())
}

/// Rejects reading individual fields from a row of another version, in which they may have a different meaning.
pub(super) fn check_current<T: Row>(key: &[u8], fields: &RawFields<'_>) -> Result<()> {
    let Some(column) = version_column::<T>() else {
        return Ok(());
    };
    match parse_version(key, fields.at(&column.field))? {
        version if version == T::STORED_VERSION => Ok(()),
        // Not a `Decode` error, because `skip_invalid` must not silently drop valid rows.
        version => Err(Error::invalid(format!(
            "row '{}': {}",
            String::from_utf8_lossy(key),
            mismatch_reason::<T>(version)
        ))),
    }
}

/// Adds each group's minimum and maximum version to an aggregation. Returns their column indexes in descending order.
pub(super) fn add_version_min_max<T: Row>(summary: &mut Summary) -> Vec<usize> {
    let Some(column) = version_column::<T>() else {
        return Vec::new();
    };
    summary.measured_mut(Measure::Min).push(column.clone());
    summary.measured_mut(Measure::Max).push(column);
    let last = summary.columns().len() - 1;
    vec![last, last - summary.measured(Measure::Max).len()]
}

/// Like [`check_current`], for a column added by [`add_version_min_max`].
pub(super) fn check_aggregated_version<T: Row>(version: &str) -> Result<()> {
    let reason = match version.parse() {
        Ok(version) if version == T::STORED_VERSION => return Ok(()),
        Ok(version) => mismatch_reason::<T>(version),
        // There are no rows.
        Err(_) if version == "null" => return Ok(()),
        Err(_) => format!("its {VERSION_FIELD} is not an integer"),
    };
    Err(Error::invalid(format!("a row of {}: {reason}", T::TOPIC)))
}
