//! Checks that a reader's schema can replace a writer's, with the verdicts of Confluent's registry under its strict policy.
//!
//! The check is structural (see [`outline`](super::outline)). It refuses some safe changes, such as from an `enum` to a `type`, and
//! overlooks some unsafe ones: it does not compare conditions, `propertyNames`, `contains` or `patternProperties` themselves.
//! So a change is also accepted if [`subset`](super::subset) proves it safe, and gets a warning if that cannot.

mod keywords;

use std::collections::{HashMap, HashSet};

use super::comparison::{self, incompatibility_reasons, incompatible, is_proved, require_compatible};
use super::outline::SchemaPart;
use super::{Json, Node, NodeIndex, REJECT_ALL_NODE};
use crate::WorkBudget;
use crate::validation_error::{Result, checked_next_depth};

/// Budget cost of comparing and memoizing a pair.
const NODE_PAIR_COST: u64 = 16;

/// One part of a node in the reader's or the writer's schema.
#[derive(Clone, Copy)]
struct NodeView<'c> {
    schema: &'c Json,
    id: NodeIndex,
    part: SchemaPart,
}

type ComparisonKey = [(*const Node, SchemaPart); 2];

type Comparison<'c> = comparison::Comparison<'c, ComparisonKey>;

impl Json {
    pub(crate) fn incompatibilities(&self, writer: &Json, budget: impl Fn() -> WorkBudget) -> Result<Vec<String>> {
        let structural = self.structural_conflicts(writer, &mut budget());
        if structural.as_ref().is_ok_and(Vec::is_empty) {
            return structural;
        }
        let Ok(mut reasons) = self.rejection_reasons(writer, &mut budget()) else {
            return structural;
        };
        if !reasons.is_empty() {
            reasons.extend(structural.unwrap_or_default());
            reasons.dedup_by(|a, b| a.split(':').next() == b.split(':').next());
        }
        Ok(reasons)
    }

    fn structural_conflicts(&self, writer: &Json, budget: &mut WorkBudget) -> Result<Vec<String>> {
        let [reader, writer] = [self, writer].map(|schema| NodeView {
            schema,
            id: schema.root,
            part: SchemaPart::Whole,
        });
        incompatibility_reasons(Comparison::new(budget).compare(reader, writer))
    }
}

impl<'c> NodeView<'c> {
    fn node(self) -> &'c Node {
        &self.schema.nodes[self.id]
    }

    fn with_node(self, id: NodeIndex) -> Self {
        NodeView {
            id,
            ..self.with_part(SchemaPart::Whole)
        }
    }

    fn with_part(self, part: SchemaPart) -> Self {
        NodeView { part, ..self }
    }

    /// Follows references, and replaces an object that has one part with that part.
    fn resolved(mut self) -> Result<Self> {
        let mut depth = 0;
        loop {
            self = match (self.part, self.node().outline.parts.as_slice()) {
                (SchemaPart::Whole, [only]) => self.with_part(*only),
                (SchemaPart::Reference(index), _) => {
                    depth = checked_next_depth(depth)?;
                    self.with_node(self.node().all_of[index])
                }
                _ => return Ok(self),
            };
        }
    }

    fn is_empty(self) -> bool {
        self.id != REJECT_ALL_NODE && self.node().outline.parts.is_empty()
    }

    /// Returns `AllOf`, `AnyOf` or `OneOf` with the subschemas, if this part is a combinator.
    fn as_combinator(self) -> Option<(SchemaPart, Vec<Self>)> {
        let (node, each) = (self.node(), |ids: &[NodeIndex]| {
            ids.iter().map(|id| self.with_node(*id)).collect()
        });
        Some(match self.part {
            SchemaPart::Whole if node.outline.parts.len() > 1 => (
                SchemaPart::AllOf,
                node.outline.parts.iter().map(|part| self.with_part(*part)).collect(),
            ),
            SchemaPart::TypeList => (
                SchemaPart::AnyOf,
                node.outline
                    .listed
                    .iter()
                    .map(|it| self.with_part(SchemaPart::Type(*it)))
                    .collect(),
            ),
            SchemaPart::AllOf => (SchemaPart::AllOf, each(&node.all_of[node.outline.references..])),
            SchemaPart::AnyOf => (SchemaPart::AnyOf, each(&node.any_of)),
            SchemaPart::OneOf => (SchemaPart::OneOf, each(&node.one_of)),
            _ => return None,
        })
    }

    fn describe(self) -> String {
        match self.part {
            SchemaPart::Type(types) => types.to_string(),
            SchemaPart::Enum => "an enum".to_owned(),
            SchemaPart::Const => "a const".to_owned(),
            SchemaPart::Not => "a negation".to_owned(),
            SchemaPart::Condition => "a condition".to_owned(),
            SchemaPart::AnyOf | SchemaPart::OneOf | SchemaPart::TypeList => "a union".to_owned(),
            _ if self.id == REJECT_ALL_NODE => "false".to_owned(),
            _ if self.is_empty() => "any value".to_owned(),
            _ => "a conjunction".to_owned(),
        }
    }
}

impl Comparison<'_> {
    fn compare(&mut self, reader: NodeView<'_>, writer: NodeView<'_>) -> Result<()> {
        self.budget.spend(NODE_PAIR_COST)?;
        let (reader, writer) = (reader.resolved()?, writer.resolved()?);
        let pair = [reader, writer].map(|it| (std::ptr::from_ref(it.node()), it.part));
        if reader.is_empty() || writer.id == REJECT_ALL_NODE {
            return Ok(());
        }
        self.prove_once(pair, |this| this.recurse(|this| this.compare_parts(reader, writer)))
    }

    fn compare_parts(&mut self, reader: NodeView<'_>, writer: NodeView<'_>) -> Result<()> {
        let (reads, writes) = (reader.as_combinator(), writer.as_combinator());
        self.budget
            .spend(reads.iter().chain(&writes).map(|it| it.1.len() as u64).sum())?;
        let candidates: Vec<_> = match (reads, writes) {
            (Some(reads), Some(writes)) => return self.compare_combinators(&reads, &writes),
            (Some((kind, branches)), None) if kind != SchemaPart::AllOf || branches.len() == 1 => {
                branches.into_iter().map(|branch| (branch, writer)).collect()
            }
            (None, Some((kind, branches))) if kind == SchemaPart::AllOf || branches.len() == 1 => {
                branches.into_iter().map(|branch| (reader, branch)).collect()
            }
            _ => Vec::new(),
        };
        for (reader, writer) in candidates {
            if is_proved(&self.compare(reader, writer))? {
                return Ok(());
            }
        }
        let (reads, writes) = (reader.node(), writer.node());
        match (reader.part, writer.part) {
            (SchemaPart::Type(wanted), SchemaPart::Type(written)) if wanted.intersects(written) => {
                self.compare_keywords(reader, writer, wanted, written)
            }
            (SchemaPart::Enum, SchemaPart::Enum) | (SchemaPart::Const, SchemaPart::Const) => {
                self.budget
                    .spend(writes.values.iter().flatten().map(|it| it.len() as u64).sum())?;
                let both = reads.values.as_ref().zip(writes.values.as_ref());
                let is_wider = both.is_some_and(|(wanted, written)| wanted.is_superset(written));
                require_compatible(is_wider, "ENUM_ARRAY_NARROWED", "enum or const")
            }
            (SchemaPart::Not, SchemaPart::Not) => {
                let [wanted, written] =
                    [reader, writer].map(|it| it.with_node(it.node().not.unwrap_or(REJECT_ALL_NODE)));
                require_compatible(is_proved(&self.compare(written, wanted))?, "NOT_TYPE_EXTENDED", "not")
            }
            (SchemaPart::Condition, SchemaPart::Condition) => Ok(()),
            _ if reads.outline.is_connect_bytes && writes.outline.is_connect_bytes => Ok(()),
            _ => Err(incompatible(
                "TYPE_CHANGED",
                format!("the writer has {}, the reader {}", writer.describe(), reader.describe()),
            )),
        }
    }

    /// Subschemas must pair off one to one. A union may gain subschemas, and a conjunction may lose some.
    fn compare_combinators(
        &mut self,
        (kind, reads): &(SchemaPart, Vec<NodeView<'_>>),
        (was, writes): &(SchemaPart, Vec<NodeView<'_>>),
    ) -> Result<()> {
        let is_wider = kind == was
            || *kind == SchemaPart::AnyOf
            || writes.len() == 1 && (reads.len() == 1 || *kind == SchemaPart::OneOf)
            || reads.len() == 1 && *was == SchemaPart::AllOf;
        require_compatible(is_wider, "COMBINED_TYPE_CHANGED", "way of combining subschemas")?;
        require_compatible(
            reads.len() <= writes.len() || *kind != SchemaPart::AllOf,
            "PRODUCT_TYPE_EXTENDED",
            "added constraint",
        )?;
        require_compatible(
            reads.len() >= writes.len() || *was == SchemaPart::AllOf,
            "SUM_TYPE_NARROWED",
            "smaller union",
        )?;
        let (mut partners, mut unmatched) = (HashMap::new(), 0);
        for writer in 0..writes.len() {
            unmatched +=
                usize::from(!self.find_augmenting_path(writer, [reads, writes], &mut partners, &mut HashSet::new())?);
        }
        let is_paired = unmatched <= writes.len().saturating_sub(reads.len());
        require_compatible(is_paired, "COMBINED_TYPE_SUBSCHEMAS_CHANGED", "changed subschema")
    }

    /// Bipartite matching: finds a reader subschema for `writer` by an augmenting path. `partners` maps each matched
    /// reader to its writer.
    fn find_augmenting_path(
        &mut self,
        writer: usize,
        [reads, writes]: [&[NodeView<'_>]; 2],
        partners: &mut HashMap<usize, usize>,
        visited: &mut HashSet<usize>,
    ) -> Result<bool> {
        // Try the reader's subschema at the same position first, because schema changes rarely reorder subschemas.
        let start = writer.min(reads.len());
        for reader in (start..reads.len()).chain(0..start) {
            self.budget.spend(1)?;
            if visited.contains(&reader) || !is_proved(&self.compare(reads[reader], writes[writer]))? {
                continue;
            }
            visited.insert(reader);
            self.depth = checked_next_depth(self.depth)?;
            let is_free = match partners.get(&reader) {
                Some(other) => self.find_augmenting_path(*other, [reads, writes], partners, visited)?,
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
