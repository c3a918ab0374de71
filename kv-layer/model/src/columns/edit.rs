//! Changes a declaration, relates its primary key to `kv.key`, and describes it for users.

use serde_json::{Value as Json, json};

use super::{Column, Columns, Scalar, quoted};
use crate::{KeyFormat, Result};

impl Columns {
    /// Adds these columns, or replaces those of the same name. Also takes their primary key and mode, if they have them.
    pub fn set(&mut self, other: &Columns) -> Result<()> {
        for column in &other.columns {
            match self.columns.iter_mut().find(|it| it.name == column.name) {
                Some(existing) => existing.clone_from(column),
                None => self.columns.push(column.clone()),
            }
        }
        if !other.key.is_empty() {
            self.key.clone_from(&other.key);
        }
        if other.is_strict || other.is_lenient {
            (self.is_strict, self.is_lenient) = (other.is_strict, other.is_lenient);
        }
        self.validate()
    }

    /// Removes a column and, as in PostgreSQL, a primary key that includes it.
    pub fn remove(&mut self, name: &str) -> Result<()> {
        if self.get(name).is_none() {
            bail!("column {} is not declared", quoted(name));
        }
        self.columns.retain(|column| column.name != name);
        if self.key.iter().any(|it| it == name) {
            self.key.clear();
        }
        Ok(())
    }

    /// Applies the changes that led from `base` to this declaration to `current`, a concurrent edit of `base`. Returns `None` if the
    /// two conflict, or if that edit has removed the declaration or changed its strictness.
    pub fn rebase(&self, base: &Columns, current: &Columns) -> Option<Columns> {
        if current.is_empty() || (current.is_strict, current.is_lenient) != (base.is_strict, base.is_lenient) {
            return None;
        }
        let mut columns = Vec::new();
        let added = self.columns.iter().filter(|it| current.get(&it.name).is_none());
        for Column { name, .. } in current.columns.iter().chain(added) {
            columns.extend(merge_three_way(base.get(name), self.get(name), current.get(name))?.cloned());
        }
        let rebased = Columns {
            columns,
            key: merge_three_way(&base.key, &self.key, &current.key)?.clone(),
            is_strict: self.is_strict,
            is_lenient: self.is_lenient,
        };
        // Parsing validates the result.
        rebased.to_string().parse().ok()
    }

    /// The `kv.key` of a new table with this primary key. Only integers get a stricter type than `string`, because
    /// `uuid` and `time` accept fewer spellings than the columns do.
    pub fn default_key_format(&self) -> Option<KeyFormat> {
        let part = |name: &String| match self.type_of(name) {
            Some(ty) if ty.scalar.is_integer() && !ty.is_array => "int",
            _ => "string",
        };
        self.key.iter().map(part).collect::<Vec<_>>().join("/").parse().ok()
    }

    /// Fails if no key of this format could consist of the primary key's columns.
    pub fn check_key_format(&self, keys: &KeyFormat) -> Result<()> {
        if self.key.is_empty() || keys.is_plain() {
            return Ok(());
        }
        if keys.len() != self.key.len() {
            bail!(
                "primary key ({}) and kv.key={keys} have different numbers of fields",
                self.key.join(", ")
            );
        }
        for (part, name) in keys.to_string().split('/').zip(&self.key) {
            let example = match part {
                "string" => continue,
                "uuid" => r#""0f8fad5b-d9cb-469f-a165-70867728950e""#,
                "time" => r#""2026-05-01""#,
                _ => "0",
            };
            let ty = self.type_of(name).unwrap_or(Scalar::Text.into());
            if ty.read(example).is_none() {
                bail!(
                    "the primary key's column {} is {ty}, which cannot hold the {part} of kv.key={keys}",
                    quoted(name)
                );
            }
        }
        Ok(())
    }

    /// The JSON of `GET /columns/TOPIC` and `weir kv columns`. `origin` is null if nothing is declared.
    pub fn describe(&self, origin: &str) -> Json {
        let column = |it: &Column| json!({ "name": it.name, "type": it.ty.to_string(), "not_null": it.is_required });
        json!({
            "origin": (!self.is_empty()).then_some(origin),
            "declaration": self.to_string(),
            "columns": self.columns.iter().map(column).collect::<Json>(),
            "primary_key": self.key,
            "strict": self.is_strict && !self.is_empty(),
        })
    }
}

/// Returns `None` if both sides have changed `base`, and differ.
fn merge_three_way<T: PartialEq>(base: T, ours: T, theirs: T) -> Option<T> {
    match ours == base {
        true => Some(theirs),
        false => (theirs == base || theirs == ours).then_some(ours),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(text: &str) -> Columns {
        text.parse().unwrap()
    }

    #[test]
    fn edits_leave_other_columns_alone() {
        let mut edited = columns("strict (id bigint primary key, at text not null, n integer not null)");
        edited.set(&columns("tags text[], at date")).unwrap();
        assert_eq!(
            edited,
            columns("strict (id bigint primary key, at date, n integer not null, tags text[])")
        );
        edited.remove("n").unwrap();
        assert_eq!(edited.key, ["id"]);
        edited.remove("id").unwrap();
        assert_eq!(edited, columns("strict (at date, tags text[])"));
        assert!(edited.remove("id").is_err());
    }

    #[test]
    fn rebase_never_undoes_a_concurrent_edit() {
        let (base, ours) = (columns("a integer, b text"), columns("a bigint, b text, c date"));
        for (current, expected) in [
            ("a integer, b uuid, d text", Some("a bigint, b uuid, d text, c date")),
            ("a integer", Some("a bigint, c date")),
            ("a bigint, b text, c date", Some("a bigint, b text, c date")),
            (
                "a integer, b text primary key",
                Some("a bigint, b text primary key, c date"),
            ),
            ("a integer, b text, c text", None),
            ("b text", None),
            ("strict (a integer, b text)", None),
            ("", None),
        ] {
            assert_eq!(
                ours.rebase(&base, &columns(current)),
                expected.map(columns),
                "{current}"
            );
        }
    }

    #[test]
    fn key_format_must_be_able_to_hold_the_primary_key() {
        for (key, default, accepted, rejected) in [
            ("n", "int", "bytes string long", "uuid time int/int"),
            ("u", "string", "uuid", "int time"),
            ("t, n", "string/int", "string time/int int/string", "int uuid/int"),
        ] {
            let columns = columns(&format!("n bigint, u uuid, t timestamptz, primary key ({key})"));
            let accepts = |format: &str| columns.check_key_format(&format.parse().unwrap()).is_ok();
            assert_eq!(columns.default_key_format().unwrap().to_string(), default);
            assert!(accepts(default) && accepted.split(' ').all(accepts), "{key}");
            assert!(!rejected.split(' ').any(accepts), "{key}");
        }
        assert_eq!(columns("n bigint").default_key_format(), None);
    }
}
