//! Secondary index definitions: a row's index entries, and the ranges to scan for a condition.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use crate::columns::Columns;
use crate::condition::{Lexer, QuotedTest};
use crate::{Condition, Error, FieldPath, Found, Picker, Result, Test, Value, encode};

/// Maximum number of index entries for one row. A row whose arrays would produce more is instead a candidate in every
/// lookup.
const MAX_ENTRIES_PER_ROW: usize = 1_000;

const MAX_ENTRY_BYTES: usize = 32 << 10;

/// Longer values are truncated in messages.
const MAX_DISPLAY_CHARS: usize = 60;

/// A secondary index on one or more fields: `city+age` serves lookups by city, and by city and age. The suffix
/// `:unique` adds a uniqueness constraint. `body:text` is a full-text index on one field, and serves only `matches`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Index {
    fields: Vec<FieldPath>,
    is_unique: bool,
    is_text: bool,
    is_primary_key: bool,
}

/// The index ranges to scan for a condition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lookup {
    /// Sorted, disjoint ranges. Every matching row has an entry in one of them.
    pub ranges: Vec<Range<Vec<u8>>>,
    /// More ranges, which can overlap. A row has an entry in one of them if only quotes keep it from having one in `ranges`.
    pub quoted: Vec<Range<Vec<u8>>>,
    /// The number of leading index fields that the lookup constrains.
    pub fields: usize,
    /// The number of leading fields constrained by equality. More of them make the lookup more selective.
    pub known: usize,
    /// The encoded values of the equality fields, which prefix every entry in the ranges.
    pub begin: Vec<u8>,
}

impl Index {
    /// An index over these fields.
    pub fn over(fields: impl IntoIterator<Item = FieldPath>) -> Self {
        Index {
            fields: fields.into_iter().collect(),
            is_unique: false,
            is_text: false,
            is_primary_key: false,
        }
    }

    /// A full-text index on this field.
    pub fn of_words(field: FieldPath) -> Self {
        Index {
            is_text: true,
            ..Index::over([field])
        }
    }

    /// The implicit index of a declared primary key: see [`Index::omits`].
    pub fn primary_key(columns: &Columns) -> Option<Self> {
        (!columns.key.is_empty()).then(|| Index {
            is_primary_key: true,
            ..Index::over(columns.key.iter().map(|name| FieldPath::named(name).typed(columns)))
        })
    }

    pub fn is_primary_key(&self) -> bool {
        self.is_primary_key
    }

    /// This index, sorted by the declared types. It serves conditions that are bound to them.
    pub fn typed(&self, columns: &Columns) -> Self {
        let bind = |field: &FieldPath| {
            if self.is_text {
                field.clone()
            } else {
                field.typed(columns)
            }
        };
        Index {
            fields: self.fields.iter().map(bind).collect(),
            ..*self
        }
    }

    /// What the entries depend on besides the index's text. Empty if it has no typed field.
    pub fn collations(&self) -> String {
        let typed = self
            .fields
            .iter()
            .filter_map(|field| Some(format!("\n{field} {}", field.collation()?)));
        typed.collect()
    }

    /// Identifies a unique constraint between nodes. Equal ids mean equal [`Index::values`]. Without typed fields, it is the name.
    pub fn constraint_id(&self) -> String {
        format!("{}{}", self.clone().plain(), self.collations().replace('\n', ", "))
    }

    /// Replaces the values of typed fields by their keys. `None` if one does not fit.
    pub(crate) fn collation_keys<'f, 'r>(&self, found: &'f [Found<'r>]) -> Option<Cow<'f, [Found<'r>]>> {
        let mut keys = Cow::Borrowed(found);
        for (position, (field, value)) in self.fields.iter().zip(found).enumerate() {
            if let Some(collation) = field.collation() {
                keys.to_mut()[position] = collation.key(value)?;
            }
        }
        Some(keys)
    }

    /// Whether this is a full-text index.
    pub fn is_text(&self) -> bool {
        self.is_text
    }

    /// Adds the uniqueness constraint.
    pub fn unique(self) -> Self {
        Index {
            is_unique: true,
            ..self
        }
    }

    /// Removes the uniqueness constraint.
    pub fn plain(self) -> Self {
        Index {
            is_unique: false,
            ..self
        }
    }

    /// Whether the index rejects duplicate values.
    pub fn is_unique(&self) -> bool {
        self.is_unique
    }

    /// Parses the value of `kv.indexes`, such as `email:unique city+age address.zip`.
    pub fn list(text: &str) -> Result<Vec<Self>> {
        let mut lexer = Lexer::new(text, "list of indexes")?;
        let mut list = Vec::new();
        while !lexer.at_end() {
            list.push(Self::parse_next(&mut lexer)?);
            lexer.consume_symbol(",");
        }
        Ok(list)
    }

    /// Formats a list for [`Index::list`].
    pub fn text(list: &[Self]) -> String {
        let list: Vec<_> = list.iter().map(Self::to_string).collect();
        list.join(" ")
    }

    fn parse_next(lexer: &mut Lexer<'_>) -> Result<Self> {
        let mut fields = vec![lexer.parse_field_with_lists()?];
        while lexer.consume_symbol("+") {
            fields.push(lexer.parse_field_with_lists()?);
        }
        let is_unique = lexer.consume_symbol(":");
        if is_unique && lexer.consume_keyword("text") {
            let several =
                |_| Error::invalid("a text index covers one field: define one per field, as in title:text body:text");
            return <[_; 1]>::try_from(fields)
                .map(|[field]| Index::of_words(field))
                .map_err(several);
        }
        if is_unique && !lexer.consume_keyword("unique") {
            return Err(lexer.syntax_error("'unique' or 'text'"));
        }
        Ok(Index {
            is_unique,
            ..Index::over(fields)
        })
    }

    /// The indexed fields, in order.
    pub fn fields(&self) -> &[FieldPath] {
        &self.fields
    }

    /// Creates an extractor for the indexed fields.
    pub fn picker(&self) -> Picker {
        Picker::new(&self.fields)
    }

    /// The index entries for a row's field values: one, or one per array element. Returns `None` if they are too many
    /// or too large, or if a value does not fit its declared type.
    pub fn entries(&self, found: &[Found<'_>]) -> Option<Vec<Vec<u8>>> {
        cross_product(self.collation_keys(found)?.iter().map(encode::entries))
    }

    /// The entries to which the uniqueness constraint applies: those in which every field is a non-null scalar. A row
    /// that lacks a field, or whose value does not fit its declared type, has none. Returns `None` if they are too many or too large.
    pub fn values(&self, found: &[Found<'_>]) -> Option<Vec<Vec<u8>>> {
        let Some(found) = self.collation_keys(found) else {
            return Some(Vec::new());
        };
        let is_value = |found: &Found<'_>| !matches!(found, Found::Null | Found::Other);
        let has_values = |found: &Found<'_>| {
            let mut has_values = false;
            found.each_leaf(&mut |leaf| has_values |= is_value(leaf));
            has_values
        };
        if !found.iter().all(has_values) {
            return Some(Vec::new());
        }
        let lists = found.iter().any(|found| matches!(found, Found::List(_)));
        let all = cross_product(found.iter().map(encode::entries))?;
        if !lists {
            return Some(all);
        }
        cross_product(found.iter().map(|found| {
            let mut values = Vec::new();
            found.each_leaf(&mut |leaf| values.extend(is_value(leaf).then(|| leaf.clone())));
            encode::entries(&Found::List(values))
        }))
    }

    /// Formats a row's indexed values for messages: `email "ana@example.org"`.
    pub fn show(&self, row: &[u8]) -> String {
        let found = self.typed(&Columns::default()).picker().pick(row).unwrap_or_default();
        let shown = self.fields.iter().zip(&found).map(|(field, found)| {
            let mut value = found.to_json_text();
            if let Some((end, _)) = value.char_indices().nth(MAX_DISPLAY_CHARS) {
                value.truncate(end);
                value.push('…');
            }
            format!("{field} {value}")
        });
        shown.collect::<Vec<_>>().join(" and ")
    }

    /// Whether at most one row can match, because the index is unique and the condition fixes each field to one value.
    pub fn names_one(&self, condition: &Condition) -> bool {
        let mut tests = Vec::new();
        collect_conjuncts(condition, &mut tests);
        let is_equality = |test: &Test| matches!(test, Test::Eq(value) | Test::Has(value) if *value != Value::Null);
        let is_fixed = |field| tests.iter().any(|(tested, test)| *tested == field && is_equality(test));
        self.is_unique && self.fields.iter().all(is_fixed)
    }

    /// Like [`Index::lookup`], but returns `None` unless the scan yields rows sorted by `field`. A result without
    /// ranges means the whole index.
    pub fn lookup_in_order(&self, condition: &Condition, field: &FieldPath) -> Option<Lookup> {
        let lookup = self.lookup(condition).unwrap_or_default();
        let is_in_order = !self.is_text
            && !self.is_primary_key
            && self.fields.get(lookup.known) == Some(field)
            && lookup.ranges.len() <= 1;
        (is_in_order && (lookup.fields == 0 || !lookup.ranges.is_empty())).then_some(lookup)
    }

    /// The ranges to scan for a condition, or `None` if this index cannot serve it.
    pub fn lookup(&self, condition: &Condition) -> Option<Lookup> {
        if self.is_text || self.is_primary_key && self.record_keys(condition).is_none() {
            return None;
        }
        let tests = key_tests(condition);
        let (mut begin, mut known, mut quoted) = (Vec::new(), 0, Vec::new());
        for field in &self.fields {
            let of_field = || {
                tests
                    .iter()
                    .filter(|(tested, ..)| *tested == field)
                    .map(|(_, test)| &**test)
            };
            let within = |range: Range<Vec<u8>>| [&begin[..], &range.start].concat()..[&begin[..], &range.end].concat();
            let unquoted = of_field().filter_map(|test| QuotedTest::new(field, test));
            quoted.extend(unquoted.flat_map(|test| test.ranges()).map(within));
            let value = of_field().find_map(|test| match test {
                Test::Eq(value) | Test::Has(value) => Some(Found::from(value)),
                Test::IsNull => Some(Found::Null),
                _ => None,
            });
            if let Some(value) = value {
                encode::append(&value, &mut begin);
                known += 1;
                continue;
            }
            // Different elements of a list can pass different tests, so their ranges must not be intersected.
            let is_list = field.has_lists() || of_field().any(|test| matches!(test, Test::Has(_)));
            let usable = if is_list { 1 } else { usize::MAX };
            let ranges = of_field()
                .filter(|test| is_indexable(test))
                .take(usable)
                .map(encode::ranges);
            let Some(ranges) = ranges.reduce(|one, other| intersect(&one, &other)) else {
                break;
            };
            return Some(Lookup {
                ranges: ranges.into_iter().map(within).collect(),
                quoted,
                fields: known + 1,
                known,
                begin,
            });
        }
        (known > 0).then(|| Lookup {
            ranges: vec![encode::beginning_with(begin.clone())],
            quoted,
            fields: known,
            known,
            begin,
        })
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, field) in self.fields.iter().enumerate() {
            write!(f, "{}{field}", if index > 0 { "+" } else { "" })?;
        }
        match self.is_unique {
            true => f.write_str(":unique"),
            false if self.is_text => f.write_str(":text"),
            false if self.is_primary_key => f.write_str(" (primary key)"),
            false => Ok(()),
        }
    }
}

impl FromStr for Index {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut lexer = Lexer::new(text, "index")?;
        let index = Self::parse_next(&mut lexer)?;
        lexer.expect_end("'+' and another field, ':unique', ':text' or the end")?;
        Ok(index)
    }
}

/// The Cartesian product of the fields' entries, or `None` if it exceeds the limits.
fn cross_product(fields: impl Iterator<Item = Vec<Vec<u8>>>) -> Option<Vec<Vec<u8>>> {
    let mut all = vec![Vec::new()];
    for more in fields {
        if all.len() * more.len() > MAX_ENTRIES_PER_ROW {
            return None;
        }
        if all.iter().chain(&more).map(Vec::len).max() > Some(MAX_ENTRY_BYTES / 2) {
            return None;
        }
        let with = |prefix: &Vec<u8>| more.iter().map(|end| [&prefix[..], end].concat()).collect::<Vec<_>>();
        all = all.iter().flat_map(with).collect();
    }
    Some(all)
}

/// The tests that every matching row must pass, as they apply to index entries.
pub(crate) fn key_tests(condition: &Condition) -> Vec<(&FieldPath, Cow<'_, Test>)> {
    let mut tests = Vec::new();
    collect_conjuncts(condition, &mut tests);
    let tests = tests.into_iter();
    tests
        .map(|(field, test)| (field, field.test_on_keys(test).map_or(Cow::Borrowed(test), Cow::Owned)))
        .collect()
}

/// Collects the tests that every matching row must pass.
fn collect_conjuncts<'c>(condition: &'c Condition, tests: &mut Vec<(&'c FieldPath, &'c Test)>) {
    match condition {
        Condition::Test { field, test } => tests.push((field, test)),
        Condition::And(parts) => parts.iter().for_each(|part| collect_conjuncts(part, tests)),
        Condition::All | Condition::Or(_) | Condition::Not(_) => {}
    }
}

/// Whether a test can narrow an index scan. A substring search has to read every string.
fn is_indexable(test: &Test) -> bool {
    match test {
        Test::Like(pattern) => !pattern.prefix().is_empty(),
        _ => !matches!(test, Test::Contains(_) | Test::Matches(_)),
    }
}

/// Intersects two sorted lists of ranges.
pub(crate) fn intersect(one: &[Range<Vec<u8>>], other: &[Range<Vec<u8>>]) -> Vec<Range<Vec<u8>>> {
    let mut both = Vec::new();
    let (mut a, mut b) = (0, 0);
    while let (Some(one), Some(other)) = (one.get(a), other.get(b)) {
        let (start, end) = (
            one.start.clone().max(other.start.clone()),
            one.end.clone().min(other.end.clone()),
        );
        if start < end {
            both.push(start..end);
        }
        match one.end < other.end {
            true => a += 1,
            false => b += 1,
        }
    }
    both
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn index(fields: &[&str]) -> Index {
        Index::over(fields.iter().map(|field| field.parse().unwrap()))
    }

    fn lookup(fields: &[&str], condition: &str) -> Option<(usize, usize, usize)> {
        let lookup = index(fields).lookup(&condition.parse().unwrap())?;
        Some((lookup.ranges.len(), lookup.fields, lookup.known))
    }

    #[test]
    fn lookup_uses_leftmost_prefix_of_fields() {
        let both = ["city", "age"];
        assert_eq!(lookup(&both, "city = 'Oslo'"), Some((1, 1, 1)));
        assert_eq!(
            lookup(&both, "age >= 18 and city = 'Oslo' and name = 'x'"),
            Some((1, 2, 1))
        );
        assert_eq!(lookup(&both, "city in ('Oslo', 'Rome') and age = 3"), Some((2, 1, 0)));
        assert_eq!(lookup(&both, "city = 'Oslo' and age > 3 and age < 2"), Some((0, 2, 1)));
        assert_eq!(lookup(&both, "tags has 'a'"), None);
        assert_eq!(lookup(&both, "city is null and age > 3"), Some((1, 2, 1)));
        for condition in [
            "age = 18",
            "city contains 'O'",
            "city = 'Oslo' or age = 3",
            "not city = 'Oslo'",
        ] {
            assert_eq!(lookup(&both, condition), None, "{condition}");
        }
        assert_eq!(index(&["city", "address.zip"]).to_string(), "city+address.zip");
    }

    #[test]
    fn lookup_is_sorted_by_field_after_equality_prefix() {
        let in_order = |condition: &str, field: &str| {
            let index = index(&["city", "age"]);
            let lookup = index.lookup_in_order(&condition.parse().unwrap(), &field.parse().unwrap())?;
            Some((lookup.fields, lookup.known))
        };
        assert_eq!(in_order("true", "city"), Some((0, 0)));
        assert_eq!(in_order("city = 'Oslo'", "age"), Some((1, 1)));
        assert_eq!(in_order("city = 'Oslo' and age > 3", "age"), Some((2, 1)));
        assert_eq!(in_order("city > 'Oslo' and name = 'x'", "city"), Some((1, 0)));
        for (condition, field) in [
            ("true", "age"),
            ("city = 'Oslo'", "city"),
            ("city in ('Oslo', 'Rome')", "city"),
            ("city = 'Oslo' and age = 3", "age"),
            ("city > 'b' and city < 'a'", "city"),
        ] {
            assert_eq!(in_order(condition, field), None, "{condition} by {field}");
        }
    }

    #[test]
    fn index_list_round_trips_through_text() {
        let list = Index::list(r#" city+age, address.zip:unique  "first name" + a"#).unwrap();
        assert_eq!(Index::text(&list), r#"city+age address.zip:unique "first name"+a"#);
        assert!(list[1].is_unique() && list[1].clone().plain() == index(&["address.zip"]));
        assert_eq!(Index::list(&Index::text(&list)), Ok(list));
        assert_eq!(Index::list(" "), Ok(Vec::new()));
        assert_eq!("city+age".parse(), Ok(index(&["city", "age"])));
        for text in ["city+", "+age", "city;age", "email:", "email:uniq", "1"] {
            assert!(Index::list(text).is_err() && text.parse::<Index>().is_err(), "{text}");
        }
        assert!("city age".parse::<Index>().is_err() && "".parse::<Index>().is_err());
    }

    #[test]
    fn entries_returns_none_above_entry_limit() {
        let index = index(&["a", "b"]);
        let list = |length: usize| format!("[{}]", (0..length).map(|n| n.to_string()).collect::<Vec<_>>().join(","));
        let entries = |a, b| {
            let row = format!("{{\"a\":{},\"b\":{}}}", list(a), list(b));
            let found = index.picker().pick(row.as_bytes()).unwrap();
            index.entries(&found).map(|entries| entries.len())
        };
        assert_eq!(
            (entries(3, 2), entries(1_000, 0), entries(40, 40)),
            (Some(6), Some(1_000), None)
        );
    }

    #[test]
    fn uniqueness_applies_only_to_non_null_scalars() {
        let index = index(&["a", "b"]).unique();
        let kept = |row: &str| {
            let found = index.picker().pick(row.as_bytes()).unwrap();
            let (kept, entries) = (index.values(&found).unwrap(), index.entries(&found).unwrap());
            assert!(kept.iter().all(|value| entries.contains(value)), "{row}");
            kept.len()
        };
        for (row, count) in [
            (r#"{"a":1,"b":"x"}"#, 1),
            (r#"{"a":1}"#, 0),
            (r#"{"a":1,"b":null}"#, 0),
            (r#"{"a":{},"b":2}"#, 0),
            (r#"{"a":[],"b":2}"#, 0),
            (r#"{"a":[1,null,2,[3]],"b":2}"#, 2),
        ] {
            assert_eq!(kept(row), count, "{row}");
        }
        assert_eq!(index.show(br#"{"a":[1,"x"],"b":false}"#), r#"a [1,"x"] and b false"#);
        let names_one = |condition: &str| index.names_one(&condition.parse().unwrap());
        assert!(names_one("b = 2 and a = 1 and c > 3") && !names_one("a = 1") && !names_one("a = 1 and b is null"));
        assert!(!index.clone().plain().names_one(&"a = 1 and b = 2".parse().unwrap()));
    }

    fn value() -> impl Strategy<Value = String> {
        prop_oneof!["[0-4]", Just("null".to_owned()), "\"[ab]{0,2}\"", "\\[[0-4],[0-4]\\]"]
    }

    fn test() -> impl Strategy<Value = String> {
        let scalar = || prop_oneof!["[0-4]", "'[ab]{0,2}'"];
        let word = prop_oneof!["=", "<", "<=", ">", ">=", "!=", "has"].prop_map(|word: String| word);
        prop_oneof![
            (word, scalar()).prop_map(|(word, value)| format!("{word} {value}")),
            (scalar(), scalar()).prop_map(|(one, other)| format!("in ({one}, {other})")),
            Just("is null".to_owned()),
            "starts with '[ab]?'",
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn lookup_ranges_cover_every_matching_row(
            row in (value(), value()),
            tests in prop::collection::vec(("[ab]", test()), 1..4),
        ) {
            let row = format!("{{\"a\":{},\"b\":{}}}", row.0, row.1);
            let condition = tests.iter().map(|(field, test)| format!("{field} {test}")).collect::<Vec<_>>().join(" and ");
            let parsed: Condition = condition.parse().unwrap();
            let index = index(&["a", "b"]);
            if let Some(lookup) = index.lookup(&parsed)
                && parsed.holds(row.as_bytes()).unwrap()
            {
                let found = index.picker().pick(row.as_bytes()).unwrap();
                let entries = index.entries(&found).unwrap();
                let is_there = entries.iter().any(|entry| lookup.ranges.iter().any(|range| range.contains(entry)));
                prop_assert!(is_there, "{} {}", row, condition);
            }
        }
    }
}
