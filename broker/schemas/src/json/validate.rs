//! Validates a value against a schema. Exceeding the budget or the depth fails the whole validation, even under `not`.

use std::cmp::Ordering;
use std::collections::HashSet;

use serde_json::{Map, Number, Value};

use super::value::{cmp_numbers, is_multiple, key, parse_payload};
use super::{ArrayKeywords, Bound, Json, Node, NodeIndex, ObjectKeywords, REJECT_ALL_NODE, TypeSet};
use crate::validation_error::{Result, checked_next_depth, mismatch, truncate_for_error};
use crate::{ValidationError, WorkBudget};

/// Budget costs of applying a node, building a mismatch error, and writing one byte of a value's canonical key.
const NODE_VISIT_COST: u64 = 2;
const MISMATCH_COST: u64 = 8;
const KEY_BYTE_COST: u64 = 1;

/// Which items or properties have been evaluated, by index. Empty if no `unevaluated` keyword needs it.
type EvaluatedFlags = [bool];

pub(super) struct Checker<'c> {
    pub(super) schema: &'c Json,
    pub(super) budget: &'c mut WorkBudget,
}

impl Json {
    pub(crate) fn check(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<()> {
        let value = parse_payload(payload, budget)?;
        Checker { schema: self, budget }.check(self.root, &value, &mut [], 0)
    }
}

impl Checker<'_> {
    /// Whether `value` matches node `id`. Updates `seen` only if it does.
    pub(super) fn matches(
        &mut self,
        id: NodeIndex,
        value: &Value,
        seen: &mut EvaluatedFlags,
        depth: usize,
    ) -> Result<bool> {
        self.budget.spend_bytes(seen.len())?;
        let mut own = seen.to_vec();
        match self.check(id, value, &mut own, depth) {
            Ok(()) => seen.copy_from_slice(&own),
            Err(ValidationError::Wrong { .. }) => return self.budget.spend(MISMATCH_COST).map(|()| false),
            Err(other) => return Err(other),
        }
        Ok(true)
    }

    fn check(&mut self, id: NodeIndex, value: &Value, seen: &mut EvaluatedFlags, depth: usize) -> Result<()> {
        self.budget.spend(NODE_VISIT_COST)?;
        let (node, depth) = (&self.schema.nodes[id], checked_next_depth(depth)?);
        self.check_own_keywords(node, value)?;
        let (rest, count) = match value {
            Value::Array(elements) => (node.list.unevaluated, elements.len()),
            Value::Object(members) => (node.object.unevaluated, members.len()),
            _ => (None, 0),
        };
        let Some(rest) = rest else {
            return self.check_subschemas(node, value, seen, depth);
        };
        self.budget.spend(count as u64)?;
        let mut own = vec![false; count];
        self.check_subschemas(node, value, &mut own, depth)?;
        seen.fill(true);
        self.check_unevaluated(rest, value, &own, depth)
    }

    /// Checks the keywords that involve no subschema.
    fn check_own_keywords(&mut self, node: &Node, value: &Value) -> Result<()> {
        let kind = TypeSet::of(value);
        ensure(node.types != TypeSet::NONE, "the schema allows no value here")?;
        if !node.types.intersects(kind) {
            return Err(mismatch(format!("found {kind}, expected {}", node.types)));
        }
        if let Some(values) = &node.values {
            ensure(
                values.contains(&self.charged_equality_key(value)?),
                "the value is not allowed by enum or const",
            )?;
        }
        match value {
            Value::Number(number) => {
                ensure(is_within(number, &node.minimum, Ordering::Greater), "below the minimum")?;
                ensure(is_within(number, &node.maximum, Ordering::Less), "above the maximum")?;
                let fits = node.multiple_of.as_ref().is_none_or(|of| is_multiple(number, of));
                ensure(fits, "violates multipleOf")
            }
            Value::String(text) => {
                self.budget.spend_bytes(text.len())?;
                ensure(
                    node.length.contains(text.chars().count() as u64),
                    "violates minLength or maxLength",
                )?;
                match node.pattern.map(|index| &self.schema.patterns[index]) {
                    Some(pattern) if !pattern.matches(text, self.budget)? => Err(mismatch(format!(
                        "does not match the pattern '{}'",
                        truncate_for_error(&pattern.text)
                    ))),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn check_subschemas(&mut self, node: &Node, value: &Value, seen: &mut EvaluatedFlags, depth: usize) -> Result<()> {
        match value {
            Value::Array(elements) => self.check_array(&node.list, elements, seen, depth)?,
            Value::Object(members) => {
                self.check_object(&node.object, members, seen, depth)?;
                for (name, id) in &node.object.dependent {
                    self.budget.spend_bytes(name.len())?;
                    if members.contains_key(name) {
                        self.check(*id, value, seen, depth)?;
                    }
                }
            }
            _ => {}
        }
        for id in &node.all_of {
            self.check(*id, value, seen, depth)?;
        }
        if !node.any_of.is_empty() {
            let limit = if seen.is_empty() { 1 } else { usize::MAX };
            let matched = self.count_matches(&node.any_of, limit, value, seen, depth)?;
            ensure(matched > 0, "matches no schema in anyOf")?;
        }
        if !node.one_of.is_empty() {
            let matched = self.count_matches(&node.one_of, 2, value, seen, depth)?;
            ensure(matched == 1, "must match exactly one schema in oneOf")?;
        }
        if let Some(id) = node.not {
            ensure(!self.matches(id, value, &mut [], depth)?, "matches the schema in 'not'")?;
        }
        if let Some([test, then, otherwise]) = node.condition {
            let id = if self.matches(test, value, seen, depth)? {
                then
            } else {
                otherwise
            };
            self.check(id, value, seen, depth)?;
        }
        Ok(())
    }

    /// Counts the schemas in `ids` that match, stopping at `limit`.
    fn count_matches(
        &mut self,
        ids: &[NodeIndex],
        limit: usize,
        value: &Value,
        seen: &mut EvaluatedFlags,
        depth: usize,
    ) -> Result<usize> {
        let mut count = 0;
        for id in ids {
            count += usize::from(self.matches(*id, value, seen, depth)?);
            if count == limit {
                break;
            }
        }
        Ok(count)
    }

    fn check_array(
        &mut self,
        list: &ArrayKeywords,
        elements: &[Value],
        seen: &mut EvaluatedFlags,
        depth: usize,
    ) -> Result<()> {
        ensure(
            list.count.contains(elements.len() as u64),
            "violates minItems or maxItems",
        )?;
        let (mut keys, mut contained) = (HashSet::new(), 0);
        for (index, element) in elements.iter().enumerate() {
            self.budget.spend(1)?;
            if let Some(id) = list.prefix.get(index).copied().or(list.rest) {
                self.check(id, element, &mut [], depth)
                    .map_err(|it| it.in_field(&index.to_string()))?;
                mark_evaluated(seen, index);
            }
            if let Some((id, _)) = list.contains
                && self.matches(id, element, &mut [], depth)?
            {
                contained += 1;
                mark_evaluated(seen, index);
            }
            ensure(
                !list.is_unique || keys.insert(self.charged_equality_key(element)?),
                "violates uniqueItems",
            )?;
        }
        let has_enough = list.contains.is_none_or(|(_, count)| count.contains(contained));
        ensure(has_enough, "too few or too many items match 'contains'")
    }

    fn check_object(
        &mut self,
        object: &ObjectKeywords,
        members: &Map<String, Value>,
        seen: &mut EvaluatedFlags,
        depth: usize,
    ) -> Result<()> {
        ensure(
            object.count.contains(members.len() as u64),
            "too few or too many properties",
        )?;
        for name in &object.required {
            self.budget.spend_bytes(name.len())?;
            ensure(members.contains_key(name), "required, but missing").map_err(|it| it.in_field(name))?;
        }
        for (index, (name, member)) in members.iter().enumerate() {
            self.budget.spend_bytes(name.len())?;
            if let Some(id) = object.names {
                let is_allowed = self.matches(id, &Value::from(name.as_str()), &mut [], depth)?;
                ensure(is_allowed, "the name violates propertyNames").map_err(|it| it.in_field(name))?;
            }
            for id in self.property_schemas(object, name)? {
                ensure(id != REJECT_ALL_NODE, "the schema has no such property").map_err(|it| it.in_field(name))?;
                self.check(id, member, &mut [], depth).map_err(|it| it.in_field(name))?;
                mark_evaluated(seen, index);
            }
        }
        Ok(())
    }

    /// Returns all schemas that the property `name` must match.
    pub(super) fn property_schemas(&mut self, object: &ObjectKeywords, name: &str) -> Result<Vec<NodeIndex>> {
        let mut ids = Vec::from_iter(object.properties.get(name).copied());
        for (pattern, id) in &object.by_pattern {
            if self.schema.patterns[*pattern].matches(name, self.budget)? {
                ids.push(*id);
            }
        }
        if ids.is_empty() {
            ids.extend(object.rest);
        }
        Ok(ids)
    }

    fn check_unevaluated(&mut self, id: NodeIndex, value: &Value, seen: &EvaluatedFlags, depth: usize) -> Result<()> {
        for (index, element) in value.as_array().into_iter().flatten().enumerate() {
            if !seen[index] {
                self.check(id, element, &mut [], depth)
                    .map_err(|it| it.in_field(&index.to_string()))?;
            }
        }
        for (index, (name, member)) in value.as_object().into_iter().flatten().enumerate() {
            if !seen[index] {
                self.check(id, member, &mut [], depth).map_err(|it| it.in_field(name))?;
            }
        }
        Ok(())
    }

    fn charged_equality_key(&mut self, value: &Value) -> Result<String> {
        let key = key(value);
        self.budget.spend(key.len() as u64 * KEY_BYTE_COST).map(|()| key)
    }
}

fn is_within(number: &Number, bound: &Option<Bound>, inwards: Ordering) -> bool {
    bound
        .as_ref()
        .is_none_or(|bound| match cmp_numbers(number, &bound.value) {
            Ordering::Equal => !bound.is_exclusive,
            side => side == inwards,
        })
}

fn mark_evaluated(seen: &mut EvaluatedFlags, index: usize) {
    if let Some(is_seen) = seen.get_mut(index) {
        *is_seen = true;
    }
}

fn ensure(condition: bool, reason: &'static str) -> Result<()> {
    condition.then_some(()).ok_or_else(|| mismatch(reason))
}
