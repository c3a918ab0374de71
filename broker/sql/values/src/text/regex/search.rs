//! Simulates an NFA on a text. Positions are byte offsets.

use std::collections::BTreeMap;
use std::ops::Range;

use super::compile::{Program, State, Subexpr, SubexprKind};
use crate::text::MatchBudget;
use crate::{Result, Session};

/// The span of the whole match, then of each capture group; `None` if the group did not participate.
pub(super) type Groups = Vec<Option<Range<usize>>>;

pub(super) struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    /// For each state, the last step that has reached it.
    seen: Vec<usize>,
    step: usize,
    /// For each lookbehind evaluated so far, all positions at which it matches.
    lookbehinds: BTreeMap<usize, Vec<usize>>,
    pub(super) budget: MatchBudget<'a>,
}

impl<'a> Search<'a> {
    pub(super) fn new(program: &'a Program, text: &'a str, session: &'a Session) -> Self {
        Search {
            program,
            text,
            seen: vec![0; program.states.len()],
            step: 0,
            lookbehinds: BTreeMap::new(),
            budget: MatchBudget::new(text.len(), session),
        }
    }

    pub(super) fn is_match(&mut self) -> Result<bool> {
        self.has_match(&self.program.root.states, 0, false)
    }

    /// Finds the leftmost match at or after `from`: the longest, or the shortest if the expression is non-greedy.
    pub(super) fn find(&mut self, from: usize) -> Result<Option<Range<usize>>> {
        let (root, mut best) = (&self.program.root, None);
        self.run(&root.states, from..self.text.len(), false, |found| {
            best.insert(found).start + usize::from(root.is_greedy != Some(false))
        })?;
        Ok(best)
    }

    pub(super) fn groups(&mut self, found: Range<usize>) -> Result<Groups> {
        let mut groups = vec![None; self.program.groups + 1];
        groups[0] = Some(found.clone());
        self.assign_groups(&self.program.root, found, &mut groups)?;
        Ok(groups)
    }

    /// Assigns the capture groups of a subexpression that matches exactly `span`. Earlier subexpressions take priority.
    fn assign_groups(&mut self, part: &Subexpr, mut span: Range<usize>, groups: &mut Groups) -> Result<()> {
        match &part.shape {
            SubexprKind::Plain => {}
            SubexprKind::Group(number, inner) => {
                groups[*number] = Some(span.clone());
                self.assign_groups(inner, span, groups)?;
            }
            SubexprKind::Choice(branches) => {
                for branch in branches {
                    if self.matches_exactly(&branch.states, span.clone())? {
                        return self.assign_groups(branch, span, groups);
                    }
                }
            }
            SubexprKind::Sequence(parts) => {
                for next in parts {
                    for end in self.match_ends_by_preference(next, span.clone())? {
                        if self.matches_exactly(&(next.states.end..part.states.end), end..span.end)? {
                            self.assign_groups(next, span.start..end, groups)?;
                            span.start = end;
                            break;
                        }
                    }
                }
            }
            SubexprKind::Repeat(inner, max) => {
                if let Some(last) = self.last_repetition(inner, max.map_or(usize::MAX, |it| it as usize), span)? {
                    self.assign_groups(inner, last, groups)?;
                }
            }
        }
        Ok(())
    }

    /// Splits `span` into at most `max` matches and returns the last. Only an empty span may have an empty match.
    fn last_repetition(&mut self, part: &Subexpr, max: usize, span: Range<usize>) -> Result<Option<Range<usize>>> {
        if span.is_empty() {
            return Ok(
                (part.is_greedy != Some(false) && self.matches_exactly(&part.states, span.clone())?).then_some(span),
            );
        }
        let mut cuts = vec![(
            span.start,
            self.match_ends_by_preference(part, span.clone())?.into_iter(),
        )];
        while let (count, Some((start, ends))) = (cuts.len(), cuts.last_mut()) {
            match ends.next() {
                None => drop(cuts.pop()),
                Some(end) if end == span.end => return Ok(Some(*start..end)),
                Some(end) if end == *start || count == max => {}
                Some(end) => cuts.push((end, self.match_ends_by_preference(part, end..span.end)?.into_iter())),
            }
        }
        Ok(None)
    }

    /// Returns the possible end positions of a match that starts at `span.start`, in order of preference.
    fn match_ends_by_preference(&mut self, part: &Subexpr, span: Range<usize>) -> Result<Vec<usize>> {
        let mut ends = self.all_match_ends(&part.states, span, true)?;
        if part.is_greedy != Some(false) {
            ends.reverse();
        }
        Ok(ends)
    }

    fn matches_exactly(&mut self, states: &Range<usize>, span: Range<usize>) -> Result<bool> {
        Ok(self.all_match_ends(states, span.clone(), true)?.last() == Some(&span.end))
    }

    fn all_match_ends(&mut self, states: &Range<usize>, span: Range<usize>, is_anchored: bool) -> Result<Vec<usize>> {
        let mut ends = Vec::new();
        self.run(states, span, is_anchored, |found| {
            ends.extend(Some(found.end).filter(|end| ends.last() != Some(end)));
            usize::MAX
        })?;
        // Callers keep these positions during nested searches, so charge their memory to the budget too.
        self.budget.spend(8 * ends.len())?;
        Ok(ends)
    }

    fn has_match(&mut self, states: &Range<usize>, from: usize, is_anchored: bool) -> Result<bool> {
        let mut is_found = false;
        self.run(states, from..self.text.len(), is_anchored, |_| {
            is_found = true;
            0
        })?;
        Ok(is_found)
    }

    /// Reports matches in the order of their ends. `report` returns the position before which further matches must start.
    ///
    /// An NFA thread is a state and a match start. Threads are ordered by start, so the leftmost wins each state.
    fn run(
        &mut self,
        states: &Range<usize>,
        span: Range<usize>,
        is_anchored: bool,
        mut report: impl FnMut(Range<usize>) -> usize,
    ) -> Result<()> {
        let (program, text, mut at) = (self.program, self.text, span.start);
        let mut starts_before = if is_anchored { at + 1 } else { usize::MAX };
        let (mut threads, mut advanced, mut pending) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            if threads.is_empty() && !is_anchored && *states == program.root.states {
                let cannot_start = |byte: &&u8| byte.is_ascii() && (program.first >> **byte) & 1 == 0;
                at += text.as_bytes()[at..].iter().take_while(cannot_start).count();
            }
            threads.push((states.start, at));
            self.step += 1;
            let (step, next, mut cost) = (self.step, text[at..].chars().next(), 1);
            for (state, start) in threads.drain(..) {
                pending.push(state);
                while let Some(state) = pending.pop() {
                    cost += 1;
                    match program.states.get(state) {
                        _ if start >= starts_before => {}
                        _ if state == states.end => starts_before = starts_before.min(report(start..at)),
                        _ if std::mem::replace(&mut self.seen[state], step) == step => {}
                        Some(State::Class(class)) => {
                            cost += class.match_cost();
                            advanced.extend(next.is_some_and(|c| class.contains(c)).then_some((state + 1, start)));
                        }
                        Some(State::Boundary(accepts)) => {
                            pending.extend(accepts(text[..at].chars().next_back(), next).then_some(state + 1));
                        }
                        Some(&State::Look {
                            is_ahead,
                            is_negated,
                            end,
                        }) => {
                            pending
                                .extend((self.lookaround(state + 1..end, at, is_ahead)? != is_negated).then_some(end));
                        }
                        Some(State::Fork(other)) => pending.extend([state + 1, *other]),
                        Some(State::Jump(target)) => pending.push(*target),
                        None => unreachable!("a part is left only at its end"),
                    }
                }
            }
            self.budget.spend(cost)?;
            std::mem::swap(&mut threads, &mut advanced);
            match next {
                Some(c) if at < span.end && (!threads.is_empty() || starts_before == usize::MAX) => at += c.len_utf8(),
                _ => return Ok(()),
            }
        }
    }

    fn lookaround(&mut self, states: Range<usize>, at: usize, is_ahead: bool) -> Result<bool> {
        if is_ahead {
            return self.has_match(&states, at, true);
        } else if !self.lookbehinds.contains_key(&states.start) {
            let ends = self.all_match_ends(&states, 0..self.text.len(), false)?;
            self.lookbehinds.insert(states.start, ends);
        }
        Ok(self.lookbehinds[&states.start].binary_search(&at).is_ok())
    }
}
