//! How similar a mistyped name is to a known one.
//!
//! Invariant: both end in the same unit, or in none. `log.retention.min` is no slip for `log.retention.ms`: who took it for
//! one would keep records for milliseconds.

use super::unit::{self, Unit};

/// A name as it was typed.
pub(super) struct Typed<'a> {
    name: &'a str,
    /// The name without its last word.
    stem: &'a str,
    /// What the last word says, and how many letters it is off.
    unit: Option<(Unit, usize)>,
}

impl<'a> Typed<'a> {
    pub(super) fn new(name: &'a str) -> Self {
        let (stem, word) = split(name);
        let unit = unit::meant(word);
        Typed { name, stem, unit }
    }

    /// By how many letters a known name differs, where it is `most` of them at most. How a unit is abbreviated does not
    /// count.
    pub(super) fn distance(&self, known: &str, most: usize) -> Option<usize> {
        let (stem, word) = split(known);
        let (typed, known, unit_differs) = match (self.unit, unit::named(word)) {
            (Some((typed, differs)), Some(unit)) if typed == unit => (self.stem, stem, differs),
            (Some((_, 0)), _) => return None,
            (_, None) => (self.name, known, 0),
            // Only the point before the unit is missing.
            (None, Some(_)) if self.name.ends_with(word) => (self.name, known, 0),
            (_, Some(_)) => return None,
        };
        // The lengths tell most names apart, at no cost.
        if typed.chars().count().abs_diff(known.chars().count()) > most {
            return None;
        }
        Some(strsim::damerau_levenshtein(typed, known) + unit_differs).filter(|distance| *distance <= most)
    }
}

/// Whether a known name may be what was meant by another one, as far as their units go.
pub fn keeps_unit(typed: &str, known: &str) -> bool {
    Typed::new(typed).distance(known, usize::MAX).is_some()
}

fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

#[cfg(test)]
mod tests;
