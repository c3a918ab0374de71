//! Compares `unevaluatedItems` and `unevaluatedProperties`.
//!
//! The reader must evaluate every item or property that the writer may evaluate, and accept the others if the writer does.
//! A conditional subschema of the reader counts only where it is certain to apply.

use super::{Comparison, NodeRef, is_proved, require_compatible};
use crate::json::{ACCEPT_ALL_NODE, Node, NodeIndex, TypeSet};
use crate::validation_error::Result;

/// Subschemas of the reader that are certain to apply to a value.
#[derive(Clone)]
struct AppliedSchemas<'c> {
    root: NodeRef<'c>,
    ids: Vec<NodeIndex>,
    /// `ARRAY` or `OBJECT`.
    kind: TypeSet,
}

impl<'c> AppliedSchemas<'c> {
    fn nodes(&self) -> impl Iterator<Item = &'c Node> {
        self.ids.iter().map(|id| self.root.with_node(*id).node())
    }

    fn evaluates_everything(&self) -> bool {
        // Ignore the root's own `unevaluated*` keyword, because it is the one being compared.
        self.nodes().any(|node| additional_schema(node, self.kind).is_some())
            || self
                .nodes()
                .skip(1)
                .any(|node| unevaluated_schema(node, self.kind).is_some())
    }
}

impl Comparison<'_> {
    pub(super) fn compare_unevaluated(
        &mut self,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        types: TypeSet,
    ) -> Result<()> {
        for kind in [TypeSet::ARRAY, TypeSet::OBJECT] {
            let Some(wanted) = unevaluated_schema(reader.node(), kind)
                .filter(|wanted| *wanted != ACCEPT_ALL_NODE && types.intersects(kind))
            else {
                continue;
            };
            let none = AppliedSchemas {
                root: reader,
                ids: Vec::new(),
                kind,
            };
            let applied = self.extend_applied_schemas(&none, vec![reader.id])?;
            let is_accepted = match unevaluated_schema(writer.node(), kind) {
                Some(written) => {
                    self.covers_evaluated_members(&applied, writer)?
                        && is_proved(&self.accepts(reader.with_node(wanted), writer.with_node(written)))?
                }
                None => false,
            };
            require_compatible(
                is_accepted,
                "UNEVALUATED_NARROWED",
                "unevaluatedProperties or unevaluatedItems",
            )?;
        }
        Ok(())
    }

    /// Returns `applied` extended with the `pending` subschemas and, transitively, their `allOf`.
    fn extend_applied_schemas<'c>(
        &mut self,
        applied: &AppliedSchemas<'c>,
        mut pending: Vec<NodeIndex>,
    ) -> Result<AppliedSchemas<'c>> {
        self.budget.spend(applied.ids.len() as u64)?;
        let mut applied = applied.clone();
        while let Some(id) = pending.pop() {
            self.budget.spend(1 + applied.ids.len() as u64)?;
            if !applied.ids.contains(&id) {
                applied.ids.push(id);
                pending.extend(&applied.root.with_node(id).node().all_of);
            }
        }
        Ok(applied)
    }

    /// Whether the reader evaluates every item or property that `writer` may evaluate, ignoring the writer's own
    /// `unevaluated*` keyword.
    fn covers_evaluated_members(&mut self, reader: &AppliedSchemas<'_>, writer: NodeRef<'_>) -> Result<bool> {
        if reader.evaluates_everything() {
            return Ok(true);
        }
        if additional_schema(writer.node(), reader.kind).is_some() || !self.covers_keywords(reader, writer)? {
            return Ok(false);
        }
        for (id, counterparts) in self.pair_subschemas(reader, writer)? {
            let (reader, writer) = (self.extend_applied_schemas(reader, counterparts)?, writer.with_node(id));
            let mut is_covered = reader.evaluates_everything();
            if !is_covered && unevaluated_schema(writer.node(), reader.kind).is_none() {
                self.recurse(|this| {
                    this.covers_evaluated_members(&reader, writer)
                        .map(|found| is_covered = found)
                })?;
            }
            if !is_covered {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn covers_keywords(&mut self, reader: &AppliedSchemas<'_>, writer: NodeRef<'_>) -> Result<bool> {
        let Node { list, object, .. } = writer.node();
        if reader.kind == TypeSet::ARRAY {
            let mut is_covered = list.contains.is_none();
            if let Some((written, _)) = list.contains {
                for (wanted, _) in reader.nodes().filter_map(|node| node.list.contains) {
                    is_covered = is_covered
                        || is_proved(&self.accepts(reader.root.with_node(wanted), writer.with_node(written)))?;
                }
            }
            return Ok(is_covered && reader.nodes().any(|node| node.list.prefix.len() >= list.prefix.len()));
        }
        let patterns = Vec::from_iter(reader.nodes().flat_map(|node| &node.object.by_pattern));
        let comparisons = object.properties.len() * reader.ids.len() + (object.by_pattern.len() + 1) * patterns.len();
        self.budget.spend(8 * comparisons as u64)?;
        let has_name = |name| reader.nodes().any(|node| node.object.properties.contains_key(name));
        let has_pattern = |text| patterns.iter().any(|(index, _)| reader.root.pattern(*index) == text);
        let mut written_patterns = object.by_pattern.iter().map(|(index, _)| writer.pattern(*index));
        Ok(object.properties.keys().all(has_name) && written_patterns.all(has_pattern))
    }

    /// Pairs each of the writer's in-place subschemas with the reader's subschemas that apply whenever it does.
    fn pair_subschemas(
        &mut self,
        reader: &AppliedSchemas<'_>,
        writer: NodeRef<'_>,
    ) -> Result<Vec<(NodeIndex, Vec<NodeIndex>)>> {
        let (node, at) = (writer.node(), reader.root);
        let mut all = Vec::from_iter(node.all_of.iter().map(|id| (*id, Vec::new())));
        for written in node.any_of.iter().chain(&node.one_of) {
            let mut counterparts = Vec::new();
            for branch in reader.nodes().flat_map(|node| node.any_of.iter().chain(&node.one_of)) {
                if is_proved(&self.accepts_types(at.with_node(*branch), writer.with_node(*written), reader.kind))? {
                    counterparts.push(*branch);
                }
            }
            all.push((*written, counterparts));
        }
        if let Some(written) = node.condition {
            let mut equivalent = Vec::new();
            for condition in reader.nodes().filter_map(|node| node.condition) {
                let (one, other) = (at.with_node(condition[0]), writer.with_node(written[0]));
                if is_proved(&self.accepts(one, other))? && is_proved(&self.accepts(other, one))? {
                    equivalent.push(condition);
                }
            }
            all.extend((0..3).map(|part| (written[part], equivalent.iter().map(|ids| ids[part]).collect())));
        }
        for (name, written) in node.object.dependent.iter().filter(|_| reader.kind == TypeSet::OBJECT) {
            let dependent = Vec::from_iter(reader.nodes().flat_map(|node| &node.object.dependent));
            self.budget.spend((reader.ids.len() + dependent.len()) as u64)?;
            let same_name = dependent.iter().filter(|(other, _)| other == name);
            all.push((*written, same_name.map(|(_, id)| *id).collect()));
        }
        Ok(all)
    }
}

fn additional_schema(node: &Node, kind: TypeSet) -> Option<NodeIndex> {
    match kind {
        TypeSet::ARRAY => node.list.rest,
        _ => node.object.rest,
    }
}

fn unevaluated_schema(node: &Node, kind: TypeSet) -> Option<NodeIndex> {
    match kind {
        TypeSet::ARRAY => node.list.unevaluated,
        _ => node.object.unevaluated,
    }
}
