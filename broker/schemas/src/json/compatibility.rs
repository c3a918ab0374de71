//! Checks that a reader's schema can replace a writer's, with the verdicts of Confluent's registry under its strict policy.
//!
//! The check is structural (see [`outline`](super::outline)). It refuses some safe changes, such as from an `enum` to a `type`, and
//! overlooks some unsafe ones: it does not compare conditions, `propertyNames`, `contains` or `patternProperties` themselves.
//! So a change is also accepted if [`subset`](super::subset) proves it safe, and gets a warning if that cannot.

mod keywords;

use std::collections::{HashMap, HashSet};

use super::comparison::{self, holds, incompatible, reasons, require};
use super::outline::Part;
use super::{Id, Json, NEVER, Node};
use crate::WorkBudget;
use crate::validation_error::{Result, descend};

/// Budget cost of comparing and memoizing a pair.
const PAIR_STEPS: u64 = 16;

/// One part of a node in the reader's or the writer's schema.
#[derive(Clone, Copy)]
struct View<'c> {
    schema: &'c Json,
    id: Id,
    part: Part,
}

type Pair = [(*const Node, Part); 2];

type Comparison<'c> = comparison::Comparison<'c, Pair>;

impl Json {
    pub(crate) fn incompatibilities(&self, writer: &Json, budget: impl Fn() -> WorkBudget) -> Result<Vec<String>> {
        let structural = self.structural_conflicts(writer, &mut budget());
        if structural.as_ref().is_ok_and(Vec::is_empty) {
            return structural;
        }
        let Ok(mut reasons) = self.may_reject(writer, &mut budget()) else {
            return structural;
        };
        if !reasons.is_empty() {
            reasons.extend(structural.unwrap_or_default());
            reasons.dedup_by(|a, b| a.split(':').next() == b.split(':').next());
        }
        Ok(reasons)
    }

    fn structural_conflicts(&self, writer: &Json, budget: &mut WorkBudget) -> Result<Vec<String>> {
        let [reader, writer] = [self, writer].map(|schema| View {
            schema,
            id: schema.root,
            part: Part::Whole,
        });
        reasons(Comparison::new(budget).compare(reader, writer))
    }
}

impl<'c> View<'c> {
    fn node(self) -> &'c Node {
        &self.schema.nodes[self.id]
    }

    fn at(self, id: Id) -> Self {
        View {
            id,
            ..self.with_part(Part::Whole)
        }
    }

    fn with_part(self, part: Part) -> Self {
        View { part, ..self }
    }

    /// Follows references, and replaces an object that has one part with that part.
    fn resolved(mut self) -> Result<Self> {
        let mut depth = 0;
        loop {
            self = match (self.part, self.node().outline.parts.as_slice()) {
                (Part::Whole, [only]) => self.with_part(*only),
                (Part::Reference(index), _) => {
                    depth = descend(depth)?;
                    self.at(self.node().all_of[index])
                }
                _ => return Ok(self),
            };
        }
    }

    fn is_empty(self) -> bool {
        self.id != NEVER && self.node().outline.parts.is_empty()
    }

    /// Returns `AllOf`, `AnyOf` or `OneOf` with the subschemas, if this part is a combinator.
    fn combination(self) -> Option<(Part, Vec<Self>)> {
        let (node, each) = (self.node(), |ids: &[Id]| ids.iter().map(|id| self.at(*id)).collect());
        Some(match self.part {
            Part::Whole if node.outline.parts.len() > 1 => (
                Part::AllOf,
                node.outline.parts.iter().map(|part| self.with_part(*part)).collect(),
            ),
            Part::TypeList => (
                Part::AnyOf,
                node.outline
                    .listed
                    .iter()
                    .map(|it| self.with_part(Part::Type(*it)))
                    .collect(),
            ),
            Part::AllOf => (Part::AllOf, each(&node.all_of[node.outline.references..])),
            Part::AnyOf => (Part::AnyOf, each(&node.any_of)),
            Part::OneOf => (Part::OneOf, each(&node.one_of)),
            _ => return None,
        })
    }

    fn describe(self) -> String {
        match self.part {
            Part::Type(types) => types.to_string(),
            Part::Enum => "an enum".to_owned(),
            Part::Const => "a const".to_owned(),
            Part::Not => "a negation".to_owned(),
            Part::Condition => "a condition".to_owned(),
            Part::AnyOf | Part::OneOf | Part::TypeList => "a union".to_owned(),
            _ if self.id == NEVER => "false".to_owned(),
            _ if self.is_empty() => "any value".to_owned(),
            _ => "a conjunction".to_owned(),
        }
    }
}

impl Comparison<'_> {
    fn compare(&mut self, reader: View<'_>, writer: View<'_>) -> Result<()> {
        self.budget.spend(PAIR_STEPS)?;
        let (reader, writer) = (reader.resolved()?, writer.resolved()?);
        let pair = [reader, writer].map(|it| (std::ptr::from_ref(it.node()), it.part));
        if reader.is_empty() || writer.id == NEVER {
            return Ok(());
        }
        self.prove_once(pair, |this| this.recurse(|this| this.compare_parts(reader, writer)))
    }

    fn compare_parts(&mut self, reader: View<'_>, writer: View<'_>) -> Result<()> {
        let (reads, writes) = (reader.combination(), writer.combination());
        self.budget
            .spend(reads.iter().chain(&writes).map(|it| it.1.len() as u64).sum())?;
        let candidates: Vec<_> = match (reads, writes) {
            (Some(reads), Some(writes)) => return self.combinations(&reads, &writes),
            (Some((kind, branches)), None) if kind != Part::AllOf || branches.len() == 1 => {
                branches.into_iter().map(|branch| (branch, writer)).collect()
            }
            (None, Some((kind, branches))) if kind == Part::AllOf || branches.len() == 1 => {
                branches.into_iter().map(|branch| (reader, branch)).collect()
            }
            _ => Vec::new(),
        };
        for (reader, writer) in candidates {
            if holds(&self.compare(reader, writer))? {
                return Ok(());
            }
        }
        let (reads, writes) = (reader.node(), writer.node());
        match (reader.part, writer.part) {
            (Part::Type(wanted), Part::Type(written)) if wanted.intersects(written) => {
                self.keywords(reader, writer, wanted, written)
            }
            (Part::Enum, Part::Enum) | (Part::Const, Part::Const) => {
                self.budget
                    .spend(writes.values.iter().flatten().map(|it| it.len() as u64).sum())?;
                let both = reads.values.as_ref().zip(writes.values.as_ref());
                let is_wider = both.is_some_and(|(wanted, written)| wanted.is_superset(written));
                require(is_wider, "ENUM_ARRAY_NARROWED", "enum or const")
            }
            (Part::Not, Part::Not) => {
                let [wanted, written] = [reader, writer].map(|it| it.at(it.node().not.unwrap_or(NEVER)));
                require(holds(&self.compare(written, wanted))?, "NOT_TYPE_EXTENDED", "not")
            }
            (Part::Condition, Part::Condition) => Ok(()),
            _ if reads.outline.is_connect_bytes && writes.outline.is_connect_bytes => Ok(()),
            _ => Err(incompatible(
                "TYPE_CHANGED",
                format!("the writer has {}, the reader {}", writer.describe(), reader.describe()),
            )),
        }
    }

    /// Subschemas must pair off one to one. A union may gain subschemas, and a conjunction may lose some.
    fn combinations(
        &mut self,
        (kind, reads): &(Part, Vec<View<'_>>),
        (was, writes): &(Part, Vec<View<'_>>),
    ) -> Result<()> {
        let is_wider = kind == was
            || *kind == Part::AnyOf
            || writes.len() == 1 && (reads.len() == 1 || *kind == Part::OneOf)
            || reads.len() == 1 && *was == Part::AllOf;
        require(is_wider, "COMBINED_TYPE_CHANGED", "way of combining subschemas")?;
        require(
            reads.len() <= writes.len() || *kind != Part::AllOf,
            "PRODUCT_TYPE_EXTENDED",
            "added constraint",
        )?;
        require(
            reads.len() >= writes.len() || *was == Part::AllOf,
            "SUM_TYPE_NARROWED",
            "smaller union",
        )?;
        let (mut partners, mut unmatched) = (HashMap::new(), 0);
        for writer in 0..writes.len() {
            unmatched += usize::from(!self.find_match(writer, [reads, writes], &mut partners, &mut HashSet::new())?);
        }
        let is_paired = unmatched <= writes.len().saturating_sub(reads.len());
        require(is_paired, "COMBINED_TYPE_SUBSCHEMAS_CHANGED", "changed subschema")
    }

    /// Bipartite matching: finds a reader subschema for `writer` by an augmenting path. `partners` maps each matched
    /// reader to its writer.
    fn find_match(
        &mut self,
        writer: usize,
        [reads, writes]: [&[View<'_>]; 2],
        partners: &mut HashMap<usize, usize>,
        visited: &mut HashSet<usize>,
    ) -> Result<bool> {
        // Subschemas mostly keep their positions.
        let start = writer.min(reads.len());
        for reader in (start..reads.len()).chain(0..start) {
            self.budget.spend(1)?;
            if visited.contains(&reader) || !holds(&self.compare(reads[reader], writes[writer]))? {
                continue;
            }
            visited.insert(reader);
            self.depth = descend(self.depth)?;
            let is_free = match partners.get(&reader) {
                Some(other) => self.find_match(*other, [reads, writes], partners, visited)?,
                None => true,
            };
            self.depth -= 1;
            if is_free {
                partners.insert(reader, writer);
                return Ok(true);
            }
        }
        Ok(false)
    }
}
