//! Proves that a reader's schema accepts every value that a writer's accepts, however the two are written.
//!
//! Like other registries, it assumes that a reader fills in a required property that has a default. It also assumes that the
//! branches of a reader's `oneOf` exclude each other, unless two of them accept all of the same values of the writer.

mod keywords;
mod unevaluated;

use super::comparison::{self, incompatibility_reasons, incompatible, is_proved, require_compatible};
use super::validate::Checker;
use super::{ACCEPT_ALL_NODE, Json, Node, NodeIndex, TypeSet};
use crate::validation_error::{Result, truncate_for_error};
use crate::{ValidationError, WorkBudget};

/// Budget cost of checking and memoizing a claim.
const SUBSET_CHECK_COST: u64 = 16;

/// A node in the reader's or the writer's schema.
#[derive(Clone, Copy)]
struct NodeRef<'c> {
    schema: &'c Json,
    id: NodeIndex,
}

/// The part of a reader's node that must accept the writer's values.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum ReaderPart {
    /// The node's own keywords.
    Own,
    AnyOf,
    OneOf,
}

/// The proposition that a part of the reader's node accepts all the writer's values of the given types.
type SubsetClaim = (ReaderPart, *const Node, *const Node, TypeSet);

type Comparison<'c> = comparison::Comparison<'c, SubsetClaim>;

impl Json {
    /// Returns the reasons why this schema may reject a value of the writer. Empty if it provably accepts all of them.
    pub(crate) fn rejection_reasons(&self, writer: &Json, budget: &mut WorkBudget) -> Result<Vec<String>> {
        let [reader, writer] = [self, writer].map(|schema| NodeRef {
            schema,
            id: schema.root,
        });
        incompatibility_reasons(Comparison::new(budget).accepts(reader, writer))
    }
}

impl<'c> NodeRef<'c> {
    fn node(self) -> &'c Node {
        &self.schema.nodes[self.id]
    }

    fn with_node(self, id: NodeIndex) -> Self {
        NodeRef { id, ..self }
    }

    fn pattern(self, index: usize) -> &'c str {
        &self.schema.patterns[index].text
    }
}

impl Comparison<'_> {
    fn accepts(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>) -> Result<()> {
        self.accepts_types(reader, writer, TypeSet::default())
    }

    /// Like `accepts`, but only for the writer's values of the given types.
    fn accepts_types(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>, types: TypeSet) -> Result<()> {
        self.budget.spend(SUBSET_CHECK_COST)?;
        let node = reader.node();
        if reader.id == ACCEPT_ALL_NODE {
            return Ok(());
        }
        self.recurse(|this| {
            this.check_claim(ReaderPart::Own, reader, writer, types)?;
            for (part, branches) in [(ReaderPart::AnyOf, &node.any_of), (ReaderPart::OneOf, &node.one_of)] {
                if !branches.is_empty() {
                    this.check_claim(part, reader, writer, types)?;
                }
            }
            node.all_of
                .iter()
                .try_for_each(|id| this.accepts_types(reader.with_node(*id), writer, types))
        })
    }

    fn check_claim(
        &mut self,
        part: ReaderPart,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        types: TypeSet,
    ) -> Result<()> {
        self.budget.spend(SUBSET_CHECK_COST)?;
        let types = types.and(writer.node().types);
        let claim = (
            part,
            std::ptr::from_ref(reader.node()),
            std::ptr::from_ref(writer.node()),
            types,
        );
        if types == TypeSet::NONE {
            return Ok(());
        }
        self.prove_once(claim, |this| this.prove_subset(part, reader, writer, types))
    }

    /// Proves that `part` of the reader accepts the writer's values of these types. Those values satisfy the writer's
    /// own keywords, each `allOf` member, its `anyOf` and its `oneOf`, so a proof from any one of these is enough.
    fn prove_subset(
        &mut self,
        part: ReaderPart,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        types: TypeSet,
    ) -> Result<()> {
        let node = writer.node();
        let mut proof = match (part, &node.values) {
            (_, Some(values)) => return self.accepts_values(part, reader, writer, values.iter(), types),
            (ReaderPart::Own, _) => self.compare_own_keywords(reader, writer, types),
            (ReaderPart::AnyOf, _) => self.check_union_branches(part, &reader.node().any_of, reader, writer, types),
            (ReaderPart::OneOf, _) => self.check_union_branches(part, &reader.node().one_of, reader, writer, types),
        };
        let parts = node.all_of.chunks(1).chain([&*node.any_of, &*node.one_of]);
        for branches in parts.filter(|branches| !branches.is_empty()) {
            if is_proved(&proof)? {
                break;
            }
            let each = |this: &mut Self| {
                branches
                    .iter()
                    .try_for_each(|id| this.check_claim(part, reader, writer.with_node(*id), types))
            };
            proof = self.recurse(each);
        }
        proof
    }

    fn check_union_branches(
        &mut self,
        part: ReaderPart,
        branches: &[NodeIndex],
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        types: TypeSet,
    ) -> Result<()> {
        for one in types.iter() {
            let mut proof = Err(incompatible(
                "SUM_TYPE_NARROWED",
                format!("no branch of the reader accepts {one}"),
            ));
            for branch in branches.iter().map(|id| reader.with_node(*id)) {
                self.budget.spend(1)?;
                if !branch.node().types.intersects(one) {
                    continue;
                }
                if !is_proved(&proof)? {
                    proof = self.accepts_types(branch, writer, one);
                } else if part == ReaderPart::OneOf {
                    let overlaps = is_proved(&self.accepts_types(branch, writer, one))?;
                    require_compatible(!overlaps, "COMBINED_TYPE_CHANGED", "oneOf with overlapping branches")?;
                }
            }
            proof?;
        }
        Ok(())
    }

    /// Validates each value of a writer's `enum` or `const`.
    fn accepts_values<'v>(
        &mut self,
        part: ReaderPart,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        values: impl Iterator<Item = &'v String>,
        types: TypeSet,
    ) -> Result<()> {
        // The writer may be one branch of a schema whose other keywords rule out some of these values.
        let alternatives = match part {
            ReaderPart::Own => std::slice::from_ref(&reader.id),
            ReaderPart::AnyOf => &reader.node().any_of,
            ReaderPart::OneOf => &reader.node().one_of,
        };
        for text in values {
            self.budget.spend(text.len() as u64)?;
            let value = serde_json::from_str(text).map_err(|_| ValidationError::TooDeep)?;
            let depth = self.depth;
            let mut fits = |at: NodeRef<'_>| self.validator_for(at).matches(at.id, &value, &mut [], depth);
            if !types.intersects(TypeSet::of(&value)) || !fits(writer)? {
                continue;
            }
            let mut matches = 0;
            for id in alternatives {
                matches += usize::from(fits(reader.with_node(*id))?);
            }
            if matches == 0 || (matches > 1 && part == ReaderPart::OneOf) {
                let reason = format!("the reader does not accept {}", truncate_for_error(text));
                return Err(incompatible("ENUM_ARRAY_NARROWED", reason));
            }
        }
        Ok(())
    }

    fn validator_for<'s>(&'s mut self, at: NodeRef<'s>) -> Checker<'s> {
        Checker {
            schema: at.schema,
            budget: self.budget,
        }
    }
}
