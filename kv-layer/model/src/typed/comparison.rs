//! Tests on a field that has a collation.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::rounded::may_be_rounded;
use super::{Collation, stored_value};
use crate::columns::parse_decimal;
use crate::condition::{satisfies_predicate, with_sorted_values};
use crate::{ExtendedTest, FieldPath, Found, Number, Test, Value, json};

/// A compiled test. A value that does not fit the type is compared as it is stored.
#[derive(Debug, Clone)]
pub(crate) struct TypedTest {
    collation: Collation,
    on_keys: Test,
    on_stored: Test,
    /// How many arrays enclose the tested values: one for `[]`, and one for `has`.
    depth: usize,
}

impl TypedTest {
    /// `None` if the field has no collation.
    pub(crate) fn new(field: &FieldPath, test: &Test) -> Option<Self> {
        if field.is_rounded_for(test) {
            return Self::new(&field.with_collation(Some(Collation::Number)), test);
        }
        let for_element = |test| match test {
            Test::Has(value) => Test::Eq(value),
            test => with_sorted_values(test),
        };
        Some(TypedTest {
            collation: field.collation()?,
            on_keys: for_element(field.test_on_keys(test)?),
            on_stored: for_element(test.clone()),
            depth: usize::from(field.has_lists()) + usize::from(matches!(test, Test::Has(_))),
        })
    }

    pub(crate) fn passes(&self, picked: &Found<'_>) -> bool {
        self.passes_at(self.depth, picked)
    }

    fn passes_at(&self, depth: usize, picked: &Found<'_>) -> bool {
        if depth > 0 {
            return matches!(picked, Found::List(elements) if elements.iter().any(|it| self.passes_at(depth - 1, it)));
        }
        match self.collation.key(picked) {
            Some(key) => satisfies_predicate(&self.on_keys, &key),
            None => satisfies_predicate(&self.on_stored, &stored_value(picked)),
        }
    }
}

impl FieldPath {
    /// The test with its operands replaced by their keys. `None` if it cannot be evaluated on keys.
    pub(crate) fn test_on_keys(&self, test: &Test) -> Option<Test> {
        let collation = self.collation()?;
        let key = |position: usize, value: &Value| {
            let key = match self.literals.get(position, value) {
                _ if *value == Value::Null => Found::Null,
                Some(digits) => collation.key_of_json(digits)?,
                None => collation.key_of_json(&serde_json::Value::from(value).to_string())?,
            };
            Value::try_from_scalar(key).ok()
        };
        Some(match test {
            Test::IsNull => Test::IsNull,
            // An operand that does not fit equals no value that does.
            Test::Eq(value) => key(0, value).map_or(Test::OneOf(Vec::new()), Test::Eq),
            Test::OneOf(values) => Test::OneOf(values.iter().enumerate().filter_map(|(at, it)| key(at, it)).collect()),
            Test::Has(value) => Test::Has(key(0, value)?),
            Test::Lt(value) => Test::Lt(key(0, value)?),
            Test::Lte(value) => Test::Lte(key(0, value)?),
            Test::Gt(value) => Test::Gt(key(0, value)?),
            Test::Gte(value) => Test::Gte(key(0, value)?),
            Test::StartsWith(_) | Test::Contains(_) | Test::Matches(_) => match test.extended()? {
                ExtendedTest::Between(low, high) => ExtendedTest::Between(key(0, low)?, key(1, high)?).into(),
                ExtendedTest::Like(_) => return None,
            },
        })
    }
}

/// The literals of one test that would not be exact as a [`Number`], by position. They are kept in the test's [`FieldPath`], because
/// [`Value`], [`Test`] and `Condition` were released as exhaustive. They are no part of the path's identity: all instances are equal.
#[derive(Debug, Clone, Default)]
pub(crate) struct ExactLiterals(Vec<(usize, Box<str>)>);

impl ExactLiterals {
    /// Keeps the digits of a number that is rounded, or could be taken for a rounded one. Positions must ascend.
    pub(crate) fn add(&mut self, position: usize, text: &str, value: &Value) {
        match *value {
            Value::Number(number) if loses_digits(text, number) => self.0.push((position, text.into())),
            Value::Number(number) if may_be_rounded(number) => self.0.push((position, number.to_string().into())),
            _ => {}
        }
    }

    /// The digits that were kept for this operand.
    pub(crate) fn get(&self, position: usize, value: &Value) -> Option<&str> {
        let (_, text) = &self.0[self.0.binary_search_by_key(&position, |(at, _)| *at).ok()?];
        // A program can combine the path with another test.
        (Value::Number(Number::parse(text)?) == *value).then_some(text)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Whether `number`, which was parsed from `text`, is written as another decimal.
pub(super) fn loses_digits(text: &str, number: Number) -> bool {
    let is_short = text.len() <= json::PRESERVED_DIGITS && !text.contains(['e', 'E']);
    !is_short && parse_decimal(text) != parse_decimal(&number.to_json().to_string())
}

impl PartialEq for ExactLiterals {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ExactLiterals {}

impl Ord for ExactLiterals {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl PartialOrd for ExactLiterals {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for ExactLiterals {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
