//! The declared primary key. It is an index that omits every row whose record key follows from its key columns, so it is usually empty.
//!
//! Invariant: if a row matches a condition that the index serves, it has an entry or one of [`Index::record_keys`]. Both sides derive
//! the record key from collation keys, which are equal if the values are.

use std::ops::Range;

use super::Collation;
use crate::columns::{Columns, Datum};
use crate::index::key_tests;
use crate::key_fields::{join_key, string_key_format};
use crate::{Condition, FieldPath, Found, Index, Picker, Result, Test, Value, encode};

/// Maximum number of record keys that one condition looks up.
const MAX_RECORD_KEYS: usize = 10_000;

/// A range of index entries, and the displayed record key that a primary key implies.
type PointLookup = (Range<Vec<u8>>, Option<Vec<u8>>);

impl Index {
    /// The displayed record keys to read in addition to [`Index::lookup`]. `None` unless this is a primary key, and the condition limits
    /// each of its columns to some values.
    pub fn record_keys(&self, condition: &Condition) -> Option<Vec<Vec<u8>>> {
        let tests = self.is_primary_key().then(|| key_tests(condition))?;
        let mut keys = vec![Vec::new()];
        for field in self.fields() {
            let of_field = tests.iter().filter(|(tested, ..)| *tested == field);
            let choices = of_field.filter_map(|(_, test)| match &**test {
                Test::Eq(value) => Some(std::slice::from_ref(value)),
                Test::OneOf(values) => Some(&values[..]),
                _ => None,
            });
            let values = choices
                .filter(|it| !it.contains(&Value::Null))
                .min_by_key(|it| it.len())?;
            if keys.len() * values.len() > MAX_RECORD_KEYS {
                return None;
            }
            let extended = keys.iter().flat_map(|key| {
                values
                    .iter()
                    .map(move |value| [&key[..], &[Found::from(value)]].concat())
            });
            keys = extended.collect();
        }
        Some(keys.iter().filter_map(|key| record_key(key)).collect())
    }

    /// What [`Index::lookup`] and [`Index::record_keys`] return if the first fields must equal these values. `None` if that is not
    /// one range.
    pub fn point_lookup(&self, values: &[Value]) -> Option<PointLookup> {
        let required = if self.is_primary_key() { self.fields().len() } else { 1 };
        if self.is_text() || values.len() < required {
            return None;
        }
        let (mut begin, mut keys) = (Vec::new(), Vec::new());
        for (field, value) in self.fields().iter().zip(values) {
            let key = match (field.collation(), value) {
                (_, Value::Null) => return None,
                (None, _) | (Some(Collation::Number), Value::Number(_)) => Found::from(value),
                (Some(collation), _) => collation.key_of_json(&value.to_json_text())?,
            };
            encode::append(&key, &mut begin);
            keys.extend(self.is_primary_key().then_some(key));
        }
        Some((encode::beginning_with(begin), record_key(&keys)))
    }

    /// Whether a primary key needs no entry for the row with this displayed key and these fields.
    pub fn omits(&self, key: &[u8], found: &[Found<'_>]) -> bool {
        let derived = || record_key(&self.collation_keys(found)?);
        self.is_primary_key() && (found.contains(&Found::Null) || derived().is_some_and(|it| it == key))
    }
}

fn record_key(values: &[Found<'_>]) -> Option<Vec<u8>> {
    let texts = values.iter().map(|value| match value {
        Found::Text(text) => Some(text.to_string()),
        Found::Number(number) => Some(number.to_string()),
        Found::Bool(bool) => Some(bool.to_string()),
        Found::Null | Found::List(_) | Found::Other => None,
    });
    let texts = texts.collect::<Option<Vec<_>>>()?;
    join_key(&Vec::from_iter(texts.iter().map(String::as_str)))
}

/// Describes the one spelling that a value has in a key, if `text` is another.
fn other_key_spelling(value: &Datum<'_>, text: &str) -> Option<&'static str> {
    match value {
        Datum::Int(number) if *text != number.to_string() => Some("as plain digits, without leading zeros"),
        Datum::Uuid(_) => {
            let is_canonical =
                |(at, byte): (usize, u8)| (byte == b'-') == [8, 13, 18, 23].contains(&at) && !byte.is_ascii_uppercase();
            (!text.bytes().enumerate().all(is_canonical)).then_some("in lower case, with the usual hyphens")
        }
        _ => None,
    }
}

impl Columns {
    /// Rejects a row that fails [`Columns::check_row`] or [`Columns::check_key`], unless the declaration is lenient.
    pub fn check_write(&self, key: &[u8], row: &[u8]) -> Result<()> {
        if !self.is_enforced() {
            return Ok(());
        }
        self.check_row(row)?;
        self.check_key(key, row)
    }

    /// Checks that a row's key columns equal its displayed key, so that no other row can have the same values.
    pub fn check_key(&self, key: &[u8], row: &[u8]) -> Result<()> {
        if self.key.is_empty() {
            return Ok(());
        }
        let Ok(parts) = string_key_format(self.key.len())?.split(key) else {
            bail!("the key must be {}, as the primary key declares", self.key.join("/"));
        };
        // Any collation makes the picker return JSON text.
        let path = |name| FieldPath::named(name).with_collation(Some(Collation::Number));
        let paths: Vec<_> = self.key.iter().map(path).collect();
        for ((path, part), found) in paths.iter().zip(&parts).zip(Picker::new(&paths).pick(row)?) {
            let (Found::Text(json), Some(ty)) = (&found, self.type_of(&path.names()[0])) else {
                bail!("column {path} is in the primary key, and must have a single value that is not null");
            };
            let is_same = |of_key: Datum<'_>| ty.read(json) == Some(of_key);
            if crate::json::string_lossy(json).as_deref().unwrap_or(json) != part
                && !ty.scalar.read_text(part).is_some_and(is_same)
            {
                bail!("column {path} is in the primary key, but its value differs from the row's key");
            }
            if let Some(spelling) = ty
                .scalar
                .read_text(part)
                .and_then(|value| other_key_spelling(&value, part))
            {
                bail!("column {path} is in the primary key, so the row's key must have it {spelling}");
            }
        }
        Ok(())
    }
}
