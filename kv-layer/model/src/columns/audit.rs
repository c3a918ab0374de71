//! Counts the existing rows that do not fit a declaration.

use std::collections::{BTreeMap, HashMap};

use super::{Columns, Datum, quoted};
use crate::json;

const EXAMPLE_CHARS: usize = 80;

/// Checks rows against what a declaration adds to an earlier one.
#[derive(Debug, Clone)]
pub struct Audit {
    added: Columns,
    rows: u64,
    /// For each problem, the number of rows and the first of them.
    problems: BTreeMap<String, (u64, String)>,
}

impl Audit {
    /// Returns `None` if `after` requires nothing new. A declaration that becomes stricter is checked in full.
    pub fn of_change(before: &Columns, after: &Columns) -> Option<Self> {
        let mut added = after.clone();
        let is_stricter = after.is_strict && !before.is_strict || after.is_enforced() && !before.is_enforced();
        if !is_stricter {
            let is_unchanged = |name: &String| before.get(name) == after.get(name);
            if before.key == after.key && after.key.iter().all(is_unchanged) {
                added.key.clear();
            }
            added
                .columns
                .retain(|it| !is_unchanged(&it.name) || added.key.contains(&it.name));
        }
        let (rows, problems) = Default::default();
        (!added.is_empty()).then_some(Audit { added, rows, problems })
    }

    /// Checks a row. `id` is its displayed key if `is_key`, and otherwise its position in the topic.
    pub fn add(&mut self, id: &str, is_key: bool, row: &str) {
        self.rows += 1;
        let excerpt = |text: &str| {
            text.chars()
                .take(EXAMPLE_CHARS)
                .collect::<String>()
                .replace(char::is_control, " ")
        };
        for (problem, value) in self.problems_of(is_key.then_some(id.as_bytes()), row) {
            let example = || {
                let value = value
                    .map(|value| format!(", with {}", excerpt(value)))
                    .unwrap_or_default();
                format!("{} {}{value}", if is_key { "key" } else { "record" }, excerpt(id))
            };
            self.problems.entry(problem).or_insert_with(|| (0, example())).0 += 1;
        }
    }

    /// The problems of a row with this displayed key, each with the value that causes it. Their texts quote nothing of the row.
    pub fn problems_of<'r>(&self, key: Option<&[u8]>, row: &'r str) -> Vec<(String, Option<&'r str>)> {
        let Some(fields) = json::named_fields(row).map(HashMap::<_, _>::from_iter) else {
            return vec![("the value is not a JSON object".to_owned(), None)];
        };
        let mut problems = Vec::new();
        for column in &self.added.columns {
            let value = fields.get(column.name.as_str()).copied();
            match column.ty.read(value.unwrap_or("null")) {
                None => problems.push((format!("{} is not a valid {}", quoted(&column.name), column.ty), value)),
                Some(Datum::Null) if column.is_required => {
                    problems.push((format!("{} is null or missing", quoted(&column.name)), None));
                }
                Some(_) => {}
            }
        }
        if key.is_some_and(|key| self.added.check_key(key, row.as_bytes()).is_err()) {
            problems.push(("the primary key's columns do not match the key".to_owned(), None));
        }
        problems
    }

    /// One line for each problem, with an example.
    pub fn problems(&self) -> Vec<String> {
        let line = |(problem, (count, example)): (&String, &(u64, String))| {
            format!("{problem} in {count} of {} rows, such as {example}", self.rows)
        };
        self.problems.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(before: &str, after: &str) -> Option<Vec<String>> {
        let mut audit = Audit::of_change(&before.parse().unwrap(), &after.parse().unwrap())?;
        audit.add("1", true, r#"{"id":1,"at":"soon"}"#);
        audit.add("2", true, r#"{"id":3,"at":"later","n":1}"#);
        Some(audit.problems())
    }

    #[test]
    fn reports_only_what_a_change_adds() {
        let at = r#"at is not a valid date in 2 of 2 rows, such as key 1, with "soon""#;
        let n = "n is null or missing in 1 of 2 rows, such as key 1";
        let key = "the primary key's columns do not match the key in 1 of 2 rows, such as key 2";
        let all = "id bigint primary key, at date, n bigint not null";
        assert_eq!(problems("", all).unwrap(), [at, n, key]);
        assert_eq!(problems(all, &format!("strict ({all})")).unwrap(), [at, n, key]);
        assert_eq!(problems("id bigint, at date", all).unwrap(), [n, key]);
        assert_eq!(problems(all, &format!("{all}, more text")), Some(Vec::new()));
        assert_eq!(problems(all, "id bigint primary key, at date"), None);
    }
}
