//! Versions of a type: a stored row says which one has written it, and an older one is converted when it is read.
//!
//! The first version writes no mark, so every row from before there were versions is of it.

use std::collections::BTreeMap;
use std::fmt::Display;

use model::{Column, Condition, Error, FieldPath, Index, Measure, RawFields, Result, Summary, Test, Value};
use serde_json::value::RawValue;

use super::{Query, Row, stored};

/// The field of a stored row that has its version.
const MARK: &str = "_version";

/// A row that was made of an older one.
pub struct Converted<T> {
    pub(super) row: T,
    /// What the type that it was stored as knows of it: other fields belong to somebody else.
    pub(super) known: Vec<u8>,
}

/// Reads a stored row of an older version as `Old`, which may convert it in turn, and makes a `T` of that.
pub fn convert<Old: Row, T: TryFrom<Old, Error: Display>>(key: &[u8], value: &[u8]) -> Result<Converted<T>> {
    let (old, known) = read::<Old>(key, value)?;
    let known = known.map_or_else(|| stored::json(&old), Ok)?;
    let row = T::try_from(old).map_err(|error| stored::unfit(key, error))?;
    Ok(Converted { row, known })
}

/// Reads a row of any version up to that of `T`; of one that was converted also [`Converted::known`].
pub(super) fn read<T: Row>(key: &[u8], value: &[u8]) -> Result<(T, Option<Vec<u8>>)> {
    let Some(convert) = T::FROM_OLDER else {
        return Ok((stored::read_plain(key, value)?, None));
    };
    let mut fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(value).map_err(|error| stored::unfit(key, error))?;
    let mark = fields.remove(MARK).filter(|mark| mark.get() != "null");
    let version = number(key, mark)?;
    if version > T::STORED_VERSION {
        return Err(stored::unfit(key, other_version::<T>(version)));
    }
    if version == T::STORED_VERSION {
        let value = serde_json::to_vec(&fields).map_err(|error| stored::unfit(key, error))?;
        return Ok((stored::read_plain(key, &value)?, None));
    }
    let Converted { row, known } = convert(key, value)?;
    match row.key().text()? == key {
        true => Ok((row, Some(known))),
        false => Err(stored::unfit(key, "its conversion changes the key")),
    }
}

fn number(key: &[u8], mark: Option<&RawValue>) -> Result<u32> {
    let number = mark.map_or(Ok(1), |mark| mark.get().parse());
    number.map_err(|_| stored::unfit(key, format!("its {MARK} is not an integer")))
}

fn other_version<T: Row>(version: u32) -> String {
    let advice = match version < T::STORED_VERSION {
        true => "single fields are not converted, so `upgrade()` the rows first",
        false => "a newer program wrote it",
    };
    format!(
        "the row has version {version}, but the type has version {}: {advice}",
        T::STORED_VERSION
    )
}

/// The JSON of a row, which is an object with its key at least, with the mark of its type.
pub(super) fn marked<T: Row>(mut json: Vec<u8>) -> Vec<u8> {
    if T::FROM_OLDER.is_some() && json.pop_if(|last| *last == b'}').is_some() {
        let comma = if json.len() > 1 { "," } else { "" };
        json.extend_from_slice(format!("{comma}\"{MARK}\":{}}}", T::STORED_VERSION).as_bytes());
    }
    json
}

/// Where rows say their version, if the type has several.
pub(super) fn column<T: Row>() -> Option<Column> {
    T::FROM_OLDER.map(|_| Column {
        field: FieldPath::named(MARK),
        missing: Value::from(1_u64),
    })
}

/// The rows of older versions, if the type has any.
pub(super) fn older<T: Row>() -> Option<Condition> {
    let is_current = Test::Gte(u64::from(T::STORED_VERSION).into());
    column::<T>().map(|column| !Condition::test(column.field, is_current))
}

/// The stored rows that can meet a condition once they are converted.
pub(crate) fn or_older<T: Row>(condition: &Condition) -> Condition {
    match older::<T>() {
        Some(older) => condition.clone() | older,
        None => condition.clone(),
    }
}

/// The indexes of a type. One with several versions also has that which says whether older rows are left.
pub(crate) fn indexes<T: Row>() -> Vec<Index> {
    let mut indexes = T::indexes();
    indexes.extend(column::<T>().map(|column| Index::over([column.field])));
    indexes
}

/// As [`or_older`] while there are older rows; then the condition itself, which an index can serve.
pub(crate) async fn among_stored<T: Row>(condition: &Condition, rows: Query<T>) -> Result<Condition> {
    let Some(Column { field, .. }) = column::<T>() else {
        return Ok(condition.clone());
    };
    for test in [Test::IsNull, Test::Lt(u64::from(T::STORED_VERSION).into())] {
        let older = rows
            .clone()
            .with(|find| find.condition = Condition::test(field.clone(), test));
        if older.limit(1).count().await? > 0 {
            return Ok(or_older::<T>(condition));
        }
    }
    Ok(condition.clone())
}

/// Whether a stored row is of just this version.
pub(super) fn is_current<T: Row>(value: &[u8]) -> bool {
    RawFields::of(value).is_ok_and(|fields| check_current::<T>(b"", &fields).is_ok())
}

/// Refuses to read single fields of a row of another version: they may mean something else there.
pub(super) fn check_current<T: Row>(key: &[u8], fields: &RawFields<'_>) -> Result<()> {
    let Some(column) = column::<T>() else { return Ok(()) };
    match number(key, fields.at(&column.field))? {
        version if version == T::STORED_VERSION => Ok(()),
        // It is no `Decode`: `skip_invalid` is not to leave out rows that are fine.
        version => Err(Error::invalid(format!(
            "row '{}': {}",
            String::from_utf8_lossy(key),
            other_version::<T>(version)
        ))),
    }
}

/// Has a summary tell the least and the greatest version of each group. Gives their places among its columns, the later one first.
pub(super) fn ask<T: Row>(summary: &mut Summary) -> Vec<usize> {
    let Some(column) = column::<T>() else { return Vec::new() };
    summary.measured_mut(Measure::Min).push(column.clone());
    summary.measured_mut(Measure::Max).push(column);
    let last = summary.columns().len() - 1;
    vec![last, last - summary.measured(Measure::Max).len()]
}

/// As [`check_current`], of what [`ask`] has asked for.
pub(super) fn check_summed<T: Row>(version: &str) -> Result<()> {
    let reason = match version.parse() {
        Ok(version) if version == T::STORED_VERSION => return Ok(()),
        Ok(version) => other_version::<T>(version),
        // There are no rows.
        Err(_) if version == "null" => return Ok(()),
        Err(_) => format!("its {MARK} is not an integer"),
    };
    Err(Error::invalid(format!("a row of {}: {reason}", T::TOPIC)))
}
