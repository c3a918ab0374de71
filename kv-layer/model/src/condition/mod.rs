//! Row predicates: the argument of `find` in Rust, and of `where` in HTTP and the CLI.
//!
//! Conditions use two-valued logic:
//!
//! - A missing field is `null`.
//! - `city = null` is the same as `city is null`.
//! - `!=` is `not … =`, so `city != 'Oslo'` also matches rows without a city. Add `and city is not null` to exclude
//!   them.
//! - `<`, `<=`, `>` and `>=` compare only two numbers, two strings or two booleans. With `null` or mismatched types
//!   they are false, just as they match no row in SQL.
//! - A query fails at a row that would match, or no longer match, if `"44"` were `44` or `"true"` were `true`.
//! - Numbers compare exactly. Strings compare bytewise, except that ranges compare ISO 8601 times as instants.
//! - `not` matches exactly the rows that its operand does not match.
//! - A test on a path with `[]`, such as `items[].sku`, is true if any element passes it. `matches` treats all elements
//!   as one text.

mod decimal;
mod display;
mod extract;
mod field;
mod filter;
mod lexer;
mod number;
mod parse;
mod pattern;
mod quoted;
mod value;

#[cfg(test)]
mod list_tests;
#[cfg(test)]
mod tests;

use std::ops::{BitAnd, BitOr, Not};

pub use extract::{Found, Picker};
pub(crate) use extract::{json_text, parse_value};
pub use field::FieldPath;
pub use filter::Filter;
pub(crate) use filter::{prepare_operands, satisfies_predicate};
pub(crate) use lexer::Lexer;
pub use number::Number;
pub use pattern::Pattern;
pub(crate) use quoted::QuotedTest;
pub use value::Value;

use crate::{Result, Words};

/// A row predicate, such as `city = 'Oslo' and (age >= 18 or tags has 'vip')`.
///
/// The output of `to_string` parses back to the same condition, if it is within the limits of [`Condition::parse`].
#[derive(Debug, Clone, PartialEq)]
pub enum Condition {
    /// Matches every row.
    All,
    /// Matches rows whose field passes a test.
    Test {
        /// The field to test.
        field: FieldPath,
        /// The operator and its operands.
        test: Test,
    },
    /// Conjunction. An empty list matches every row.
    And(Vec<Condition>),
    /// Disjunction. An empty list matches no row.
    Or(Vec<Condition>),
    /// Negation.
    Not(Box<Condition>),
}

/// A predicate on one field: an operator and its operands.
#[derive(Debug, Clone, PartialEq)]
pub enum Test {
    /// `field = value`
    Eq(Value),
    /// `field < value`
    Lt(Value),
    /// `field <= value`
    Lte(Value),
    /// `field > value`
    Gt(Value),
    /// `field >= value`
    Gte(Value),
    /// `field between low and high`, inclusive.
    Between(Value, Value),
    /// `field in (values)`
    OneOf(Vec<Value>),
    /// The field is missing or `null`.
    IsNull,
    /// The field is a string with this prefix.
    StartsWith(String),
    /// The field is a string that matches the pattern.
    Like(Pattern),
    /// The field is a string with this substring, or an array with this string as an element.
    Contains(String),
    /// The field is an array that contains the value.
    Has(Value),
    /// The field is a string, or an array of strings, that contains all of these words.
    Matches(Words),
}

impl Condition {
    /// A condition on one field.
    pub fn test(field: FieldPath, test: Test) -> Self {
        Condition::Test { field, test }
    }

    /// Evaluates the condition on the values as they are stored. To evaluate many rows, reuse a [`Filter`].
    pub fn holds(&self, row: &[u8]) -> Result<bool> {
        Filter::new(self).holds(row)
    }

    /// Whether the condition contains a `matches` outside any `not`.
    pub(crate) fn has_text_search(&self) -> bool {
        match self {
            Condition::Test { test, .. } => matches!(test, Test::Matches(_)),
            Condition::And(parts) | Condition::Or(parts) => parts.iter().any(Condition::has_text_search),
            Condition::All | Condition::Not(_) => false,
        }
    }

    /// The fields that the condition references, sorted and deduplicated.
    pub fn fields(&self) -> Vec<&FieldPath> {
        let mut fields = Vec::new();
        self.collect_fields(&mut fields);
        fields.sort_unstable();
        fields.dedup();
        fields
    }

    fn collect_fields<'c>(&'c self, fields: &mut Vec<&'c FieldPath>) {
        match self {
            Condition::All => {}
            Condition::Test { field, .. } => fields.push(field),
            Condition::And(parts) | Condition::Or(parts) => parts.iter().for_each(|part| part.collect_fields(fields)),
            Condition::Not(inner) => inner.collect_fields(fields),
        }
    }
}

/// Logical AND. Chains are flattened: `a & b & c` is one `And` with three operands.
impl BitAnd for Condition {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        match (self, other) {
            (Condition::All, one) | (one, Condition::All) => one,
            (Condition::And(mut parts), other) => {
                parts.push(other);
                Condition::And(parts)
            }
            (one, other) => Condition::And(vec![one, other]),
        }
    }
}

/// Logical OR. Chains are flattened: `a | b | c` is one `Or` with three operands.
impl BitOr for Condition {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        match (self, other) {
            (Condition::All, _) | (_, Condition::All) => Condition::All,
            (Condition::Or(mut parts), other) => {
                parts.push(other);
                Condition::Or(parts)
            }
            (one, other) => Condition::Or(vec![one, other]),
        }
    }
}

impl Not for Condition {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Condition::Not(inner) => *inner,
            other => Condition::Not(Box::new(other)),
        }
    }
}
