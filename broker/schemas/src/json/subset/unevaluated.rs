//! Compares `unevaluatedItems` and `unevaluatedProperties`.
//!
//! The reader must evaluate every item or property that the writer may evaluate, and accept the others if the writer does.
//! A conditional subschema of the reader counts only where it is certain to apply.

use super::{Comparison, NodeRef, holds, require};
use crate::json::{ANY, Id, Node, Types};
use crate::validation_error::Result;

/// Subschemas of the reader that are certain to apply to a value.
#[derive(Clone)]
struct AppliedSchemas<'c> {
    root: NodeRef<'c>,
    ids: Vec<Id>,
    /// `ARRAY` or `OBJECT`.
    kind: Types,
}

impl<'c> AppliedSchemas<'c> {
    fn nodes(&self) -> impl Iterator<Item = &'c Node> {
        self.ids.iter().map(|id| self.root.at(*id).node())
    }

    fn evaluates_everything(&self) -> bool {
        // The root's own keyword is the one being compared.
        self.nodes().any(|node| additional(node, self.kind).is_some())
            || self.nodes().skip(1).any(|node| unevaluated(node, self.kind).is_some())
    }
}

impl Comparison<'_> {
    pub(super) fn unevaluated(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>, types: Types) -> Result<()> {
        for kind in [Types::ARRAY, Types::OBJECT] {
            let Some(wanted) =
                unevaluated(reader.node(), kind).filter(|wanted| *wanted != ANY && types.intersects(kind))
            else {
                continue;
            };
            let none = AppliedSchemas {
                root: reader,
                ids: Vec::new(),
                kind,
            };
            let applied = self.apply(&none, vec![reader.id])?;
            let is_accepted = match unevaluated(writer.node(), kind) {
                Some(written) => {
                    self.covers(&applied, writer)? && holds(&self.accepts(reader.at(wanted), writer.at(written)))?
                }
                None => false,
            };
            require(
                is_accepted,
                "UNEVALUATED_NARROWED",
                "unevaluatedProperties or unevaluatedItems",
            )?;
        }
        Ok(())
    }

    /// Returns `applied` extended with the `pending` subschemas and, transitively, their `allOf`.
    fn apply<'c>(&mut self, applied: &AppliedSchemas<'c>, mut pending: Vec<Id>) -> Result<AppliedSchemas<'c>> {
        self.budget.spend(applied.ids.len() as u64)?;
        let mut applied = applied.clone();
        while let Some(id) = pending.pop() {
            self.budget.spend(1 + applied.ids.len() as u64)?;
            if !applied.ids.contains(&id) {
                applied.ids.push(id);
                pending.extend(&applied.root.at(id).node().all_of);
            }
        }
        Ok(applied)
    }

    /// Whether the reader evaluates all that `writer` may evaluate, apart from the writer's own `unevaluated` keyword.
    fn covers(&mut self, reader: &AppliedSchemas<'_>, writer: NodeRef<'_>) -> Result<bool> {
        if reader.evaluates_everything() {
            return Ok(true);
        }
        if additional(writer.node(), reader.kind).is_some() || !self.covers_keywords(reader, writer)? {
            return Ok(false);
        }
        for (id, counterparts) in self.subschemas(reader, writer)? {
            let (reader, writer) = (self.apply(reader, counterparts)?, writer.at(id));
            let mut is_covered = reader.evaluates_everything();
            if !is_covered && unevaluated(writer.node(), reader.kind).is_none() {
                self.recurse(|this| this.covers(&reader, writer).map(|found| is_covered = found))?;
            }
            if !is_covered {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn covers_keywords(&mut self, reader: &AppliedSchemas<'_>, writer: NodeRef<'_>) -> Result<bool> {
        let Node { list, object, .. } = writer.node();
        if reader.kind == Types::ARRAY {
            let mut is_covered = list.contains.is_none();
            if let Some((written, _)) = list.contains {
                for (wanted, _) in reader.nodes().filter_map(|node| node.list.contains) {
                    is_covered = is_covered || holds(&self.accepts(reader.root.at(wanted), writer.at(written)))?;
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
    fn subschemas(&mut self, reader: &AppliedSchemas<'_>, writer: NodeRef<'_>) -> Result<Vec<(Id, Vec<Id>)>> {
        let (node, at) = (writer.node(), reader.root);
        let mut all = Vec::from_iter(node.all_of.iter().map(|id| (*id, Vec::new())));
        for written in node.any_of.iter().chain(&node.one_of) {
            let mut counterparts = Vec::new();
            for branch in reader.nodes().flat_map(|node| node.any_of.iter().chain(&node.one_of)) {
                if holds(&self.accepts_types(at.at(*branch), writer.at(*written), reader.kind))? {
                    counterparts.push(*branch);
                }
            }
            all.push((*written, counterparts));
        }
        if let Some(written) = node.condition {
            let mut equivalent = Vec::new();
            for condition in reader.nodes().filter_map(|node| node.condition) {
                let (one, other) = (at.at(condition[0]), writer.at(written[0]));
                if holds(&self.accepts(one, other))? && holds(&self.accepts(other, one))? {
                    equivalent.push(condition);
                }
            }
            all.extend((0..3).map(|part| (written[part], equivalent.iter().map(|ids| ids[part]).collect())));
        }
        for (name, written) in node.object.dependent.iter().filter(|_| reader.kind == Types::OBJECT) {
            let dependent = Vec::from_iter(reader.nodes().flat_map(|node| &node.object.dependent));
            self.budget.spend((reader.ids.len() + dependent.len()) as u64)?;
            let same_name = dependent.iter().filter(|(other, _)| other == name);
            all.push((*written, same_name.map(|(_, id)| *id).collect()));
        }
        Ok(all)
    }
}

fn additional(node: &Node, kind: Types) -> Option<Id> {
    match kind {
        Types::ARRAY => node.list.rest,
        _ => node.object.rest,
    }
}

fn unevaluated(node: &Node, kind: Types) -> Option<Id> {
    match kind {
        Types::ARRAY => node.list.unevaluated,
        _ => node.object.unevaluated,
    }
}
