//! The regular expressions of a schema. A match cannot be broken off, so it is paid for before: by the most that it can take.

use crate::validation_error::{Result, clipped};
use crate::{ValidationError, WorkBudget};

/// Bytes of a pattern's text.
const MAX_PATTERN_BYTES: usize = 4 << 10;
/// Bytes of one automaton, and of what it learns while it matches.
const AUTOMATON_BYTES: usize = 16 << 20;
const LEARNED_BYTES: usize = 128 << 10;
/// What a state takes at most, and how many of them a class of Unicode's, such as `\p{L}`, is worth in memory.
const STATE_BYTES: usize = 400;
const UNICODE_STATES: u64 = 128;
/// So many pairs of a state and a byte are a step.
const PAIRS_PER_STEP: u64 = 8;
/// How often a match may go back, where the pattern looks around or refers to a group.
const MAX_BACKTRACKS: usize = 10_000;

pub(super) struct Pattern {
    pub(super) text: String,
    engine: Engine,
    states: u64,
}

enum Engine {
    /// Reads each byte once.
    Linear(regex::Regex),
    Backtracking(Box<fancy_regex::Regex>),
}

impl Pattern {
    /// `room`: bytes that the schema's patterns may still take.
    pub(super) fn new(text: &str, room: &mut usize) -> Result<Self, String> {
        let refused = |why: &str| format!("the pattern '{}' {why}", clipped(text));
        let left = room
            .checked_sub(weight(text))
            .filter(|_| text.len() <= MAX_PATTERN_BYTES);
        *room = left.ok_or_else(|| refused("is too large, alone or with the others"))?;
        let translated =
            jsonschema_regex::to_rust_regex(text).map_err(|()| refused("is not a valid regular expression"))?;
        let mut linear = regex::RegexBuilder::new(&translated);
        let engine = match linear.size_limit(AUTOMATON_BYTES).dfa_size_limit(LEARNED_BYTES).build() {
            Ok(regex) => Engine::Linear(regex),
            Err(regex::Error::Syntax(_)) => {
                let built = fancy_regex::RegexBuilder::new(&translated)
                    .backtrack_limit(MAX_BACKTRACKS)
                    .delegate_size_limit(AUTOMATON_BYTES)
                    .delegate_dfa_size_limit(LEARNED_BYTES)
                    .build();
                Engine::Backtracking(Box::new(
                    built.map_err(|_| refused("is not a valid regular expression"))?,
                ))
            }
            Err(_) => return Err(refused("is too large")),
        };
        Ok(Pattern {
            text: text.to_owned(),
            engine,
            states: states(text, 1),
        })
    }

    pub(super) fn matches(&self, text: &str, budget: &mut WorkBudget) -> Result<bool> {
        let len = text.len() as u64 + 1;
        let once = len.saturating_mul(self.states) / PAIRS_PER_STEP + 1;
        match &self.engine {
            Engine::Linear(regex) => budget.spend(once).map(|()| regex.is_match(text)),
            Engine::Backtracking(regex) => {
                // It may read the rest from each place on.
                let again = once.saturating_mul(len / PAIRS_PER_STEP + 1);
                budget.spend(again.saturating_add(MAX_BACKTRACKS as u64 / PAIRS_PER_STEP))?;
                regex.is_match(text).map_err(|_| ValidationError::TooCostly)
            }
        }
    }

    pub(super) fn weight(&self) -> usize {
        weight(&self.text)
    }
}

fn weight(text: &str) -> usize {
    let states = usize::try_from(states(text, UNICODE_STATES)).unwrap_or(usize::MAX);
    states.saturating_mul(STATE_BYTES).saturating_add(LEARNED_BYTES)
}

/// The states of a pattern's automaton, about: a character or class is one, and `{n,m}` has m of what it repeats.
fn states(text: &str, of_unicode: u64) -> u64 {
    let (mut around, mut sum, mut last) = (Vec::new(), 0u64, 0u64);
    let (mut rest, mut in_class) = (text.chars(), false);
    while let Some(next) = rest.next() {
        let one = match next == '\\' && matches!(rest.next(), Some('p' | 'P')) {
            true => {
                rest.find(|it| *it == '}');
                of_unicode
            }
            false => 1,
        };
        let added = match next {
            _ if in_class => {
                in_class = next != ']';
                last = last.saturating_add(one - 1);
                one - 1
            }
            '(' => {
                around.push(std::mem::take(&mut sum));
                0
            }
            ')' => {
                last = sum;
                around.pop().unwrap_or(0)
            }
            '{' => {
                let counts = rest.as_str().split('}').next().unwrap_or_default().split(',');
                let most = counts.filter_map(|count| count.trim().parse::<u64>().ok()).max();
                let Some(most) = most else { continue };
                rest.find(|it| *it == '}');
                let before = last;
                last = last.saturating_mul(most.max(1));
                last - before
            }
            '*' | '+' | '?' => 1,
            _ => {
                in_class = next == '[';
                last = one;
                one
            }
        };
        sum = sum.saturating_add(added);
    }
    around.into_iter().fold(sum, u64::saturating_add).max(1)
}
