//! Checks that a reader's schema accepts every value that a writer's accepts. What cannot be proved counts as incompatible.
//!
//! Two things are taken on trust, as registries do: that the branches of a reader's `oneOf` exclude each other, and that a reader
//! fills in a required property that has a default.

mod keywords;
mod unevaluated;

use std::collections::HashSet;

use super::validate::Checker;
use super::{Id, Json, Node, Types};
use crate::validation_error::{Result, clipped, deeper, mismatch};
use crate::{ValidationError, WorkBudget};

/// What a claim costs, which is remembered.
const CLAIM_STEPS: u64 = 16;

/// A node of one of the two schemas.
#[derive(Clone, Copy)]
struct NodeRef<'c> {
    schema: &'c Json,
    id: Id,
}

/// What of a reader's node is to take the writer's values.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Part {
    /// Its own keywords.
    Own,
    AnyOf,
    OneOf,
}

/// That a part of the reader's node takes the writer's values of some types.
type Claim = (Part, *const Node, *const Node, Types);

struct Comparison<'c> {
    budget: &'c mut WorkBudget,
    /// What is shown, or is being shown: a schema that has itself in it rests on that. The list has their order.
    held: HashSet<Claim>,
    order: Vec<Claim>,
    depth: usize,
}

impl Json {
    pub(crate) fn cannot_read(&self, writer: &Json, budget: &mut WorkBudget) -> Result<Vec<String>> {
        let mut comparison = Comparison {
            budget,
            held: HashSet::new(),
            order: Vec::new(),
            depth: 0,
        };
        let [reader, writer] = [self, writer].map(|schema| NodeRef {
            schema,
            id: schema.root,
        });
        match comparison.takes(reader, writer) {
            Ok(()) => Ok(Vec::new()),
            Err(ValidationError::Wrong { mut path, reason }) => {
                path.reverse();
                let (kind, reason) = reason.split_once(": ").unwrap_or_default();
                Ok(vec![format!("{kind} at /{}: {reason}", path.join("/"))])
            }
            Err(other) => Err(other),
        }
    }
}

impl<'c> NodeRef<'c> {
    fn node(self) -> &'c Node {
        &self.schema.nodes[self.id]
    }

    fn to(self, id: Id) -> Self {
        NodeRef { id, ..self }
    }

    fn pattern(self, place: usize) -> &'c str {
        &self.schema.patterns[place].text
    }
}

impl Comparison<'_> {
    fn takes(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>) -> Result<()> {
        self.takes_of(reader, writer, Types::default())
    }

    /// The same of the writer's values that have these types.
    fn takes_of(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>, types: Types) -> Result<()> {
        self.budget.spend(CLAIM_STEPS)?;
        let node = reader.node();
        if *node == Node::default() {
            return Ok(());
        }
        self.below(|this| {
            this.claim(Part::Own, reader, writer, types)?;
            for (part, branches) in [(Part::AnyOf, &node.any_of), (Part::OneOf, &node.one_of)] {
                if !branches.is_empty() {
                    this.claim(part, reader, writer, types)?;
                }
            }
            node.all_of
                .iter()
                .try_for_each(|id| this.takes_of(reader.to(*id), writer, types))
        })
    }

    fn claim(&mut self, part: Part, reader: NodeRef<'_>, writer: NodeRef<'_>, types: Types) -> Result<()> {
        self.budget.spend(CLAIM_STEPS)?;
        let types = types.and(writer.node().types);
        let claim = (
            part,
            std::ptr::from_ref(reader.node()),
            std::ptr::from_ref(writer.node()),
            types,
        );
        if types == Types::NONE || !self.held.insert(claim) {
            return Ok(());
        }
        let before = self.order.len();
        self.order.push(claim);
        let shown = self.show(part, reader, writer, types);
        if shown.is_err() {
            // All that was shown since may rest on it.
            self.order
                .drain(before..)
                .for_each(|claim| _ = self.held.remove(&claim));
        }
        shown
    }

    /// The writer's values are those of each of its parts: it is enough that those of one are taken.
    fn show(&mut self, part: Part, reader: NodeRef<'_>, writer: NodeRef<'_>, types: Types) -> Result<()> {
        let node = writer.node();
        let mut shown = match (part, &node.values) {
            (_, Some(values)) => return self.takes_each(part, reader, writer, values.iter(), types),
            (Part::Own, _) => self.own(reader, writer, types),
            (Part::AnyOf, _) => self.branches(&reader.node().any_of, reader, writer, types),
            (Part::OneOf, _) => self.branches(&reader.node().one_of, reader, writer, types),
        };
        let parts = node.all_of.chunks(1).chain([&*node.any_of, &*node.one_of]);
        for branches in parts.filter(|branches| !branches.is_empty()) {
            if is_so(&shown)? {
                break;
            }
            let each = |this: &mut Self| {
                branches
                    .iter()
                    .try_for_each(|id| this.claim(part, reader, writer.to(*id), types))
            };
            shown = self.below(each);
        }
        shown
    }

    fn branches(&mut self, branches: &[Id], reader: NodeRef<'_>, writer: NodeRef<'_>, types: Types) -> Result<()> {
        for one in types.each() {
            let mut shown = Err(narrower(
                "SUM_TYPE_NARROWED",
                format!("no branch of the reader accepts {one}"),
            ));
            for branch in branches.iter().map(|id| reader.to(*id)) {
                self.budget.spend(1)?;
                if !is_so(&shown)? && branch.node().types.meets(one) {
                    shown = self.takes_of(branch, writer, one);
                }
            }
            shown?;
        }
        Ok(())
    }

    /// A writer that lists its values is asked no more than that.
    fn takes_each<'v>(
        &mut self,
        part: Part,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        values: impl Iterator<Item = &'v String>,
        types: Types,
    ) -> Result<()> {
        // The writer may be one branch of a schema whose other keywords rule out some of these values.
        let alternatives = match part {
            Part::Own => std::slice::from_ref(&reader.id),
            Part::AnyOf => &reader.node().any_of,
            Part::OneOf => &reader.node().one_of,
        };
        for text in values {
            self.budget.spend(text.len() as u64)?;
            let value = serde_json::from_str(text).map_err(|_| ValidationError::TooDeep)?;
            let depth = self.depth;
            let mut fits = |at: NodeRef<'_>| self.checker(at).fits(at.id, &value, &mut [], depth);
            let mut is_accepted = !types.meets(Types::of(&value)) || !fits(writer)?;
            for id in alternatives {
                is_accepted = is_accepted || fits(reader.to(*id))?;
            }
            if !is_accepted {
                let reason = format!("the reader does not accept {}", clipped(text));
                return Err(narrower("ENUM_ARRAY_NARROWED", reason));
            }
        }
        Ok(())
    }

    fn checker<'s>(&'s mut self, at: NodeRef<'s>) -> Checker<'s> {
        Checker {
            schema: at.schema,
            budget: self.budget,
        }
    }

    fn below(&mut self, show: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.depth = deeper(self.depth)?;
        let shown = show(self);
        self.depth -= 1;
        shown
    }
}

/// Whether something was shown; an error where nothing more can be.
fn is_so(shown: &Result<()>) -> Result<bool> {
    match shown {
        Ok(()) => Ok(true),
        Err(ValidationError::Wrong { .. }) => Ok(false),
        Err(other) => Err(other.clone()),
    }
}

fn narrower(kind: &str, reason: impl std::fmt::Display) -> ValidationError {
    mismatch(format!("{kind}: {reason}"))
}
