//! Compares the keywords of one reader node with those of one writer node.

use std::cmp::Ordering;

use super::{Comparison, NodeRef, incompatible, is_proved, require_compatible};
use crate::json::comparison::{content_model_error, required_property_added};
use crate::json::value::{cmp_numbers, is_multiple};
use crate::json::{ACCEPT_ALL_NODE, Bound, CountRange, Node, NodeIndex, REJECT_ALL_NODE, TypeSet};
use crate::validation_error::Result;

impl Comparison<'_> {
    pub(super) fn compare_own_keywords(
        &mut self,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        types: TypeSet,
    ) -> Result<()> {
        let (reads, writes) = (reader.node(), writer.node());
        let rejected = types.without(reads.types);
        if rejected != TypeSet::NONE {
            return Err(incompatible(
                "TYPE_NARROWED",
                format!("the reader does not accept {rejected}"),
            ));
        }
        require_compatible(reads.values.is_none(), "ENUM_ARRAY_NARROWED", "enum or const")?;
        if types.intersects(TypeSet::NUMBER) {
            compare_numbers(reads, writes, types)?;
        }
        if types.intersects(TypeSet::STRING) {
            compare_counts(reads.length, writes.length, "Length")?;
            let written = writes.pattern.map(|index| writer.pattern(index));
            let is_same = reads.pattern.is_none_or(|index| Some(reader.pattern(index)) == written);
            require_compatible(is_same, "PATTERN_CHANGED", "pattern")?;
        }
        if types.intersects(TypeSet::ARRAY) {
            self.compare_arrays(reader, writer)?;
        }
        if types.intersects(TypeSet::OBJECT) {
            self.compare_objects(reader, writer)?;
            self.compare_properties(reader, writer)?;
        }
        if let Some(ruled_out) = reads.not {
            let proof = self.accepts_types(
                writer.with_node(writes.not.unwrap_or(REJECT_ALL_NODE)),
                reader.with_node(ruled_out),
                types,
            );
            require_compatible(is_proved(&proof)?, "NOT_TYPE_EXTENDED", "not")?;
        }
        if let Some([test, then, otherwise]) = reads.condition {
            let [written_if, written, else_written] = writes
                .condition
                .unwrap_or([ACCEPT_ALL_NODE; 3])
                .map(|id| writer.with_node(id));
            let test = reader.with_node(test);
            let is_same = is_proved(&self.accepts(test, written_if))? && is_proved(&self.accepts(written_if, test))?;
            require_compatible(is_same, "CONDITION_CHANGED", "if")?;
            self.accepts(reader.with_node(then), written)?;
            self.accepts(reader.with_node(otherwise), else_written)?;
        }
        self.compare_unevaluated(reader, writer, types)
    }

    fn compare_arrays(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>) -> Result<()> {
        let (reads, writes) = (&reader.node().list, &writer.node().list);
        compare_counts(reads.count, writes.count, "Items")?;
        let stays_unique = writes.is_unique || !reads.is_unique;
        require_compatible(stays_unique, "UNIQUE_ITEMS_ADDED", "uniqueItems")?;
        // The position after the listed ones stands for all further items.
        for index in 0..=reads.prefix.len().max(writes.prefix.len()) {
            let [wanted, written] =
                [reads, writes].map(|list| list.prefix.get(index).copied().or(list.rest).unwrap_or(ACCEPT_ALL_NODE));
            if writes.count.max.is_none_or(|max| (index as u64) < max) {
                self.accepts(reader.with_node(wanted), writer.with_node(written))
                    .map_err(|it| it.in_field("items"))?;
            }
        }
        let Some((wanted, count)) = reads.contains else {
            return Ok(());
        };
        let written = writes.contains.filter(|(_, written)| count.includes(*written));
        require_compatible(written.is_some(), "CONTAINS_NARROWED", "contains")?;
        let (wanted, written) = (
            reader.with_node(wanted),
            writer.with_node(written.unwrap_or_default().0),
        );
        self.accepts(wanted, written)?;
        count.max.map_or(Ok(()), |_| self.accepts(written, wanted))
    }

    fn compare_objects(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>) -> Result<()> {
        let (reads, writes) = (&reader.node().object, &writer.node().object);
        compare_counts(reads.count, writes.count, "Properties")?;
        self.budget
            .spend((reads.required.len() + writes.required.len()) as u64)?;
        let has_default = |name: &&String| {
            reads
                .properties
                .get(*name)
                .is_some_and(|id| reader.with_node(*id).node().has_default)
        };
        if let Some(name) = reads
            .required
            .difference(&writes.required)
            .find(|name| !has_default(name))
        {
            return Err(required_property_added().in_field(name));
        }
        let [wanted, written] = [reads, writes].map(|object| object.names.unwrap_or(ACCEPT_ALL_NODE));
        let names = self.accepts_types(reader.with_node(wanted), writer.with_node(written), TypeSet::STRING);
        names.map_err(|it| it.in_field("propertyNames"))?;
        for (name, wanted) in &reads.dependent {
            self.budget.spend(writes.dependent.len() as u64)?;
            let written = writes.dependent.iter().filter(|(of, _)| of == name).map(|(_, id)| *id);
            let proof = self.accepts_any(reader.with_node(*wanted), writer, written.collect(), TypeSet::OBJECT);
            proof.map_err(|it| it.in_field(name).in_field("dependencies"))?;
        }
        Ok(())
    }

    fn compare_properties(&mut self, reader: NodeRef<'_>, writer: NodeRef<'_>) -> Result<()> {
        let (reads, writes) = (&reader.node().object, &writer.node().object);
        if reads.properties.is_empty() && reads.by_pattern.is_empty() && reads.rest.is_none() {
            return Ok(());
        }
        let only_written = writes
            .properties
            .keys()
            .filter(|name| !reads.properties.contains_key(*name));
        for name in reads.properties.keys().chain(only_written) {
            self.budget.spend_bytes(name.len())?;
            let written = self.validator_for(writer).property_schemas(writes, name)?;
            let is_open = written.iter().all(|id| *id == ACCEPT_ALL_NODE);
            for wanted in self.validator_for(reader).property_schemas(reads, name)? {
                let proof = self.accepts_any(reader.with_node(wanted), writer, written.clone(), TypeSet::default());
                is_proved(&proof)?;
                proof.map_err(|error| content_model_error(wanted, is_open).unwrap_or(error).in_field(name))?;
            }
        }
        // Properties that neither side lists.
        let rest = writes.rest.unwrap_or(ACCEPT_ALL_NODE);
        let patterns = |at: NodeRef<'_>| {
            let by_pattern = at.node().object.by_pattern.iter();
            Vec::from_iter(by_pattern.map(|it| (at.pattern(it.0).to_owned(), it.1)))
        };
        let (wanted, written) = (patterns(reader), patterns(writer));
        self.budget.spend(((wanted.len() + 1) * (written.len() + 1)) as u64)?;
        for (pattern, id) in &wanted {
            let proof = match written.iter().find(|(same, _)| same == pattern) {
                Some((_, same)) => self.accepts(reader.with_node(*id), writer.with_node(*same)),
                None => self.accepts_all(
                    reader.with_node(*id),
                    writer,
                    written.iter().map(|it| it.1).chain([rest]),
                ),
            };
            proof.map_err(|it| it.in_field(pattern))?;
        }
        let others = written
            .iter()
            .filter(|(pattern, _)| !wanted.iter().any(|(same, _)| same == pattern));
        let proof = self.accepts_all(
            reader.with_node(reads.rest.unwrap_or(ACCEPT_ALL_NODE)),
            writer,
            others.map(|it| it.1).chain([rest]),
        );
        require_compatible(
            is_proved(&proof)?,
            "ADDITIONAL_PROPERTIES_NARROWED",
            "additionalProperties",
        )
    }

    /// The writer's value satisfies all of `ids`, so a proof for one is enough.
    fn accepts_any(
        &mut self,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        mut ids: Vec<NodeIndex>,
        types: TypeSet,
    ) -> Result<()> {
        let mut proof = self.accepts_types(reader, writer.with_node(ids.pop().unwrap_or(ACCEPT_ALL_NODE)), types);
        while let Some(id) = ids.pop()
            && !is_proved(&proof)?
        {
            proof = self.accepts_types(reader, writer.with_node(id), types);
        }
        proof
    }

    fn accepts_all(
        &mut self,
        reader: NodeRef<'_>,
        writer: NodeRef<'_>,
        mut ids: impl Iterator<Item = NodeIndex>,
    ) -> Result<()> {
        ids.try_for_each(|id| self.accepts(reader, writer.with_node(id)))
    }
}

/// Compares the keywords `min{name}` and `max{name}`.
fn compare_counts(reads: CountRange, writes: CountRange, name: &str) -> Result<()> {
    if reads.includes(writes) {
        return Ok(());
    }
    let kind = format!("{}_NARROWED", name.to_uppercase());
    require_compatible(false, &kind, &format!("min{name} or max{name}"))
}

fn compare_numbers(reads: &Node, writes: &Node, types: TypeSet) -> Result<()> {
    let has_minimum = bound_includes(&reads.minimum, &writes.minimum, Ordering::Greater);
    require_compatible(has_minimum, "MINIMUM_INCREASED", "minimum")?;
    let has_maximum = bound_includes(&reads.maximum, &writes.maximum, Ordering::Less);
    require_compatible(has_maximum, "MAXIMUM_DECREASED", "maximum")?;
    let whole = (types.and(TypeSet::NUMBER) == TypeSet::INTEGER).then(|| 1.into());
    let mut steps = writes.multiple_of.iter().chain(&whole);
    let divides = |of| steps.any(|step| is_multiple(step, of));
    let is_divisor = reads.multiple_of.as_ref().is_none_or(divides);
    require_compatible(is_divisor, "MULTIPLE_OF_CHANGED", "multipleOf")
}

fn bound_includes(wanted: &Option<Bound>, written: &Option<Bound>, inwards: Ordering) -> bool {
    let Some(wanted) = wanted else { return true };
    written
        .as_ref()
        .is_some_and(|written| match cmp_numbers(&written.value, &wanted.value) {
            Ordering::Equal => written.is_exclusive || !wanted.is_exclusive,
            side => side == inwards,
        })
}
