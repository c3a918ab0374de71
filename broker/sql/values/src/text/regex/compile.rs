//! Compiles a tree into an automaton, and into the parts among which a match is divided to find its groups.

use std::ops::Range;
use std::rc::Rc;

use super::class::Class;
use super::parse::{Boundary, Node, Quantifier};
use super::too_complex;
use crate::Result;

/// The most nodes after repetitions are written out.
const MAX_NODES: usize = 20_000;

/// A state of the automaton. Unless it says otherwise, the next one follows.
pub(super) enum State {
    Class(Rc<Class>),
    Boundary(Boundary),
    /// The states up to `end` are the expression to look for.
    Look {
        is_ahead: bool,
        is_negated: bool,
        end: usize,
    },
    /// Continues both with the next state and with this one.
    Fork(usize),
    Jump(usize),
}

/// A part of the expression. It has matched when the automaton reaches the end of its states.
pub(super) struct Part {
    pub(super) states: Range<usize>,
    /// Whether it takes the longest text that it can, or the shortest. Its first quantifier decides.
    pub(super) is_greedy: Option<bool>,
    /// It contains both greedy and non-greedy quantifiers.
    is_mixed: bool,
    pub(super) shape: Shape,
}

pub(super) enum Shape {
    /// It has no groups.
    Plain,
    Group(usize, Box<Part>),
    Sequence(Vec<Part>),
    Choice(Vec<Part>),
    /// From zero to this many times.
    Repeat(Box<Part>, Option<u32>),
}

pub(super) struct Program {
    pub(super) states: Vec<State>,
    pub(super) root: Part,
    pub(super) groups: usize,
    /// The ASCII characters at which a match can start, one bit each.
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
                Some(State::Class(class)) => first |= class.ascii(),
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

impl Part {
    fn has_groups(&self) -> bool {
        !matches!(self.shape, Shape::Plain)
    }

    /// Takes in the preference of something that it contains, after those that it has taken in before.
    fn absorb(&mut self, inner: &Part) {
        self.is_mixed |= self.conflicts_with(inner);
        self.is_greedy = self.is_greedy.or(inner.is_greedy);
    }

    fn conflicts_with(&self, other: &Part) -> bool {
        other.is_mixed || self.is_greedy.zip(other.is_greedy).is_some_and(|(one, two)| one != two)
    }
}

impl Compiler {
    fn compile(&mut self, node: &Node) -> Result<Part> {
        self.nodes += 1;
        if self.nodes > MAX_NODES {
            return Err(too_complex());
        }
        let mut part = self.begin();
        match *node {
            Node::Class(ref class) => self.states.push(State::Class(class.clone())),
            Node::Boundary(boundary) => self.states.push(State::Boundary(boundary)),
            Node::Look {
                is_ahead,
                is_negated,
                ref inner,
            } => {
                let at = self.reserve();
                let end = self.compile(inner)?.states.end;
                self.states[at] = State::Look {
                    is_ahead,
                    is_negated,
                    end,
                };
            }
            Node::Group(number, ref inner) => {
                let inner = self.compile(inner)?;
                part.absorb(&inner);
                part.shape = Shape::Group(number, Box::new(inner));
            }
            Node::Sequence(ref nodes) => self.sequence(nodes, &mut part)?,
            Node::Choice(ref nodes) => self.choice(nodes, &mut part)?,
            Node::Repeat(_, Quantifier { max: Some(0), .. }) => {}
            Node::Repeat(ref inner, quantifier) => self.repeat(inner, quantifier, &mut part)?,
        }
        part.states.end = self.states.len();
        Ok(part)
    }

    /// Neighbours without groups that agree in their preference form one part.
    fn sequence(&mut self, nodes: &[Node], whole: &mut Part) -> Result<()> {
        let (mut parts, mut run) = (Vec::new(), self.begin());
        for node in nodes {
            let part = self.compile(node)?;
            whole.absorb(&part);
            if part.has_groups() || run.conflicts_with(&part) {
                parts.extend([std::mem::replace(&mut run, self.begin()), part]);
            } else {
                run.absorb(&part);
                run.states.end = part.states.end;
            }
        }
        parts.push(run);
        parts.retain(|it| it.has_groups() || !it.states.is_empty());
        if parts.iter().any(Part::has_groups) {
            whole.shape = Shape::Sequence(parts);
        }
        Ok(())
    }

    fn choice(&mut self, nodes: &[Node], whole: &mut Part) -> Result<()> {
        let (mut parts, mut exits) = (Vec::new(), Vec::new());
        whole.is_greedy = Some(true);
        for (at, node) in nodes.iter().enumerate() {
            let fork = (at + 1 < nodes.len()).then(|| self.reserve());
            parts.push(self.compile(node)?);
            whole.absorb(&parts[at]);
            if let Some(fork) = fork {
                exits.push(self.reserve());
                self.states[fork] = State::Fork(self.states.len());
            }
        }
        for exit in exits {
            self.states[exit] = State::Jump(self.states.len());
        }
        if parts.iter().any(Part::has_groups) {
            whole.shape = Shape::Choice(parts);
        }
        Ok(())
    }

    /// If at least one repetition is required, the last one is a part of its own, and sets the groups.
    fn repeat(&mut self, node: &Node, quantifier: Quantifier, whole: &mut Part) -> Result<()> {
        let (Quantifier { min, max, is_greedy }, mut leading) = (quantifier, self.begin());
        for _ in 1..min {
            self.compile(node)?;
        }
        let (mut forks, mut last) = (Vec::new(), None);
        for _ in 0..max.map_or(1, |max| max - min) {
            forks.push(self.reserve());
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
        whole.absorb(&last);
        leading.is_greedy = whole.is_greedy;
        whole.shape = match min {
            _ if !last.has_groups() => Shape::Plain,
            0 => Shape::Repeat(Box::new(last), max),
            _ => Shape::Sequence(vec![leading, last]),
        };
        Ok(())
    }

    fn begin(&self) -> Part {
        Part {
            states: self.states.len()..self.states.len(),
            is_greedy: None,
            is_mixed: false,
            shape: Shape::Plain,
        }
    }

    /// Adds a state whose target is not known yet.
    fn reserve(&mut self) -> usize {
        self.states.push(State::Jump(usize::MAX));
        self.states.len() - 1
    }
}
