//! The patterns of `like`, as in PostgreSQL: `%` matches any characters, `_` matches one, and a backslash escapes the next one.
//!
//! The segments between the `%` are matched at their leftmost positions, without backtracking. That takes linear time, or at most
//! pattern × text steps if a segment between two `%` has a `_`.

use crate::Result;

/// A compiled `like` pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    text: String,
    /// What precedes the first `%`.
    first: Segment,
    /// What follows each `%`.
    others: Vec<Segment>,
}

/// A part of a pattern without `%`. It matches a fixed number of characters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Segment {
    /// What precedes the first `_`.
    literal: String,
    /// What follows each `_`.
    others: Vec<String>,
    chars: usize,
}

impl Pattern {
    /// Compiles a pattern. Fails if it ends with an unescaped backslash.
    pub fn new(text: &str) -> Result<Self> {
        let (mut first, mut others) = (Segment::default(), Vec::new());
        let mut chars = text.chars();
        while let Some(char) = chars.next() {
            let segment = others.last_mut().unwrap_or(&mut first);
            match char {
                '%' => others.push(Segment::default()),
                '_' => segment.push(None),
                '\\' => match chars.next() {
                    None => bail!("a 'like' pattern cannot end with a backslash: write \\\\ to match one"),
                    escaped => segment.push(escaped),
                },
                literal => segment.push(Some(literal)),
            }
        }
        let text = text.to_owned();
        Ok(Pattern { text, first, others })
    }

    /// The pattern as it was given.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// What all matching strings start with.
    pub(crate) fn prefix(&self) -> &str {
        &self.first.literal
    }

    /// Whether the whole of `text` matches.
    pub(crate) fn matches(&self, text: &str) -> bool {
        let Some(rest) = self.first.strip(text) else {
            return false;
        };
        let Some((last, middle)) = self.others.split_last() else {
            return rest.is_empty();
        };
        let rest = middle.iter().try_fold(rest, |rest, segment| segment.find(rest));
        rest.is_some_and(|rest| last.ends(rest))
    }
}

impl Segment {
    /// Appends a character, or `_` for `None`.
    fn push(&mut self, char: Option<char>) {
        match char {
            Some(char) => self.others.last_mut().unwrap_or(&mut self.literal).push(char),
            None => self.others.push(String::new()),
        }
        self.chars += 1;
    }

    /// The rest of `text`, if it starts with a match.
    fn strip<'t>(&self, text: &'t str) -> Option<&'t str> {
        let rest = text.strip_prefix(&self.literal)?;
        self.others.iter().try_fold(rest, |rest, literal| {
            let mut chars = rest.chars();
            chars.next()?;
            chars.as_str().strip_prefix(literal)
        })
    }

    /// The rest of `text` after its leftmost match.
    fn find<'t>(&self, text: &'t str) -> Option<&'t str> {
        match self.others.is_empty() {
            true => text.split_once(&self.literal).map(|(_, rest)| rest),
            false => text.char_indices().find_map(|(start, _)| self.strip(&text[start..])),
        }
    }

    /// Whether `text` ends with a match.
    fn ends(&self, text: &str) -> bool {
        let start = text.char_indices().rev().take(self.chars).last();
        start.map_or(self.chars == 0, |(start, _)| self.strip(&text[start..]).is_some())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The definition, which takes exponential time.
    fn by_definition(pattern: &[char], text: &[char]) -> bool {
        match pattern {
            [] => text.is_empty(),
            ['%', rest @ ..] => (0..=text.len()).any(|skipped| by_definition(rest, &text[skipped..])),
            ['_', rest @ ..] => !text.is_empty() && by_definition(rest, &text[1..]),
            ['\\', char, rest @ ..] | [char, rest @ ..] => {
                text.first() == Some(char) && by_definition(rest, &text[1..])
            }
        }
    }

    #[test]
    fn many_wildcards_do_not_backtrack() {
        let text = "a".repeat(20_000);
        for unit in ["%a", "%a_"] {
            assert!(Pattern::new(&unit.repeat(500)).unwrap().matches(&text));
            assert!(!Pattern::new(&(unit.repeat(500) + "b%")).unwrap().matches(&text));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn matching_follows_the_definition(pattern in r"([aaé%%_]|\\[a%_\\]){0,6}", text in r"[aaaé%_\\]{0,6}") {
            let compiled = Pattern::new(&pattern).unwrap();
            let expected = by_definition(&pattern.chars().collect::<Vec<_>>(), &text.chars().collect::<Vec<_>>());
            prop_assert_eq!(compiled.matches(&text), expected);
            prop_assert!(!expected || text.starts_with(compiled.prefix()));
        }
    }
}
