//! Compiles a syntax tree into an NFA, and into the subexpression tree that extracts capture groups from a match.

use std::ops::Range;
use std::rc::Rc;

use super::class::Class;
use super::parse::{Boundary, Node, Quantifier};
use super::too_complex;
use crate::Result;

/// The maximum number of nodes after counted repetitions are expanded.
const MAX_NODES: usize = 20_000;

/// An NFA state. Unless it jumps, matching continues with the next state.
pub(super) enum State {
    Class(Rc<Class>),
    Boundary(Boundary),
    /// A lookahead or lookbehind, whose body is the states up to `end`.
    Look {
        is_ahead: bool,
        is_negated: bool,
        end: usize,
    },
    /// Continues with both the next state and the target state.
    Fork(usize),
    Jump(usize),
}

/// A subexpression. It has matched when the NFA reaches the end of `states`.
pub(super) struct Subexpr {
    pub(super) states: Range<usize>,
    /// Whether the subexpression prefers the longest or the shortest match, as set by its first quantifier.
    pub(super) is_greedy: Option<bool>,
    /// Whether the subexpression contains both greedy and non-greedy quantifiers.
    is_mixed: bool,
    pub(super) shape: SubexprKind,
}

pub(super) enum SubexprKind {
    /// Contains no capture groups.
    Plain,
    Group(usize, Box<Subexpr>),
    Sequence(Vec<Subexpr>),
    Choice(Vec<Subexpr>),
    /// Zero or more repetitions, with an optional maximum.
    Repeat(Box<Subexpr>, Option<u32>),
}

pub(super) struct Program {
    pub(super) states: Vec<State>,
    pub(super) root: Subexpr,
    pub(super) groups: usize,
    /// A bitmap of the ASCII characters at which a match can start.
    pub(super) first: u128,
}

#[derive(Default)]
struct Compiler {
    states: Vec<State>,
    nodes: usize,
}

impl Program {
    pub(super) fn new(node: &Node, groups: usize) -> Result<Self> {
        let mut compiler = Compiler::default();
        let root = compiler.compile(node)?;
        let states = compiler.states;
        let (mut first, mut seen, mut pending) = (0, vec![false; states.len() + 1], vec![0]);
        while let Some(at) = pending.pop() {
            match states.get(at) {
                _ if std::mem::replace(&mut seen[at], true) => {}
                None => first = u128::MAX,
                Some(State::Class(class)) => first |= class.ascii_bitmap(),
                Some(State::Boundary(_)) => pending.push(at + 1),
                Some(State::Fork(other)) => pending.extend([at + 1, *other]),
                Some(State::Jump(end) | State::Look { end, .. }) => pending.push(*end),
            }
        }
        Ok(Program {
            states,
            root,
            groups,
            first,
        })
    }
}

impl Subexpr {
    fn has_groups(&self) -> bool {
        !matches!(self.shape, SubexprKind::Plain)
    }

    /// Merges a child's greediness into this subexpression. The first child with a preference wins.
    fn merge_greediness(&mut self, inner: &Subexpr) {
        self.is_mixed |= self.has_greediness_conflict(inner);
        self.is_greedy = self.is_greedy.or(inner.is_greedy);
    }

    fn has_greediness_conflict(&self, other: &Subexpr) -> bool {
        other.is_mixed || self.is_greedy.zip(other.is_greedy).is_some_and(|(one, two)| one != two)
    }
}

impl Compiler {
    fn compile(&mut self, node: &Node) -> Result<Subexpr> {
        self.nodes += 1;
        if self.nodes > MAX_NODES {
            return Err(too_complex());
        }
        let mut part = self.begin_subexpr();
        match *node {
            Node::Class(ref class) => self.states.push(State::Class(class.clone())),
            Node::Boundary(boundary) => self.states.push(State::Boundary(boundary)),
            Node::Look {
                is_ahead,
                is_negated,
                ref inner,
            } => {
                let at = self.add_placeholder_state();
                let end = self.compile(inner)?.states.end;
                self.states[at] = State::Look {
                    is_ahead,
                    is_negated,
                    end,
                };
            }
            Node::Group(number, ref inner) => {
                let inner = self.compile(inner)?;
                part.merge_greediness(&inner);
                part.shape = SubexprKind::Group(number, Box::new(inner));
            }
            Node::Sequence(ref nodes) => self.compile_sequence(nodes, &mut part)?,
            Node::Choice(ref nodes) => self.compile_alternation(nodes, &mut part)?,
            Node::Repeat(_, Quantifier { max: Some(0), .. }) => {}
            Node::Repeat(ref inner, quantifier) => self.compile_repetition(inner, quantifier, &mut part)?,
        }
        part.states.end = self.states.len();
        Ok(part)
    }

    /// Merges adjacent nodes into one subexpression if they have no groups and agree on greediness.
    fn compile_sequence(&mut self, nodes: &[Node], whole: &mut Subexpr) -> Result<()> {
        let (mut parts, mut run) = (Vec::new(), self.begin_subexpr());
        for node in nodes {
            let part = self.compile(node)?;
            whole.merge_greediness(&part);
            if part.has_groups() || run.has_greediness_conflict(&part) {
                parts.extend([std::mem::replace(&mut run, self.begin_subexpr()), part]);
            } else {
                run.merge_greediness(&part);
                run.states.end = part.states.end;
            }
        }
        parts.push(run);
        parts.retain(|it| it.has_groups() || !it.states.is_empty());
        if parts.iter().any(Subexpr::has_groups) {
            whole.shape = SubexprKind::Sequence(parts);
        }
        Ok(())
    }

    fn compile_alternation(&mut self, nodes: &[Node], whole: &mut Subexpr) -> Result<()> {
        let (mut parts, mut exits) = (Vec::new(), Vec::new());
        whole.is_greedy = Some(true);
        for (at, node) in nodes.iter().enumerate() {
            let fork = (at + 1 < nodes.len()).then(|| self.add_placeholder_state());
            parts.push(self.compile(node)?);
            whole.merge_greediness(&parts[at]);
            if let Some(fork) = fork {
                exits.push(self.add_placeholder_state());
                self.states[fork] = State::Fork(self.states.len());
            }
        }
        for exit in exits {
            self.states[exit] = State::Jump(self.states.len());
        }
        if parts.iter().any(Subexpr::has_groups) {
            whole.shape = SubexprKind::Choice(parts);
        }
        Ok(())
    }

    /// Compiles a quantified node. If it must match at least once, its last repetition becomes a separate
    /// subexpression, which sets the capture groups.
    fn compile_repetition(&mut self, node: &Node, quantifier: Quantifier, whole: &mut Subexpr) -> Result<()> {
        let (Quantifier { min, max, is_greedy }, mut leading) = (quantifier, self.begin_subexpr());
        for _ in 1..min {
            self.compile(node)?;
        }
        let (mut forks, mut last) = (Vec::new(), None);
        for _ in 0..max.map_or(1, |max| max - min) {
            forks.push(self.add_placeholder_state());
            last = Some(self.compile(node)?);
        }
        if max.is_none() {
            self.states.push(State::Jump(forks[0]));
        }
        leading.states.end = self.states.len();
        for fork in forks {
            self.states[fork] = State::Fork(leading.states.end);
        }
        let last = match last {
            Some(optional) if min == 0 => optional,
            _ => self.compile(node)?,
        };
        whole.is_greedy = is_greedy;
        whole.merge_greediness(&last);
        leading.is_greedy = whole.is_greedy;
        whole.shape = match min {
            _ if !last.has_groups() => SubexprKind::Plain,
            0 => SubexprKind::Repeat(Box::new(last), max),
            _ => SubexprKind::Sequence(vec![leading, last]),
        };
        Ok(())
    }

    fn begin_subexpr(&self) -> Subexpr {
        Subexpr {
            states: self.states.len()..self.states.len(),
            is_greedy: None,
            is_mixed: false,
            shape: SubexprKind::Plain,
        }
    }

    /// Adds a state whose target is not known yet.
    fn add_placeholder_state(&mut self) -> usize {
        self.states.push(State::Jump(usize::MAX));
        self.states.len() - 1
    }
}
