//! Compares the keywords of one type in a reader's node and a writer's.

use std::collections::BTreeSet;

use super::{Comparison, NodeView, require_compatible};
use crate::json::comparison::{content_model_error, required_property_added};
use crate::json::outline::LIMIT_KEYWORDS;
use crate::json::value::is_multiple;
use crate::json::{ACCEPT_ALL_NODE, NodeIndex, REJECT_ALL_NODE, TypeSet};
use crate::validation_error::Result;

impl Comparison<'_> {
    pub(super) fn compare_keywords(
        &mut self,
        reader: NodeView<'_>,
        writer: NodeView<'_>,
        wanted: TypeSet,
        written: TypeSet,
    ) -> Result<()> {
        let (reads, writes) = (reader.node(), writer.node());
        require_compatible(written.without(wanted) == TypeSet::NONE, "TYPE_NARROWED", "type")?;
        for (index, limit) in reads
            .outline
            .limits
            .iter()
            .filter(|it| LIMIT_KEYWORDS[it.0].0.intersects(wanted))
        {
            let (_, keyword, kind) = LIMIT_KEYWORDS[*index];
            let is_lower = keyword.starts_with("min") || keyword.ends_with("Minimum");
            let before = writes.outline.limits.iter().find(|it| it.0 == *index);
            require_compatible(
                before.is_some_and(|(_, it)| if is_lower { it >= limit } else { it <= limit }),
                kind,
                keyword,
            )?;
        }
        match wanted {
            TypeSet::INTEGER | TypeSet::NUMBER => {
                let divides = |of| writes.multiple_of.as_ref().is_some_and(|step| is_multiple(step, of));
                require_compatible(
                    reads.multiple_of.as_ref().is_none_or(divides),
                    "MULTIPLE_OF_CHANGED",
                    "multipleOf",
                )
            }
            TypeSet::STRING => {
                let [wanted, written] = [reader, writer].map(|it| Some(&it.schema.patterns[it.node().pattern?].text));
                require_compatible(wanted.is_none() || wanted == written, "PATTERN_CHANGED", "pattern")
            }
            TypeSet::ARRAY => self.compare_items(reader, writer),
            TypeSet::OBJECT => {
                self.compare_properties(reader, writer)?;
                self.compare_dependencies(reader, writer)?;
                let rest = [reads, writes].map(|it| it.object.rest.or(it.object.unevaluated));
                self.compare_additional_schemas(
                    reader,
                    writer,
                    rest,
                    "ADDITIONAL_PROPERTIES_NARROWED",
                    "additionalProperties",
                )
            }
            _ => Ok(()),
        }
    }

    fn compare_items(&mut self, reader: NodeView<'_>, writer: NodeView<'_>) -> Result<()> {
        let (reads, writes) = (&reader.node().list, &writer.node().list);
        require_compatible(
            writes.is_unique || !reads.is_unique,
            "UNIQUE_ITEMS_ADDED",
            "uniqueItems",
        )?;
        let rest = [reads, writes].map(|list| list.rest.or(list.unevaluated));
        for position in 0..reads.prefix.len().max(writes.prefix.len()) {
            let [wanted, written] = [(reads, rest[0]), (writes, rest[1])].map(|(list, rest)| {
                // A schema without tuple positions leaves each position unconstrained here, unless it rejects all
                // items.
                let rest = rest.filter(|id| !list.prefix.is_empty() || *id == REJECT_ALL_NODE);
                list.prefix.get(position).copied().or(rest).unwrap_or(ACCEPT_ALL_NODE)
            });
            let outcome = self.compare(reader.with_node(wanted), writer.with_node(written));
            outcome.map_err(|it| it.in_field(&position.to_string()).in_field("items"))?;
        }
        let is_comparable = reads.prefix.is_empty() == writes.prefix.is_empty() || rest[1] == Some(REJECT_ALL_NODE);
        let rest = [rest[0], rest[1].filter(|_| is_comparable)];
        self.compare_additional_schemas(reader, writer, rest, "ADDITIONAL_ITEMS_NARROWED", "items")
    }

    /// Compares the schemas for unlisted items or properties.
    fn compare_additional_schemas(
        &mut self,
        reader: NodeView<'_>,
        writer: NodeView<'_>,
        rest: [Option<NodeIndex>; 2],
        kind: &str,
        keyword: &str,
    ) -> Result<()> {
        match rest.map(|id| id.unwrap_or(ACCEPT_ALL_NODE)) {
            [ACCEPT_ALL_NODE, _] | [_, REJECT_ALL_NODE] => Ok(()),
            [REJECT_ALL_NODE, _] | [_, ACCEPT_ALL_NODE] => require_compatible(false, kind, keyword),
            [wanted, written] => self
                .compare(reader.with_node(wanted), writer.with_node(written))
                .map_err(|it| it.in_field(keyword)),
        }
    }

    fn compare_properties(&mut self, reader: NodeView<'_>, writer: NodeView<'_>) -> Result<()> {
        let (reads, writes) = (&reader.node().object, &writer.node().object);
        for name in BTreeSet::from_iter(reads.properties.keys().chain(writes.properties.keys())) {
            self.budget.spend_bytes(name.len())?;
            let (wanted, written) = (self.property_schema(reader, name)?, self.property_schema(writer, name)?);
            let is_new = !writes.properties.contains_key(name);
            let is_required = reads.required.contains(name)
                && reads.properties.contains_key(name)
                && if is_new {
                    written != ACCEPT_ALL_NODE
                } else {
                    !writes.required.contains(name)
                };
            let is_added_to_open = is_new && written == ACCEPT_ALL_NODE && !reader.with_node(wanted).is_empty();
            let outcome = match content_model_error(wanted, is_added_to_open) {
                _ if is_required && !reader.with_node(wanted).node().has_default => Err(required_property_added()),
                _ if written == REJECT_ALL_NODE => Ok(()),
                Some(error) => Err(error),
                None => self.compare(reader.with_node(wanted), writer.with_node(written)),
            };
            outcome.map_err(|it| it.in_field(name))?;
        }
        Ok(())
    }

    /// The schema of a property. An object with `patternProperties` counts as closed to other names.
    fn property_schema(&mut self, of: NodeView<'_>, name: &str) -> Result<NodeIndex> {
        let object = &of.node().object;
        if let Some(id) = object.properties.get(name) {
            return Ok(*id);
        }
        for (pattern, id) in &object.by_pattern {
            if of.schema.patterns[*pattern].matches(name, self.budget)? {
                return Ok(*id);
            }
        }
        let rest = object.rest.or(object.unevaluated).filter(|id| *id != ACCEPT_ALL_NODE);
        Ok(rest.unwrap_or(if object.by_pattern.is_empty() {
            ACCEPT_ALL_NODE
        } else {
            REJECT_ALL_NODE
        }))
    }

    fn compare_dependencies(&mut self, reader: NodeView<'_>, writer: NodeView<'_>) -> Result<()> {
        let written = &writer.node().object.dependent;
        for (name, wanted) in &reader.node().object.dependent {
            self.budget.spend(written.len() as u64)?;
            // A dependency given as a list of property names compiles to a node that has `required` and no parts.
            let is_list = |it: NodeView<'_>| it.is_empty() && !it.node().object.required.is_empty();
            let wanted = reader.with_node(*wanted);
            let mut same = written
                .iter()
                .filter(|(of, _)| of == name)
                .map(|(_, id)| writer.with_node(*id));
            let outcome = match same.find(|it| is_list(*it) == is_list(wanted)) {
                Some(written) if is_list(wanted) => {
                    let [wanted, written] = [wanted, written].map(|it| &it.node().object.required);
                    self.budget.spend(wanted.len() as u64)?;
                    require_compatible(wanted.is_subset(written), "DEPENDENCY_ARRAY_EXTENDED", "dependency")
                }
                Some(written) => self.compare(wanted, written),
                None => require_compatible(false, "DEPENDENCY_ADDED", "dependency"),
            };
            outcome.map_err(|it| it.in_field(name).in_field("dependencies"))?;
        }
        Ok(())
    }
}
