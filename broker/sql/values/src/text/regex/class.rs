//! Sets of characters.

use crate::text::characters::{lower, upper};

/// No character at or above this code point has case.
const FIRST_CASELESS_CODE_POINT: u32 = 0x1f000;

#[derive(Clone, Default)]
pub(super) struct Class {
    pub(super) is_negated: bool,
    /// A bitmap of the ASCII characters in the class, before `is_negated` is applied.
    ascii: u128,
    ranges: Vec<(u32, u32)>,
    /// Predicates with their expected results. Before negation, a character is in the class if any predicate returns
    /// the expected result.
    tests: Vec<(CharPredicate, bool)>,
}

pub(super) type CharPredicate = fn(char) -> bool;

impl Class {
    pub(super) fn contains(&self, c: char) -> bool {
        let is_listed = match u32::from(c) {
            code @ ..128 => (self.ascii >> code) & 1 == 1,
            code => {
                self.ranges.iter().any(|(first, last)| (*first..=*last).contains(&code))
                    || self.tests.iter().any(|(test, result)| test(c) == *result)
            }
        };
        is_listed != self.is_negated
    }

    /// Returns a bitmap of the matching ASCII characters.
    pub(super) fn ascii_bitmap(&self) -> u128 {
        if self.is_negated { !self.ascii } else { self.ascii }
    }

    /// The cost of [`Class::contains`], in steps.
    pub(super) fn match_cost(&self) -> usize {
        self.ranges.len() / 8 + self.tests.len()
    }

    /// Adds an inclusive range of code points. Returns the work done, in budget steps.
    pub(super) fn add_range(&mut self, first: u32, last: u32, ignores_case: bool) -> usize {
        (first..=last.min(127)).for_each(|code| self.ascii |= 1 << code);
        self.ranges.extend((last > 127).then_some((first, last)));
        let cased = first..if ignores_case {
            last.saturating_add(1).min(FIRST_CASELESS_CODE_POINT)
        } else {
            0
        };
        for other in cased
            .clone()
            .filter_map(char::from_u32)
            .flat_map(|c| [lower(c), upper(c)])
        {
            if !(first..=last).contains(&other.into()) {
                self.add_range(other.into(), other.into(), false);
            }
        }
        cased.len()
    }

    pub(super) fn add_predicate(&mut self, test: CharPredicate, result: bool) {
        (0..128u8).for_each(|code| self.ascii |= u128::from(test(code.into()) == result) << code);
        self.tests.push((test, result));
    }
}
