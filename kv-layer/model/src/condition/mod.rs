//! Conditions on rows: what `find` takes in Rust, and `where` in HTTP and the shell.
//!
//! A condition is true or false of a row, never unknown:
//!
//! - A field that is missing is `null`.
//! - `=` is true of values that are equal. `city = null` is the same as `city is null`.
//! - `!=` is `not … =`. So `city != 'Oslo'` also finds rows without a city; add `and city is not null` to leave them
//!   out.
//! - `<`, `<=`, `>` and `>=` are true only between two numbers, two texts or two booleans. With `null`, or a value of
//!   another kind, they are false, as they find no row in SQL either.
//! - `not` finds exactly the rows that the condition behind it does not find.
//! - A test of a path with `[]`, such as `items[].sku`, is true if any one element passes it. `matches` takes them all as one text.

mod display;
mod extended;
mod extract;
mod field;
mod filter;
mod lexer;
mod number;
mod parse;
mod pattern;
mod value;

#[cfg(test)]
mod list_tests;
#[cfg(test)]
mod tests;

use std::ops::{BitAnd, BitOr, Not};

pub use extended::ExtendedTest;
pub(crate) use extract::read;
pub use extract::{Found, Picker};
pub use field::FieldPath;
pub use filter::Filter;
pub(crate) use lexer::Lexer;
pub use number::Number;
pub use pattern::Pattern;
pub use value::Value;

use crate::{Result, Words};

/// Which rows are meant. Its text is what users write, as in `city = 'Oslo' and (age >= 18 or tags has 'vip')`.
///
/// Text is read by [`Condition::parse`] and written by `to_string`. What was written is read as the same condition
/// again, if it is within the limits of [`Condition::parse`].
#[derive(Debug, Clone, PartialEq)]
pub enum Condition {
    /// Every row.
    All,
    /// The rows whose field passes a test.
    Test {
        /// The field.
        field: FieldPath,
        /// What must be true of it.
        test: Test,
    },
    /// The rows that meet all of these; every row if there are none.
    And(Vec<Condition>),
    /// The rows that meet at least one of these; no row if there are none.
    Or(Vec<Condition>),
    /// The rows that do not meet this.
    Not(Box<Condition>),
}

/// What can be asked about one field.
#[derive(Debug, Clone, PartialEq)]
pub enum Test {
    /// It is equal to the value.
    Eq(Value),
    /// It is less than the value.
    Lt(Value),
    /// It is less than the value, or equal.
    Lte(Value),
    /// It is greater than the value.
    Gt(Value),
    /// It is greater than the value, or equal.
    Gte(Value),
    /// It is equal to one of the values.
    OneOf(Vec<Value>),
    /// It is missing or `null`.
    IsNull,
    /// It is a text that begins so.
    StartsWith(String),
    /// It is a text that has this somewhere, or a list that has this text as an element.
    Contains(String),
    /// It is a list that has the value as an element.
    Has(Value),
    /// It is a text, or a list of texts, that has all of these words. This variant also stores each [`ExtendedTest`]: see
    /// [`Test::extended`].
    Matches(Words),
}

impl Condition {
    /// A condition on one field.
    pub fn test(field: FieldPath, test: Test) -> Self {
        Condition::Test { field, test }
    }

    /// Whether a row, given as its JSON text, meets the condition. For many rows make one [`Filter`].
    pub fn holds(&self, row: &[u8]) -> Result<bool> {
        Filter::new(self).holds(row)
    }

    /// Whether it has a `matches` that stands under no `not`.
    pub(crate) fn seeks_words(&self) -> bool {
        match self {
            Condition::Test { test, .. } => test.is_full_text(),
            Condition::And(parts) | Condition::Or(parts) => parts.iter().any(Condition::seeks_words),
            Condition::All | Condition::Not(_) => false,
        }
    }

    /// The fields that the condition asks about, each once, in order.
    pub fn fields(&self) -> Vec<&FieldPath> {
        let mut fields = Vec::new();
        self.collect(&mut fields);
        fields.sort_unstable();
        fields.dedup();
        fields
    }

    fn collect<'c>(&'c self, fields: &mut Vec<&'c FieldPath>) {
        match self {
            Condition::All => {}
            Condition::Test { field, .. } => fields.push(field),
            Condition::And(parts) | Condition::Or(parts) => parts.iter().for_each(|part| part.collect(fields)),
            Condition::Not(inner) => inner.collect(fields),
        }
    }
}

/// Both. Long chains stay flat: `a & b & c` is one `And` of three.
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

/// At least one of both. Long chains stay flat: `a | b | c` is one `Or` of three.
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

/// The opposite.
impl Not for Condition {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Condition::Not(inner) => *inner,
            other => Condition::Not(Box::new(other)),
        }
    }
}
