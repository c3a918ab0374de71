//! The patterns of `like`, as in PostgreSQL: `%` matches any characters, `_` matches one, and a backslash escapes the next one.
//!
//! The segments between the `%` are matched at their leftmost positions, without backtracking, in linear time. The
//! exception is a segment between two `%` that has a `_` after a literal: it takes (text length × segment length / 64)
//! steps.

use std::collections::BTreeMap;

use crate::Result;

/// Up to this length, trying each position is faster than [`ShiftAndMatcher`].
const MAX_NAIVE_SEARCH_CHARS: usize = 8;

/// A compiled `like` pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    text: String,
    /// The segment before the first `%`.
    first: Segment,
    /// The segment after each `%`.
    others: Vec<Segment>,
}

/// A part of a pattern without `%`. It matches a fixed number of characters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Segment {
    /// The literal before the first `_`.
    literal: String,
    /// The literal after each `_`.
    others: Vec<String>,
    chars: usize,
    search: Option<ShiftAndMatcher>,
}

/// A bit-parallel search. Bit `n` of a character's mask is set if it matches position `n` of the segment.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ShiftAndMatcher {
    masks: BTreeMap<char, Vec<u64>>,
    /// The mask of all other characters.
    wildcards: Vec<u64>,
}

impl Pattern {
    /// Compiles a pattern. Fails if it ends with an unescaped backslash.
    pub fn new(text: &str) -> Result<Self> {
        let (mut first, mut others) = (Segment::default(), Vec::<Segment>::new());
        let mut chars = text.chars();
        while let Some(char) = chars.next() {
            let follows_percent = others.last().is_some_and(|segment| segment.chars == 0);
            // `%_` equals `_%`, which needs no search.
            let back = usize::from(follows_percent && char == '_');
            let segment = others.iter_mut().nth_back(back).unwrap_or(&mut first);
            match char {
                '%' if follows_percent => {}
                '%' => others.push(Segment::default()),
                '_' => segment.push(None),
                '\\' => match chars.next() {
                    None => bail!("a 'like' pattern cannot end with a backslash: write \\\\ to match one"),
                    escaped => segment.push(escaped),
                },
                literal => segment.push(Some(literal)),
            }
        }
        for segment in others.iter_mut().rev().skip(1) {
            if segment.chars > MAX_NAIVE_SEARCH_CHARS && !segment.others.is_empty() {
                segment.search = Some(ShiftAndMatcher::new(segment));
            }
        }
        let text = text.to_owned();
        Ok(Pattern { text, first, others })
    }

    /// The pattern as it was given.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The literal prefix of every matching string.
    pub(crate) fn prefix(&self) -> &str {
        &self.first.literal
    }

    /// Whether the whole of `text` matches.
    pub(crate) fn matches(&self, text: &str) -> bool {
        let Some(rest) = self.first.strip_matching_prefix(text) else {
            return false;
        };
        let Some((last, middle)) = self.others.split_last() else {
            return rest.is_empty();
        };
        let rest = middle
            .iter()
            .try_fold(rest, |rest, segment| segment.rest_after_match(rest));
        rest.is_some_and(|rest| last.matches_suffix(rest))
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
    fn strip_matching_prefix<'t>(&self, text: &'t str) -> Option<&'t str> {
        let rest = text.strip_prefix(&self.literal)?;
        self.others.iter().try_fold(rest, |rest, literal| {
            let mut chars = rest.chars();
            chars.next()?;
            chars.as_str().strip_prefix(literal)
        })
    }

    /// The rest of `text` after its leftmost match.
    fn rest_after_match<'t>(&self, text: &'t str) -> Option<&'t str> {
        match &self.search {
            _ if text.len() < self.chars => None,
            Some(search) => search.rest_after_match(text, self.chars),
            None if self.others.is_empty() => text.split_once(&self.literal).map(|(_, rest)| rest),
            None => text
                .char_indices()
                .find_map(|(start, _)| self.strip_matching_prefix(&text[start..])),
        }
    }

    /// Whether `text` ends with a match.
    fn matches_suffix(&self, text: &str) -> bool {
        let start = text.char_indices().rev().take(self.chars).last();
        start.map_or(self.chars == 0, |(start, _)| {
            self.strip_matching_prefix(&text[start..]).is_some()
        })
    }
}

impl ShiftAndMatcher {
    fn new(segment: &Segment) -> Self {
        let others = segment
            .others
            .iter()
            .flat_map(|literal| std::iter::once(None).chain(literal.chars().map(Some)));
        let positions = segment.literal.chars().map(Some).chain(others).enumerate();
        let (mut masks, mut wildcards) = (BTreeMap::new(), vec![0; segment.chars.div_ceil(64)]);
        for (at, _) in positions.clone().filter(|(_, char)| char.is_none()) {
            wildcards[at / 64] |= 1 << (at % 64);
        }
        for (at, char) in positions.filter_map(|(at, char)| Some((at, char?))) {
            masks.entry(char).or_insert_with(|| wildcards.clone())[at / 64] |= 1 << (at % 64);
        }
        ShiftAndMatcher { masks, wildcards }
    }

    fn rest_after_match<'t>(&self, text: &'t str, chars: usize) -> Option<&'t str> {
        // Bit `n` is set if the text so far ends with a match of positions 0 to `n`.
        let (mut state, last) = (vec![0_u64; self.wildcards.len()], chars - 1);
        let mut rest = text.chars();
        while state[last / 64] & 1 << (last % 64) == 0 {
            let (mask, mut carry) = (self.masks.get(&rest.next()?).unwrap_or(&self.wildcards), 1);
            for (word, mask) in state.iter_mut().zip(mask) {
                (*word, carry) = ((*word << 1 | carry) & mask, *word >> 63);
            }
        }
        Some(rest.as_str())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A naive reference implementation, which takes exponential time.
    fn naive_match(pattern: &[char], text: &[char]) -> bool {
        match pattern {
            [] => text.is_empty(),
            ['%', rest @ ..] => (0..=text.len()).any(|skipped| naive_match(rest, &text[skipped..])),
            ['_', rest @ ..] => !text.is_empty() && naive_match(rest, &text[1..]),
            ['\\', char, rest @ ..] | [char, rest @ ..] => text.first() == Some(char) && naive_match(rest, &text[1..]),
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

    /// Trying each position would take billions of steps.
    #[test]
    fn thousands_of_underscores_are_cheap() {
        for (start, len) in [("%", 1_000_000), ("%a", 30_000)] {
            let pattern = Pattern::new(&format!("{start}{}b%", "_".repeat(8_000))).unwrap();
            assert!(
                pattern
                    .others
                    .iter()
                    .all(|segment| segment.others.is_empty() || segment.search.is_some())
            );
            assert!(!pattern.matches(&"a".repeat(len)) && pattern.matches(&("a".repeat(len) + "b")));
        }
    }

    proptest! {
        #[test]
        fn long_segments_agree_with_naive_match(pattern in "%([aé]_{0,50}){1,4}%[aé]?", text in "[aé]{0,170}") {
            let expected = naive_match(&Vec::from_iter(pattern.chars()), &Vec::from_iter(text.chars()));
            prop_assert_eq!(Pattern::new(&pattern).unwrap().matches(&text), expected);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        #[test]
        fn agrees_with_naive_match(pattern in r"([aaé%%_]|\\[a%_\\]){0,6}", text in r"[aaaé%_\\]{0,6}") {
            let compiled = Pattern::new(&pattern).unwrap();
            let expected = naive_match(&pattern.chars().collect::<Vec<_>>(), &text.chars().collect::<Vec<_>>());
            prop_assert_eq!(compiled.matches(&text), expected);
            prop_assert!(!expected || text.starts_with(compiled.prefix()));
        }
    }
}
