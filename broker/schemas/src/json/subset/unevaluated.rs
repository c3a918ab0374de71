//! Compares `unevaluatedItems` and `unevaluatedProperties`.
//!
//! The reader must evaluate every item or property that the writer may evaluate, and accept the others if the writer does.
//! A conditional subschema of the reader counts only where it is certain to apply.

use super::{Comparison, NodeRef, holds, require};
use crate::json::{ANY, Id, Node, Types};
use crate::validation_error::Result;

/// Subschemas of the reader that are certain to apply to a value.
#[derive(Clone)]
struct Applied<'c> {
    root: NodeRef<'c>,
    ids: Vec<Id>,
    /// `ARRAY` or `OBJECT`.
    of: Types,
}

impl<'c> Applied<'c> {
    fn nodes(&self) -> impl Iterator<Item = &'c Node> {
        self.ids.iter().map(|id| self.root.to(*id).node())
    }

    fn evaluates_everything(&self) -> bool {
        // The root's own keyword is the one being compared.
        self.nodes().any(|node| rest(node, self.of).is_some())
            || self.nodes().skip(1).any(|node| unevaluated(node, self.of).is_some())
    }
}

impl Comparison<'_> {
    pub(super) fn unevaluated(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>, types: Types) -> Result<()> {
        for of in [Types::ARRAY, Types::OBJECT] {
            let Some(wanted) = unevaluated(reader.node(), of).filter(|wanted| *wanted != ANY && types.meets(of)) else {
                continue;
            };
            let none = Applied {
                root: reader,
                ids: Vec::new(),
                of,
            };
            let applied = self.apply(&none, vec![reader.id])?;
            let is_accepted = match unevaluated(writer.node(), of) {
                Some(written) => {
                    self.covers(&applied, writer)? && holds(&self.accepts(reader.to(wanted), writer.to(written)))?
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

    /// Adds subschemas, and their `allOf`.
    fn apply<'c>(&mut self, applied: &Applied<'c>, mut waiting: Vec<Id>) -> Result<Applied<'c>> {
        self.budget.spend(applied.ids.len() as u64)?;
        let mut applied = applied.clone();
        while let Some(id) = waiting.pop() {
            self.budget.spend(1 + applied.ids.len() as u64)?;
            if !applied.ids.contains(&id) {
                applied.ids.push(id);
                waiting.extend(&applied.root.to(id).node().all_of);
            }
        }
        Ok(applied)
    }

    /// Whether the reader evaluates all that `writer` may evaluate, apart from the writer's own `unevaluated` keyword.
    fn covers(&mut self, reader: &Applied<'_>, writer: NodeRef<'_>) -> Result<bool> {
        if reader.evaluates_everything() {
            return Ok(true);
        }
        if rest(writer.node(), reader.of).is_some() || !self.covers_keywords(reader, writer)? {
            return Ok(false);
        }
        for (id, counterparts) in self.subschemas(reader, writer)? {
            let (reader, writer) = (self.apply(reader, counterparts)?, writer.to(id));
            let mut is_covered = reader.evaluates_everything();
            if !is_covered && unevaluated(writer.node(), reader.of).is_none() {
                self.below(|this| this.covers(&reader, writer).map(|found| is_covered = found))?;
            }
            if !is_covered {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn covers_keywords(&mut self, reader: &Applied<'_>, writer: NodeRef<'_>) -> Result<bool> {
        let Node { list, object, .. } = writer.node();
        if reader.of == Types::ARRAY {
            let mut is_covered = list.contains.is_none();
            if let Some((written, _)) = list.contains {
                for (wanted, _) in reader.nodes().filter_map(|node| node.list.contains) {
                    is_covered = is_covered || holds(&self.accepts(reader.root.to(wanted), writer.to(written)))?;
                }
            }
            return Ok(is_covered && reader.nodes().any(|node| node.list.first.len() >= list.first.len()));
        }
        let patterns = Vec::from_iter(reader.nodes().flat_map(|node| &node.object.by_pattern));
        let comparisons = object.properties.len() * reader.ids.len() + (object.by_pattern.len() + 1) * patterns.len();
        self.budget.spend(8 * comparisons as u64)?;
        let has_name = |name| reader.nodes().any(|node| node.object.properties.contains_key(name));
        let has_pattern = |text| patterns.iter().any(|(place, _)| reader.root.pattern(*place) == text);
        let mut written_patterns = object.by_pattern.iter().map(|(place, _)| writer.pattern(*place));
        Ok(object.properties.keys().all(has_name) && written_patterns.all(has_pattern))
    }

    /// Each subschema that the writer applies to the same value, with those of the reader that apply whenever it does.
    fn subschemas(&mut self, reader: &Applied<'_>, writer: NodeRef<'_>) -> Result<Vec<(Id, Vec<Id>)>> {
        let (node, at) = (writer.node(), reader.root);
        let mut all = Vec::from_iter(node.all_of.iter().map(|id| (*id, Vec::new())));
        for written in node.any_of.iter().chain(&node.one_of) {
            let mut counterparts = Vec::new();
            for branch in reader.nodes().flat_map(|node| node.any_of.iter().chain(&node.one_of)) {
                if holds(&self.accepts_types(at.to(*branch), writer.to(*written), reader.of))? {
                    counterparts.push(*branch);
                }
            }
            all.push((*written, counterparts));
        }
        if let Some(written) = node.condition {
            let mut equivalent = Vec::new();
            for condition in reader.nodes().filter_map(|node| node.condition) {
                let (one, other) = (at.to(condition[0]), writer.to(written[0]));
                if holds(&self.accepts(one, other))? && holds(&self.accepts(other, one))? {
                    equivalent.push(condition);
                }
            }
            all.extend((0..3).map(|part| (written[part], equivalent.iter().map(|ids| ids[part]).collect())));
        }
        for (name, written) in node.object.dependent.iter().filter(|_| reader.of == Types::OBJECT) {
            let dependent = Vec::from_iter(reader.nodes().flat_map(|node| &node.object.dependent));
            self.budget.spend((reader.ids.len() + dependent.len()) as u64)?;
            let same_name = dependent.iter().filter(|(other, _)| other == name);
            all.push((*written, same_name.map(|(_, id)| *id).collect()));
        }
        Ok(all)
    }
}

fn rest(node: &Node, of: Types) -> Option<Id> {
    match of {
        Types::ARRAY => node.list.rest,
        _ => node.object.rest,
    }
}

fn unevaluated(node: &Node, of: Types) -> Option<Id> {
    match of {
        Types::ARRAY => node.list.unevaluated,
        _ => node.object.unevaluated,
    }
}
