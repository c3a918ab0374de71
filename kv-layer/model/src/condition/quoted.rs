//! Detects the comparisons that fail only because one side is quoted, such as `"44" > 18` or `44 = '44'`.
//!
//! Whether such a row matches depends on the field's intended type, which is unknown. Any other mismatch of types is plainly
//! false: `null`, `"n/a"`, an object, and also `"7" > 18`.

use std::ops::Range;

use super::{FieldPath, Found, Number, Test, Value, prepare_operands, satisfies_predicate};
use crate::encode;

/// A test that ignores the quotes around numbers and booleans.
#[derive(Debug, Clone)]
pub(crate) struct QuotedTest {
    /// The test for unquoted strings, if it has a number or a boolean as an operand.
    for_strings: Option<Test>,
    /// The test with its operands unquoted, if that changes one.
    for_scalars: Option<Test>,
    /// How many arrays enclose the tested values: one for `[]`, and one for `has`.
    depth: usize,
}

impl QuotedTest {
    /// `None` if quotes cannot matter. They never do in a field that is compared by its declared type.
    pub(crate) fn new(field: &FieldPath, test: &Test) -> Option<Self> {
        if field.collation().is_some() {
            return None;
        }
        let operands = operands(test);
        let has_scalar = operands
            .iter()
            .any(|it| matches!(it, Value::Number(_) | Value::Bool(_)));
        let has_quoted = operands.iter().any(|it| unquote_operand(it).is_some());
        (has_scalar || has_quoted).then(|| QuotedTest {
            for_strings: has_scalar.then(|| element_test(test, Value::clone)),
            for_scalars: has_quoted.then(|| element_test(test, |it| unquote_operand(it).unwrap_or_else(|| it.clone()))),
            depth: usize::from(field.has_lists()) + usize::from(matches!(test, Test::Has(_))),
        })
    }

    /// Returns the value that passes, in a field that has failed the original test.
    #[inline]
    pub(super) fn find<'f, 'r>(&self, found: &'f Found<'r>) -> Option<&'f Found<'r>> {
        match self.depth {
            0 => self.passes(found).then_some(found),
            depth => self.find_element(depth, found),
        }
    }

    fn find_element<'f, 'r>(&self, depth: usize, found: &'f Found<'r>) -> Option<&'f Found<'r>> {
        match (depth, found) {
            (0, _) => self.passes(found).then_some(found),
            (_, Found::List(elements)) => elements.iter().find_map(|it| self.find_element(depth - 1, it)),
            _ => None,
        }
    }

    #[inline]
    fn passes(&self, found: &Found<'_>) -> bool {
        match (found, &self.for_strings, &self.for_scalars) {
            (Found::Text(text), Some(test), _) => {
                unquote(text).is_some_and(|it| satisfies_predicate(test, &Found::from(&it)))
            }
            (Found::Number(_) | Found::Bool(_), _, Some(test)) => satisfies_predicate(test, found),
            _ => false,
        }
    }

    /// The index ranges of all values that may pass. They can overlap.
    pub(crate) fn ranges(&self) -> Vec<Range<Vec<u8>>> {
        let mut ranges = self.for_scalars.as_ref().map(encode::ranges).unwrap_or_default();
        let operands = self.for_strings.as_ref().map(operands).unwrap_or_default();
        if operands.iter().any(|it| matches!(it, Value::Number(_))) {
            ranges.push(encode::numeric_strings());
        }
        if operands.iter().any(|it| matches!(it, Value::Bool(_))) {
            ranges.extend(encode::ranges(&Test::OneOf(vec!["false".into(), "true".into()])));
        }
        ranges
    }
}

fn operands(test: &Test) -> Vec<&Value> {
    match test {
        Test::Eq(it) | Test::Has(it) | Test::Lt(it) | Test::Lte(it) | Test::Gt(it) | Test::Gte(it) => vec![it],
        Test::OneOf(values) => values.iter().collect(),
        Test::Between(low, high) => vec![low, high],
        _ => Vec::new(),
    }
}

/// The test of a single value, with its operands converted.
fn element_test(test: &Test, convert: impl Fn(&Value) -> Value) -> Test {
    prepare_operands(match test {
        Test::Eq(it) | Test::Has(it) => Test::Eq(convert(it)),
        Test::Lt(it) => Test::Lt(convert(it)),
        Test::Lte(it) => Test::Lte(convert(it)),
        Test::Gt(it) => Test::Gt(convert(it)),
        Test::Gte(it) => Test::Gte(convert(it)),
        Test::OneOf(values) => Test::OneOf(values.iter().map(&convert).collect()),
        Test::Between(low, high) => Test::Between(convert(low), convert(high)),
        _ => test.clone(),
    })
}

fn unquote_operand(operand: &Value) -> Option<Value> {
    match operand {
        Value::Text(text) => unquote(text),
        _ => None,
    }
}

fn unquote(text: &str) -> Option<Value> {
    let boolean = text.parse().ok().map(Value::Bool);
    boolean.or_else(|| Number::parse(text).map(Value::Number))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::{Condition, Filter, Index};

    fn outcome(condition: &str, value: &str) -> Option<bool> {
        let filter = Filter::new(&condition.parse().unwrap());
        filter.matches(format!(r#"{{"a":{value},"b":1}}"#).as_bytes()).ok()
    }

    #[test]
    fn a_result_that_depends_on_quotes_is_an_error() {
        for (condition, value, expected) in [
            ("a > 18", r#""44""#, None),
            ("not a > 18", r#""44""#, None),
            ("a != 1.5", r#""1.50""#, None),
            ("a between -5 and 0", r#""-3""#, None),
            ("a = '44'", "44", None),
            ("a in ('x', '7')", "7", None),
            ("a = true", r#""true""#, None),
            ("a has 7", r#"[1,"7"]"#, None),
            ("a[] >= '7'", "[1,8]", None),
            ("a > 18 and b = 1", r#""44""#, None),
            ("a > 18 and b = 2", r#""44""#, Some(false)),
            ("a > 18 or b = 1", r#""44""#, Some(true)),
            ("a in (44, '44')", r#""44""#, Some(true)),
            ("a has 7", r#"[7,"7"]"#, Some(true)),
            ("a > 18", r#""7""#, Some(false)),
            ("a > 18", r#""n/a""#, Some(false)),
            ("a > 18", r#""44 years""#, Some(false)),
            ("a > 18", "null", Some(false)),
            ("a > 18", "true", Some(false)),
            ("a = '44'", r#""44.0""#, Some(false)),
            ("a starts with '4'", "44", Some(false)),
        ] {
            assert_eq!(outcome(condition, value), expected, "{condition}: {value}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn an_index_returns_every_row_that_matches_or_fails(
            row in prop::collection::vec(r#"-?[19]|"-?0?[19](\.0)?"|true|"true"|"x"|\[1,"9"\]"#, 2),
            tests in prop::collection::vec("[ab] (=|<|>=|has) (-?[19]|'-?[19]'|true|'true')|[ab] in \\(1, '9'\\)", 1..4),
        ) {
            let row = format!(r#"{{"a":{},"b":{}}}"#, row[0], row[1]);
            let (condition, index): (Condition, Index) = (tests.join(" and ").parse().unwrap(), "a+b".parse().unwrap());
            if let Some(lookup) = index.lookup(&condition)
                && Filter::new(&condition).matches(row.as_bytes()) != Ok(false)
            {
                let entries = index.entries(&index.picker().pick(row.as_bytes()).unwrap()).unwrap();
                let mut ranges = lookup.ranges.iter().chain(&lookup.quoted);
                prop_assert!(ranges.any(|range| entries.iter().any(|it| range.contains(it))), "{} {}", row, condition);
            }
        }
    }
}
