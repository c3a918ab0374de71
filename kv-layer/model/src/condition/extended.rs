//! The predicates `like` and `between`. They are not variants of [`Test`], because that enum was released as
//! exhaustive.
//!
//! They are stored in the opaque [`Words`] of [`Test::Matches`]. Code that handles that variant must ask [`Test::extended`] first.

use std::cmp::Ordering;

use super::{Found, Pattern, Test, Value};
use crate::Words;

/// An additional predicate on one field. Convert it with `Test::from`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExtendedTest {
    /// The field is a string that matches the pattern.
    Like(Pattern),
    /// The field is between the two values, inclusive.
    Between(Value, Value),
}

impl ExtendedTest {
    pub(super) fn passes(&self, found: &Found<'_>) -> bool {
        match self {
            ExtendedTest::Like(pattern) => matches!(found, Found::Text(text) if pattern.matches(text)),
            ExtendedTest::Between(low, high) => {
                found.compare(&low.into()).is_some_and(Ordering::is_ge)
                    && found.compare(&high.into()).is_some_and(Ordering::is_le)
            }
        }
    }
}

impl From<ExtendedTest> for Test {
    fn from(test: ExtendedTest) -> Self {
        Test::Matches(Words::from_extended(test))
    }
}

impl Test {
    /// Returns the extended test, if this is a `like` or `between`.
    pub fn extended(&self) -> Option<&ExtendedTest> {
        match self {
            Test::Matches(words) => words.extended_test(),
            _ => None,
        }
    }

    /// Whether this test is a full-text `matches`.
    pub fn is_full_text(&self) -> bool {
        matches!(self, Test::Matches(words) if words.extended_test().is_none())
    }
}
