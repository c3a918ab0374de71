//! Explains why a search cannot match: in a sample of the table a field is missing, or never has the type that its test needs.
//!
//! This is a warning, not an error. Rows have no schema, so a correct query can trigger it too: with an optional field
//! that no row has yet, or an enum that is a string in some rows and an object in others.

use model::{AsStored, Condition, FieldPath, Find, Found, Matcher, Picker, Result, Test, Value, Values};

use super::plan::MAX_FULL_SCAN_ROWS;
use crate::topic::Topic;

/// The maximum number of rows to examine. One is enough if its fields have the right types.
const SAMPLE_ROWS: usize = 256;
/// The maximum number of tests and sort fields to examine.
const MAX_PROBES: usize = 32;

impl Topic {
    /// Returns a warning if part of a query seems unable to match any row. Unless the result `is_empty`, this checks
    /// only a field named `key`, which users mistake for the row's key.
    pub async fn diagnose(&self, find: &Find, is_empty: bool) -> Result<Option<String>> {
        let find = &*self.typed(find);
        let mut probes = build_field_probes(find);
        probes.retain(|probe| is_empty || probe.field.names() == ["key"]);
        // A declared column is not misspelled, and its type decides how it compares.
        probes.retain(|probe| *probe.field == probe.field.untyped());
        let is_lookup = find.key.is_some() || find.after.is_some();
        if probes.is_empty() || is_lookup || self.past().is_some() || self.values() != Values::Json {
            return Ok(None);
        }
        // Starting a scan costs more the larger the table is, and a miss in an index has to stay cheap.
        if !find.scan && self.len().await? > MAX_FULL_SCAN_ROWS {
            return Ok(None);
        }
        let mut all = Find::all(Condition::All);
        (all.skip_invalid, all.limit) = (true, Some(SAMPLE_ROWS));
        let matcher = Matcher::new(&Condition::All, AsStored::new(Values::Json, find.in_key.clone()));
        let (mut rows, mut examined) = (self.matches(&all, &matcher).await?, 0);
        while examined < SAMPLE_ROWS
            && !probes.is_empty()
            && let Some(row) = rows.next().await?
        {
            examined += 1;
            probes.retain_mut(|probe| !probe.check_field_type(&row.value));
        }
        Ok(probes.first().filter(|_| examined > 0).map(|it| it.warning(examined)))
    }
}

/// One test of a condition, or one field of an order.
struct FieldTypeProbe<'f> {
    field: &'f FieldPath,
    /// `None` for a sort field.
    test: Option<&'f Test>,
    /// The enclosing fields, outermost first, then the field itself. Only the field itself if its path has `[]`.
    paths: Vec<FieldPath>,
    picker: Picker,
    /// The first value of a wrong type that was seen, with its index in `paths`.
    mismatch: Option<(usize, Found<'static>)>,
}

fn build_field_probes(find: &Find) -> Vec<FieldTypeProbe<'_>> {
    let mut tests = Vec::new();
    collect_field_tests(&find.condition, &mut tests);
    tests.extend(find.order.iter().map(|order| (&order.field, None)));
    tests.into_iter().take(MAX_PROBES).map(FieldTypeProbe::new).collect()
}

fn collect_field_tests<'f>(condition: &'f Condition, tests: &mut Vec<(&'f FieldPath, Option<&'f Test>)>) {
    match condition {
        Condition::All => {}
        Condition::Test { field, test } => tests.push((field, Some(test))),
        Condition::And(parts) | Condition::Or(parts) => parts.iter().for_each(|part| collect_field_tests(part, tests)),
        // Skip `!= null`: it matches exactly the rows that would cause a warning for `= null`.
        Condition::Not(inner)
            if matches!(
                **inner,
                Condition::Test {
                    test: Test::Eq(Value::Null),
                    ..
                }
            ) => {}
        Condition::Not(inner) => collect_field_tests(inner, tests),
    }
}

impl<'f> FieldTypeProbe<'f> {
    fn new((field, test): (&'f FieldPath, Option<&'f Test>)) -> Self {
        let mut paths: Vec<FieldPath> = Vec::new();
        for name in field.names() {
            let inner = paths.last().map(|outer| outer.clone().child(name));
            paths.push(inner.unwrap_or_else(|| FieldPath::named(name)));
        }
        if field.has_lists() {
            paths = vec![field.clone()];
        }
        FieldTypeProbe {
            field,
            test,
            picker: Picker::new(&paths),
            paths,
            mismatch: None,
        }
    }

    /// Whether the row's value has a type that can pass the test. If not, records the mismatch.
    fn check_field_type(&mut self, row: &[u8]) -> bool {
        let Ok(mut found) = self.picker.pick(row) else {
            return false;
        };
        let last = found.len() - 1;
        if self.field.has_lists()
            && let Found::List(elements) = &found[last]
        {
            let fitting = elements.iter().find(|element| is_compatible_type(self.test, element));
            let element = fitting.or_else(|| elements.iter().find(|element| **element != Found::Null));
            found[last] = element.cloned().unwrap_or(Found::Null);
        }
        if is_compatible_type(self.test, &found[last]) {
            return true;
        }
        let is_obstacle = |(depth, found): &(usize, Found<'_>)| match found {
            Found::Null => false,
            Found::Other => *depth == last,
            _ => true,
        };
        if self.mismatch.is_none() {
            self.mismatch = found.into_iter().enumerate().find(is_obstacle).map(|(depth, found)| {
                let found = match found {
                    Found::List(elements) => {
                        Found::List(elements.into_iter().take(1).map(Found::into_sorted).collect())
                    }
                    single => single.into_sorted(),
                };
                (depth, found)
            });
        }
        false
    }

    fn warning(&self, examined: usize) -> String {
        let field = self.field;
        let rows = format!("rows examined: {examined}");
        let Some((depth, found)) = &self.mismatch else {
            let advice = match field.names() {
                [name] if name == "key" => {
                    "it does not refer to the row's key. Get the row by key, search by prefix, or name the key over HTTP: key=id&where=id = 'a'"
                }
                [name, ..] if name == "value" => "name the fields of a value directly, as in city, not value.city",
                _ if field.has_lists() => "check its spelling and case, and that [] follows the name of a list",
                _ => "check its spelling and case",
            };
            return format!("no row has the field `{field}` ({rows}): {advice}");
        };
        let advice = match (found, self.test) {
            (Found::List(_), _) if depth + 1 < self.paths.len() => {
                let list = self.paths[*depth].clone().elements();
                let path = field.names()[depth + 1..].iter().fold(list, FieldPath::child);
                format!("write `{path}` to test its elements")
            }
            _ if depth + 1 < self.paths.len() => format!("a path such as `{field}` can only traverse objects"),
            (
                _,
                Some(Test::Lt(Value::Null) | Test::Lte(Value::Null) | Test::Gt(Value::Null) | Test::Gte(Value::Null)),
            ) => "nothing is less or greater than null: use `is null` or `is not null`".to_owned(),
            (_, Some(Test::Eq(Value::Null))) => {
                "`= null` means `is null`, and finds only rows in which the field is null or missing".to_owned()
            }
            (Found::Other, _) => format!("name a field inside it, as in {field}.name"),
            (Found::List(elements), _) if elements == &[Found::Other] => {
                format!("name a field of its elements, as in {field}[].name")
            }
            (Found::List(_), Some(Test::Like(_) | Test::Between(..))) => {
                format!("write `{field}[]` to test its elements")
            }
            (Found::List(_), _) => format!("use `{field} has VALUE`, with a value of the elements' type"),
            (_, Some(Test::Has(_))) => "`has` is for lists: use `=`, or `contains` for a substring".to_owned(),
            _ => "compare it with a value of that type; quote only text".to_owned(),
        };
        format!(
            "`{}` is {} ({rows}): {advice}",
            self.paths[*depth],
            describe_type(found)
        )
    }
}

/// Whether a value of this type can pass a test, or be sorted and indexed.
fn is_compatible_type(test: Option<&Test>, found: &Found<'_>) -> bool {
    let is_like =
        |found: &Found<'_>, value: &Value| std::mem::discriminant(found) == std::mem::discriminant(&Found::from(value));
    let is_text = |found: &Found<'_>| matches!(found, Found::Text(_));
    let has = |fits: &dyn Fn(&Found<'_>) -> bool| matches!(found, Found::List(elements) if elements.is_empty() || elements.iter().any(fits));
    let is_single = |found: &Found<'_>| matches!(found, Found::Bool(_) | Found::Number(_) | Found::Text(_));
    match test {
        None => is_single(found) || has(&is_single),
        Some(Test::IsNull) => true,
        Some(Test::Eq(Value::Null)) => *found == Found::Null,
        Some(Test::Eq(value) | Test::Lt(value) | Test::Lte(value) | Test::Gt(value) | Test::Gte(value)) => {
            is_single(found) && is_like(found, value)
        }
        Some(Test::OneOf(values)) => {
            values.is_empty() || values.iter().any(|it| *it == Value::Null || is_like(found, it))
        }
        Some(Test::StartsWith(_) | Test::Like(_)) => is_text(found),
        Some(Test::Contains(_) | Test::Matches(_)) => is_text(found) || has(&is_text),
        Some(Test::Between(low, high)) => is_single(found) && is_like(found, low) && is_like(found, high),
        Some(Test::Has(value)) => has(&|element| is_like(element, value)),
    }
}

fn describe_type(found: &Found<'_>) -> &'static str {
    match found {
        Found::Null => "null",
        Found::Bool(_) => "a boolean",
        Found::Number(_) => "a number",
        Found::Text(_) => "text",
        Found::Other => "an object",
        Found::List(elements) => match elements.first() {
            Some(Found::Number(_)) => "a list of numbers",
            Some(Found::Text(_)) => "a list of strings",
            Some(Found::Other) => "a list of objects or lists",
            _ => "a list",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &[u8] = br#"{"name":"Ana","age":31,"on":true,"tags":["vip"],"ids":[7],"none":[],"home":{"zip":"0150"},
        "items":[{"sku":"a"}]}"#;

    fn warning(condition: &str) -> Option<String> {
        let find = Find::all(condition.parse().unwrap());
        let mut probes = build_field_probes(&find);
        probes.retain_mut(|probe| !probe.check_field_type(ROW));
        probes.first().map(|probe| probe.warning(1))
    }

    #[test]
    fn warns_about_condition_that_cannot_match() {
        for (condition, fact, advice) in [
            ("key = 'a'", "no row has the field `key`", "key=id"),
            ("value.name = 'Ana'", "no row has the field `value.name`", "directly"),
            ("age = 1 or not Name = 'x'", "no row has the field `Name`", "spelling"),
            ("home.city = 'x'", "no row has the field `home.city`", "spelling"),
            ("tags = 'vip'", "`tags` is a list of strings", "tags has VALUE"),
            ("tags in ('vip')", "`tags` is a list of strings", "tags has VALUE"),
            ("tags starts with 'v'", "`tags` is a list of strings", "tags has VALUE"),
            ("ids > 3", "`ids` is a list of numbers", "ids has VALUE"),
            ("ids contains '7'", "`ids` is a list of numbers", "elements' type"),
            ("items has 'a'", "`items` is a list of objects", "items[].name"),
            ("items.sku = 'a'", "`items` is a list of objects", "write `items[].sku`"),
            ("age.years = 1", "`age` is a number", "only traverse objects"),
            ("items[].sku = 1", "`items[].sku` is text", "quote only text"),
            (
                "home[].zip = 'x'",
                "no row has the field `home[].zip`",
                "name of a list",
            ),
            ("tags like 'v%'", "`tags` is a list of strings", "write `tags[]`"),
            ("age between '1' and '2'", "`age` is a number", "quote only text"),
            ("home = 'x'", "`home` is an object", "home.name"),
            ("name has 'Ana'", "`name` is text", "`has` is for lists"),
            ("age = '31'", "`age` is a number", "quote only text"),
            ("home.zip = 150", "`home.zip` is text", "quote only text"),
            ("on = 'true'", "`on` is a boolean", "quote only text"),
            ("age > null", "`age` is a number", "is not null"),
            ("age = null", "`age` is a number", "null or missing"),
        ] {
            let warning = warning(condition).expect(condition);
            assert!(
                warning.starts_with(fact) && warning.contains(advice),
                "{condition}: {warning}"
            );
        }
    }

    #[test]
    fn does_not_warn_if_another_value_could_match() {
        for condition in [
            "name = 'Bo' and age > 99 and on = false and home.zip starts with '9'",
            "tags has 'x' and tags contains 'x' and tags matches 'x' and ids has 8 and none has 1",
            "items[].sku like 'x' and tags[] = 'x' and age between 1 and 2",
            "age is null and age != null and gone != null",
            "gone is null and gone = null and gone in (1, null) and gone in () and age in ('x', 1)",
        ] {
            assert_eq!(warning(condition), None, "{condition}");
        }
    }
}
