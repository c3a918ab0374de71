//! How similar a mistyped name is to a known one.
//!
//! Invariant: similar names end in the same unit, or in none. `log.retention.min` is not a typo for `log.retention.ms`:
//! a user who followed that suggestion would keep records for milliseconds.

use super::unit::{self, Unit};

/// A property name as the user typed it.
pub(super) struct EnteredName<'a> {
    name: &'a str,
    /// The name without its last word.
    stem: &'a str,
    /// The unit that the last word most likely means, and its edit distance.
    unit: Option<(Unit, usize)>,
}

impl<'a> EnteredName<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        let (stem, word) = split_last_word(name);
        let unit = unit::closest(word);
        EnteredName { name, stem, unit }
    }

    /// The edit distance to a known name, if it is at most `max`. Different abbreviations of a unit count as equal.
    pub(super) fn distance(&self, known: &str, max: usize) -> Option<usize> {
        let (stem, word) = split_last_word(known);
        let (typed, known, unit_differs) = match (self.unit, unit::parse(word)) {
            (Some((typed, differs)), Some(unit)) if typed == unit => (self.stem, stem, differs),
            (Some((_, 0)), _) => return None,
            (_, None) => (self.name, known, 0),
            // Only the dot before the unit is missing.
            (None, Some(_)) if self.name.ends_with(word) => (self.name, known, 0),
            (_, Some(_)) => return None,
        };
        // Comparing lengths rules out most names cheaply.
        if typed.chars().count().abs_diff(known.chars().count()) > max {
            return None;
        }
        Some(strsim::damerau_levenshtein(typed, known) + unit_differs).filter(|distance| *distance <= max)
    }
}

/// Whether the units of the two names allow `typed` to be a typo for `known`.
pub fn keeps_unit(typed: &str, known: &str) -> bool {
    EnteredName::new(typed).distance(known, usize::MAX).is_some()
}

fn split_last_word(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

#[cfg(test)]
mod tests;
