//! Suggests a declaration from sample rows. Invariant: every row of the sample fits the suggestion.

use super::{Column, ColumnType, Columns, MAX_COLUMNS, Scalar};
use crate::json;

const UUID_CHARS: usize = 36;
const DATE_CHARS: usize = 10;

/// What the rows so far say about their fields.
#[derive(Debug, Default)]
pub struct Suggestion {
    fields: Vec<Field>,
    rows: u64,
}

#[derive(Debug, Default)]
struct Field {
    name: String,
    /// `None` while all values and elements were null.
    scalar: Option<Scalar>,
    has_arrays: bool,
    has_scalars: bool,
    /// The number of rows in which the field equals the key.
    key_matches: u64,
}

impl Suggestion {
    /// Adds a row, with its displayed key if it belongs to a table. Ignores anything but a JSON object.
    pub fn add(&mut self, key: Option<&str>, row: &str) {
        let Some(members) = json::named_fields(row) else { return };
        self.rows += 1;
        for (name, value) in members {
            let known = self.fields.iter().position(|field| field.name == name);
            let at = known.unwrap_or(self.fields.len());
            if known.is_none() && at < MAX_COLUMNS && !name.is_empty() {
                let name = name.into_owned();
                self.fields.push(Field {
                    name,
                    ..Field::default()
                });
            }
            if let Some(field) = self.fields.get_mut(at).filter(|_| value != "null") {
                field.add(key, value);
            }
        }
    }

    /// The fields that `declared` lacks, except those that were always null or empty. If `declared` has no primary key,
    /// a field that always equals the key becomes it.
    pub fn columns(&self, declared: &Columns) -> Columns {
        let mut suggested = Columns::default();
        for field in self.fields.iter().filter(|field| declared.get(&field.name).is_none()) {
            let ty = match (field.scalar, field.has_arrays) {
                (None, _) => continue,
                (Some(scalar), true) if scalar == Scalar::Jsonb || field.has_scalars => Scalar::Jsonb.into(),
                (Some(scalar), is_array) => ColumnType { scalar, is_array },
            };
            suggested.columns.push(Column::new(&field.name, ty));
            if field.key_matches == self.rows && declared.key.is_empty() && suggested.key.is_empty() {
                suggested.key.push(field.name.clone());
            }
        }
        suggested
    }
}

impl Field {
    fn add(&mut self, key: Option<&str>, value: &str) {
        let elements = json::elements(value);
        self.has_arrays |= elements.is_some();
        self.has_scalars |= elements.is_none();
        let is_key = key == Some(json::string_lossy(value).as_deref().unwrap_or(value));
        self.key_matches += u64::from(is_key && !value.starts_with(['[', '{']));
        for value in elements.unwrap_or(vec![value]).into_iter().filter(|it| *it != "null") {
            let found = narrowest_type(value);
            let before = ColumnType::from(self.scalar.unwrap_or(found));
            self.scalar = Some(before.widen(found.into()).scalar);
        }
    }
}

/// Strings of digits stay text, because they are often codes. Fractions become `numeric`, which loses no digit.
fn narrowest_type(value: &str) -> Scalar {
    let is_dated = |text: &str| text.as_bytes().get(4) == Some(&b'-');
    let has_zone = |text: &str| text.bytes().skip(DATE_CHARS).any(|byte| b"Zz+-".contains(&byte));
    let candidates: &[Scalar] = match json::string_lossy(value).as_deref() {
        Some(text) if is_dated(text) && text.len() <= DATE_CHARS => &[Scalar::Date, Scalar::Text],
        Some(text) if is_dated(text) && has_zone(text) => &[Scalar::TimestampTz(None), Scalar::Text],
        Some(text) if is_dated(text) => &[Scalar::Timestamp(None), Scalar::Text],
        Some(text) if text.len() == UUID_CHARS => &[Scalar::Uuid, Scalar::Text],
        Some(_) => &[Scalar::Text],
        None if matches!(value, "true" | "false") => &[Scalar::Boolean],
        None if value.parse::<i64>().is_ok() => &[Scalar::BigInt],
        None => &[Scalar::Numeric(None)],
    };
    let fitting = candidates.iter().find(|scalar| scalar.read(value).is_some());
    fitting.copied().unwrap_or(Scalar::Jsonb)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VALUES: &str = r#"null true 1 1.50 1e400 1e99999 99999999999999999999 "" "007" "2026-03-01" "2026-13-01" "2026-03-01T12:00:00"
        "2026-03-01T12:00:00.5+01:00" "0f8fad5b-d9cb-469f-a165-70867728950e" [] [null] [1,2.5] ["a"] [[1]] {} [{}]"#;

    #[test]
    fn suggests_the_narrowest_types_and_the_key() {
        let mut sample = Suggestion::default();
        sample.add(
            Some("1"),
            r#"{"n":1,"id":1,"at":"2026-03-01","zip":"0150","tags":[],"none":null}"#,
        );
        sample.add(
            Some("2"),
            r#"{"n":2.50,"id":2,"at":"2026-03-01T12:00:00Z","tags":["a"],"more":[{}]}"#,
        );
        let suggest = |declared: &str| sample.columns(&declared.parse().unwrap()).to_string();
        assert_eq!(
            suggest(""),
            "n numeric, id bigint, at timestamptz, zip text, tags text[], more jsonb, primary key (id)"
        );
        assert_eq!(
            suggest("n real, zip text primary key, tags json, more json"),
            "id bigint, at timestamptz"
        );
    }

    proptest! {
        #[test]
        fn every_sampled_row_fits_the_suggestion(
            name in "[a \"'.(\n]{0,3}|strict|primary|null",
            values in prop::collection::vec(prop::sample::select(Vec::from_iter(VALUES.split_whitespace())), 1..4),
        ) {
            let name = serde_json::Value::from(name);
            let rows: Vec<_> = values.iter().map(|value| format!("{{{name}:{value}}}")).collect();
            let mut sample = Suggestion::default();
            rows.iter().for_each(|row| sample.add(Some("1"), row));
            let columns = sample.columns(&Columns::default());
            prop_assert_eq!(&columns.to_string().parse::<Columns>().unwrap(), &columns);
            prop_assert!(rows.iter().all(|row| columns.check_row(row.as_bytes()).is_ok()), "{}", columns);
        }
    }
}
