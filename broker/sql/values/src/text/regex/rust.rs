//! Patterns that only Rust's syntax allows, such as `\p{L}`. They follow Rust's rules: the first alternative that matches wins.
//!
//! `regex-automata` compiles them. Its searches cannot be canceled, so this module simulates the NFA itself.

use std::rc::Rc;

use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::interpolate;
use regex_automata::util::primitives::PatternID;

use super::search::Groups;
use crate::text::MatchBudget;
use crate::{Result, Session};

const MAX_AUTOMATON_BYTES: usize = 10 << 20;
/// Limited because each NFA thread stores the positions of all groups.
const MAX_GROUPS: usize = 100;

pub(super) fn compile(pattern: &str, flags: &str) -> Option<NFA> {
    let pattern = match flags {
        "" => pattern.to_owned(),
        _ if flags.bytes().all(|it| it.is_ascii_alphabetic()) => format!("(?{flags}){pattern}"),
        _ => return None,
    };
    let config = NFA::config().nfa_size_limit(Some(MAX_AUTOMATON_BYTES));
    let automaton = NFA::compiler().configure(config).build(&pattern).ok()?;
    (automaton.group_info().all_group_len() <= MAX_GROUPS).then_some(automaton)
}

pub(super) struct Search<'a> {
    automaton: &'a NFA,
    text: &'a str,
    /// For each state, the last step that has reached it.
    seen: Vec<usize>,
    step: usize,
    /// The capture groups of the last match.
    pub(super) groups: Groups,
    pub(super) budget: MatchBudget<'a>,
}

impl<'a> Search<'a> {
    pub(super) fn new(automaton: &'a NFA, text: &'a str, session: &'a Session) -> Self {
        let (seen, budget) = (vec![0; automaton.states().len()], MatchBudget::new(text.len(), session));
        Search {
            automaton,
            text,
            seen,
            step: 0,
            groups: Vec::new(),
            budget,
        }
    }

    /// The next match at or after a position. An empty match directly after the previous one does not count.
    pub(super) fn find(&mut self, from: usize) -> Result<Option<std::ops::Range<usize>>> {
        let previous_end = self.groups.first().cloned().flatten().map(|it| it.end);
        self.groups = self.run(from)?;
        match self.groups.first().cloned().flatten() {
            Some(found) if Some(found.end) == previous_end => self.find(from + 1),
            found => Ok(found),
        }
    }

    /// Simulates the NFA. Threads are ordered by priority, so a match discards all later threads.
    fn run(&mut self, from: usize) -> Result<Groups> {
        let (automaton, bytes) = (self.automaton, self.text.as_bytes());
        let unset = Rc::new(vec![None; automaton.group_info().slot_len()]);
        let (mut threads, mut pending, mut best) = (Vec::new(), Vec::new(), None);
        for at in from..=bytes.len() {
            match best {
                Some(_) if threads.is_empty() => break,
                None if self.text.is_char_boundary(at) => threads.push((automaton.start_anchored(), unset.clone())),
                _ => {}
            }
            self.step += 1;
            pending.extend(threads.drain(..).rev());
            while let Some((state, mut slots)) = pending.pop() {
                self.budget.spend(1)?;
                match automaton.state(state) {
                    _ if std::mem::replace(&mut self.seen[state], self.step) == self.step => {}
                    State::ByteRange { trans } => {
                        threads.extend(trans.matches(bytes, at).then_some((trans.next, slots)))
                    }
                    State::Sparse(ranges) => threads.extend(ranges.matches(bytes, at).zip(Some(slots))),
                    State::Dense(table) => threads.extend(table.matches(bytes, at).zip(Some(slots))),
                    State::Look { look, next } => {
                        pending.extend(
                            automaton
                                .look_matcher()
                                .matches(*look, bytes, at)
                                .then_some((*next, slots)),
                        );
                    }
                    State::Union { alternates } => {
                        pending.extend(alternates.iter().rev().map(|it| (*it, slots.clone())))
                    }
                    State::BinaryUnion { alt1, alt2 } => pending.extend([(*alt2, slots.clone()), (*alt1, slots)]),
                    State::Capture { next, slot, .. } => {
                        Rc::make_mut(&mut slots)[*slot] = Some(at);
                        pending.push((*next, slots));
                    }
                    State::Match { .. } => {
                        best = Some(slots);
                        pending.clear();
                    }
                    State::Fail => {}
                }
            }
        }
        Ok(best.unwrap_or(unset).chunks(2).map(|it| Some(it[0]?..it[1]?)).collect())
    }

    /// Appends the replacement for the last match. `\1`, `$1` and `${name}` are groups.
    pub(super) fn expand_replacement(&self, template: &str, out: &mut String, session: &Session) -> Result<()> {
        let mut parts = template.split('\\');
        let mut template = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            template += &match part.split_at(part.bytes().take_while(u8::is_ascii_digit).count()) {
                ("", rest) => format!("\\{rest}"),
                (number, rest) => format!("${{{number}}}{rest}"),
            };
        }
        let append = |group: usize, out: &mut String| {
            let span = self.groups.get(group).cloned().flatten();
            out.extend(
                span.filter(|_| out.len() <= session.max_value_bytes)
                    .map(|span| &self.text[span]),
            );
        };
        let number = |name: &str| self.automaton.group_info().to_index(PatternID::ZERO, name);
        interpolate::string(&template, append, number, out);
        session.check_size(out.len())
    }
}
