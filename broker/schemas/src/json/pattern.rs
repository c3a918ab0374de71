//! A schema's regular expressions. Matching cannot be interrupted, so its worst-case cost is charged in advance.

use crate::validation_error::{Result, truncate_for_error};
use crate::{ValidationError, WorkBudget};

const MAX_PATTERN_BYTES: usize = 4 << 10;
/// Memory limits for one compiled regex and for its lazy DFA cache.
const MAX_AUTOMATON_BYTES: usize = 16 << 20;
const DFA_CACHE_BYTES: usize = 128 << 10;
/// Maximum size of an automaton state, and the size in states of a Unicode class such as `\p{L}`.
const BYTES_PER_STATE: usize = 400;
const STATES_PER_UNICODE_CLASS: u64 = 128;
/// Number of (state, input byte) pairs that cost one budget step.
const TRANSITIONS_PER_BUDGET_STEP: u64 = 8;
/// Applies to patterns with lookaround or backreferences.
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
    /// `bytes_left` is the remaining memory budget for the schema's patterns.
    pub(super) fn new(text: &str, bytes_left: &mut usize) -> Result<Self, String> {
        let invalid = |reason: &str| format!("the pattern '{}' {reason}", truncate_for_error(text));
        let left = bytes_left
            .checked_sub(estimate_memory(text))
            .filter(|_| text.len() <= MAX_PATTERN_BYTES);
        *bytes_left = left.ok_or_else(|| invalid("is too large, alone or with the others"))?;
        let translated =
            jsonschema_regex::to_rust_regex(text).map_err(|()| invalid("is not a valid regular expression"))?;
        let mut linear = regex::RegexBuilder::new(&translated);
        let engine = match linear
            .size_limit(MAX_AUTOMATON_BYTES)
            .dfa_size_limit(DFA_CACHE_BYTES)
            .build()
        {
            Ok(regex) => Engine::Linear(regex),
            Err(regex::Error::Syntax(_)) => {
                let built = fancy_regex::RegexBuilder::new(&translated)
                    .backtrack_limit(MAX_BACKTRACKS)
                    .delegate_size_limit(MAX_AUTOMATON_BYTES)
                    .delegate_dfa_size_limit(DFA_CACHE_BYTES)
                    .build();
                Engine::Backtracking(Box::new(
                    built.map_err(|_| invalid("is not a valid regular expression"))?,
                ))
            }
            Err(_) => return Err(invalid("is too large")),
        };
        Ok(Pattern {
            text: text.to_owned(),
            engine,
            states: estimate_states(text, 1),
        })
    }

    pub(super) fn matches(&self, text: &str, budget: &mut WorkBudget) -> Result<bool> {
        let len = text.len() as u64 + 1;
        let once = len.saturating_mul(self.states) / TRANSITIONS_PER_BUDGET_STEP + 1;
        match &self.engine {
            Engine::Linear(regex) => budget.spend(once).map(|()| regex.is_match(text)),
            Engine::Backtracking(regex) => {
                // Backtracking may rescan the rest of the input from every position.
                let again = once.saturating_mul(len / TRANSITIONS_PER_BUDGET_STEP + 1);
                budget.spend(again.saturating_add(MAX_BACKTRACKS as u64 / TRANSITIONS_PER_BUDGET_STEP))?;
                regex.is_match(text).map_err(|_| ValidationError::TooCostly)
            }
        }
    }

    pub(super) fn memory_size(&self) -> usize {
        estimate_memory(&self.text)
    }
}

fn estimate_memory(text: &str) -> usize {
    let states = usize::try_from(estimate_states(text, STATES_PER_UNICODE_CLASS)).unwrap_or(usize::MAX);
    states.saturating_mul(BYTES_PER_STATE).saturating_add(DFA_CACHE_BYTES)
}

/// Estimates the number of automaton states: one per character or class, multiplied by m for `{n,m}`.
fn estimate_states(text: &str, unicode_states: u64) -> u64 {
    let (mut stack, mut sum, mut last) = (Vec::new(), 0u64, 0u64);
    let (mut rest, mut in_class) = (text.chars(), false);
    while let Some(next) = rest.next() {
        let one = match next == '\\' && matches!(rest.next(), Some('p' | 'P')) {
            true => {
                rest.find(|it| *it == '}');
                unicode_states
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
                stack.push(std::mem::take(&mut sum));
                0
            }
            ')' => {
                last = sum;
                stack.pop().unwrap_or(0)
            }
            '{' => {
                let counts = rest.as_str().split('}').next().unwrap_or_default().split(',');
                let max = counts.filter_map(|count| count.trim().parse::<u64>().ok()).max();
                let Some(max) = max else { continue };
                rest.find(|it| *it == '}');
                let before = last;
                last = last.saturating_mul(max.max(1));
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
    stack.into_iter().fold(sum, u64::saturating_add).max(1)
}
