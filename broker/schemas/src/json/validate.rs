//! Validates a value against a schema. Exceeding the budget or the depth fails the whole validation, even under `not`.

use std::cmp::Ordering;
use std::collections::HashSet;

use serde_json::{Map, Number, Value};

use super::value::{is_multiple, key, order, parsed};
use super::{Bound, Id, Json, List, NEVER, Node, Object, Types};
use crate::validation_error::{Result, clipped, deeper, mismatch};
use crate::{ValidationError, WorkBudget};

/// What it costs to apply a node, to say why it does not fit, and to write one byte of a value's key.
const NODE_STEPS: u64 = 2;
const MISMATCH_STEPS: u64 = 8;
const KEY_STEPS: u64 = 1;

/// Which items or properties have been evaluated, by index. Empty if no `unevaluated` keyword needs it.
type Evaluated = [bool];

pub(super) struct Checker<'c> {
    pub(super) schema: &'c Json,
    pub(super) budget: &'c mut WorkBudget,
}

impl Json {
    pub(crate) fn check(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<()> {
        let value = parsed(payload, budget)?;
        Checker { schema: self, budget }.check(self.root, &value, &mut [], 0)
    }
}

impl Checker<'_> {
    /// Whether it fits; what was seen counts only then.
    pub(super) fn fits(&mut self, id: Id, value: &Value, seen: &mut Evaluated, depth: usize) -> Result<bool> {
        self.budget.spend_on(seen.len())?;
        let mut own = seen.to_vec();
        match self.check(id, value, &mut own, depth) {
            Ok(()) => seen.copy_from_slice(&own),
            Err(ValidationError::Wrong { .. }) => return self.budget.spend(MISMATCH_STEPS).map(|()| false),
            Err(other) => return Err(other),
        }
        Ok(true)
    }

    fn check(&mut self, id: Id, value: &Value, seen: &mut Evaluated, depth: usize) -> Result<()> {
        self.budget.spend(NODE_STEPS)?;
        let (node, depth) = (&self.schema.nodes[id], deeper(depth)?);
        self.alone(node, value)?;
        let (rest, count) = match value {
            Value::Array(elements) => (node.list.unevaluated, elements.len()),
            Value::Object(members) => (node.object.unevaluated, members.len()),
            _ => (None, 0),
        };
        let Some(rest) = rest else {
            return self.within(node, value, seen, depth);
        };
        self.budget.spend(count as u64)?;
        let mut own = vec![false; count];
        self.within(node, value, &mut own, depth)?;
        seen.fill(true);
        self.unevaluated(rest, value, &own, depth)
    }

    /// What a node says without any other.
    fn alone(&mut self, node: &Node, value: &Value) -> Result<()> {
        let kind = Types::of(value);
        holds(node.types != Types::NONE, "the schema allows no value here")?;
        if !node.types.meets(kind) {
            return Err(mismatch(format!("found {kind}, expected {}", node.types)));
        }
        if let Some(values) = &node.values {
            holds(
                values.contains(&self.key(value)?),
                "the value is not allowed by enum or const",
            )?;
        }
        match value {
            Value::Number(number) => {
                holds(is_within(number, &node.minimum, Ordering::Greater), "below the minimum")?;
                holds(is_within(number, &node.maximum, Ordering::Less), "above the maximum")?;
                let fits = node.multiple_of.as_ref().is_none_or(|of| is_multiple(number, of));
                holds(fits, "violates multipleOf")
            }
            Value::String(text) => {
                self.budget.spend_on(text.len())?;
                holds(
                    node.length.has(text.chars().count() as u64),
                    "violates minLength or maxLength",
                )?;
                match node.pattern.map(|place| &self.schema.patterns[place]) {
                    Some(pattern) if !pattern.matches(text, self.budget)? => Err(mismatch(format!(
                        "does not match the pattern '{}'",
                        clipped(&pattern.text)
                    ))),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn within(&mut self, node: &Node, value: &Value, seen: &mut Evaluated, depth: usize) -> Result<()> {
        match value {
            Value::Array(elements) => self.list(&node.list, elements, seen, depth)?,
            Value::Object(members) => {
                self.object(&node.object, members, seen, depth)?;
                for (name, id) in &node.object.dependent {
                    self.budget.spend_on(name.len())?;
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
            let enough = if seen.is_empty() { 1 } else { usize::MAX };
            let fitting = self.fitting(&node.any_of, enough, value, seen, depth)?;
            holds(fitting > 0, "matches no schema in anyOf")?;
        }
        if !node.one_of.is_empty() {
            let fitting = self.fitting(&node.one_of, 2, value, seen, depth)?;
            holds(fitting == 1, "must match exactly one schema in oneOf")?;
        }
        if let Some(id) = node.not {
            holds(!self.fits(id, value, &mut [], depth)?, "matches the schema in 'not'")?;
        }
        if let Some([test, then, otherwise]) = node.condition {
            let id = if self.fits(test, value, seen, depth)? {
                then
            } else {
                otherwise
            };
            self.check(id, value, seen, depth)?;
        }
        Ok(())
    }

    /// How many of these fit, up to `enough`.
    fn fitting(
        &mut self,
        ids: &[Id],
        enough: usize,
        value: &Value,
        seen: &mut Evaluated,
        depth: usize,
    ) -> Result<usize> {
        let mut count = 0;
        for id in ids {
            count += usize::from(self.fits(*id, value, seen, depth)?);
            if count == enough {
                break;
            }
        }
        Ok(count)
    }

    fn list(&mut self, list: &List, elements: &[Value], seen: &mut Evaluated, depth: usize) -> Result<()> {
        holds(list.count.has(elements.len() as u64), "violates minItems or maxItems")?;
        let (mut keys, mut contained) = (HashSet::new(), 0);
        for (place, element) in elements.iter().enumerate() {
            self.budget.spend(1)?;
            if let Some(id) = list.first.get(place).copied().or(list.rest) {
                self.check(id, element, &mut [], depth)
                    .map_err(|it| it.inside(&place.to_string()))?;
                mark(seen, place);
            }
            if let Some((id, _)) = list.contains
                && self.fits(id, element, &mut [], depth)?
            {
                contained += 1;
                mark(seen, place);
            }
            holds(
                !list.is_unique || keys.insert(self.key(element)?),
                "violates uniqueItems",
            )?;
        }
        let has_enough = list.contains.is_none_or(|(_, count)| count.has(contained));
        holds(has_enough, "too few or too many items match 'contains'")
    }

    fn object(
        &mut self,
        object: &Object,
        members: &Map<String, Value>,
        seen: &mut Evaluated,
        depth: usize,
    ) -> Result<()> {
        holds(object.count.has(members.len() as u64), "too few or too many properties")?;
        for name in &object.required {
            self.budget.spend_on(name.len())?;
            holds(members.contains_key(name), "required, but missing").map_err(|it| it.inside(name))?;
        }
        for (place, (name, member)) in members.iter().enumerate() {
            self.budget.spend_on(name.len())?;
            if let Some(id) = object.names {
                let is_allowed = self.fits(id, &Value::from(name.as_str()), &mut [], depth)?;
                holds(is_allowed, "the name violates propertyNames").map_err(|it| it.inside(name))?;
            }
            for id in self.schemas_of(object, name)? {
                holds(id != NEVER, "the schema has no such property").map_err(|it| it.inside(name))?;
                self.check(id, member, &mut [], depth).map_err(|it| it.inside(name))?;
                mark(seen, place);
            }
        }
        Ok(())
    }

    /// All that a property of this name has to be.
    pub(super) fn schemas_of(&mut self, object: &Object, name: &str) -> Result<Vec<Id>> {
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

    fn unevaluated(&mut self, id: Id, value: &Value, seen: &Evaluated, depth: usize) -> Result<()> {
        for (place, element) in value.as_array().into_iter().flatten().enumerate() {
            if !seen[place] {
                self.check(id, element, &mut [], depth)
                    .map_err(|it| it.inside(&place.to_string()))?;
            }
        }
        for (place, (name, member)) in value.as_object().into_iter().flatten().enumerate() {
            if !seen[place] {
                self.check(id, member, &mut [], depth).map_err(|it| it.inside(name))?;
            }
        }
        Ok(())
    }

    fn key(&mut self, value: &Value) -> Result<String> {
        let key = key(value);
        self.budget.spend(key.len() as u64 * KEY_STEPS).map(|()| key)
    }
}

fn is_within(number: &Number, bound: &Option<Bound>, inwards: Ordering) -> bool {
    bound.as_ref().is_none_or(|bound| match order(number, &bound.at) {
        Ordering::Equal => !bound.is_exclusive,
        side => side == inwards,
    })
}

fn mark(seen: &mut Evaluated, place: usize) {
    if let Some(is_seen) = seen.get_mut(place) {
        *is_seen = true;
    }
}

fn holds(is_so: bool, otherwise: &'static str) -> Result<()> {
    is_so.then_some(()).ok_or_else(|| mismatch(otherwise))
}
