//! Parses the keywords of one schema object, in the syntax of any draft. Unknown keywords are ignored.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde_json::{Number, Value};

use super::compile::Compiler;
use super::resolve::Scope;
use super::value::{cmp_numbers, float, key};
use super::{ANY, Bound, CountRange, Id, List, Node, Object, Outline, Types};

const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

pub(super) struct Keywords<'k, 'v> {
    pub(super) compiler: &'k mut Compiler<'v>,
    pub(super) json: &'v Value,
    pub(super) scope: Scope,
}

impl<'v> Keywords<'_, 'v> {
    pub(super) fn node(mut self) -> Result<Node, String> {
        let mut all_of = Vec::new();
        for keyword in REFERENCES {
            if let Some(reference) = self.get(keyword, "string", Value::as_str)? {
                let target = self.compiler.resolver.find(reference, &self.scope)?;
                all_of.push(self.id_of(target)?);
            }
        }
        let has_default = self.json.get("default").is_some();
        if self.scope.is_old_draft && !all_of.is_empty() {
            return Ok(Node {
                outline: Outline::of_references(all_of.len()),
                all_of,
                has_default,
                ..Node::default()
            });
        }
        let outline = Outline::new(self.json, all_of.len());
        all_of.extend(self.subschemas("allOf")?);
        let multiple_of = self.get("multipleOf", "positive number", |it| {
            it.as_number().filter(|it| float(it) > 0.0)
        })?;
        let pattern = self.get("pattern", "string", Value::as_str)?;
        let condition = match self.subschema("if")? {
            Some(test) => Some([
                test,
                self.subschema("then")?.unwrap_or(ANY),
                self.subschema("else")?.unwrap_or(ANY),
            ]),
            None => None,
        };
        let mut node = Node {
            types: self.get("type", "JSON type", types)?.unwrap_or_default(),
            values: self.values()?,
            minimum: self.bound("minimum", "exclusiveMinimum", Ordering::Greater)?,
            maximum: self.bound("maximum", "exclusiveMaximum", Ordering::Less)?,
            multiple_of: multiple_of.cloned(),
            length: self.count("minLength", "maxLength", 0)?,
            pattern: pattern.map(|text| self.compiler.pattern(text)).transpose()?,
            list: self.list()?,
            object: self.object()?,
            all_of,
            any_of: self.subschemas("anyOf")?,
            one_of: self.subschemas("oneOf")?,
            not: self.subschema("not")?,
            condition,
            has_default,
            outline,
        };
        simplify(&mut node);
        Ok(node)
    }

    fn list(&mut self) -> Result<List, String> {
        let (prefix, rest) = match self.json.get("items").and_then(Value::as_array) {
            Some(prefix) => (self.ids_of(prefix)?, self.subschema("additionalItems")?),
            None => (self.subschemas("prefixItems")?, self.subschema("items")?),
        };
        let contained = self.count("minContains", "maxContains", 1)?;
        Ok(List {
            count: self.count("minItems", "maxItems", 0)?,
            prefix,
            rest,
            contains: self.subschema("contains")?.map(|id| (id, contained)),
            is_unique: self.get("uniqueItems", "boolean", Value::as_bool)?.unwrap_or(false),
            unevaluated: self.subschema("unevaluatedItems")?,
        })
    }

    fn object(&mut self) -> Result<Object, String> {
        let mut object = Object {
            count: self.count("minProperties", "maxProperties", 0)?,
            required: self.get("required", "array of names", names)?.unwrap_or_default(),
            rest: self.subschema("additionalProperties")?,
            names: self.subschema("propertyNames")?,
            unevaluated: self.subschema("unevaluatedProperties")?,
            ..Object::default()
        };
        for (name, json) in self.members("properties")? {
            object.properties.insert(name.clone(), self.id_of(json)?);
        }
        for (pattern, json) in self.members("patternProperties")? {
            let pattern = self.compiler.pattern(pattern)?;
            object.by_pattern.push((pattern, self.id_of(json)?));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, json) in self.members(keyword)? {
                let id = match names(json) {
                    Some(required) => {
                        let object = Object {
                            required,
                            ..Object::default()
                        };
                        self.compiler.add(Node {
                            object,
                            ..Node::default()
                        })?
                    }
                    None => self.id_of(json)?,
                };
                object.dependent.push((name.clone(), id));
            }
        }
        Ok(object)
    }

    fn values(&self) -> Result<Option<BTreeSet<String>>, String> {
        let listed = self.get("enum", "array", Value::as_array)?;
        let listed: Option<BTreeSet<_>> = listed.map(|values| values.iter().map(key).collect());
        let Some(only) = self.json.get("const").map(key) else {
            return Ok(listed);
        };
        let is_listed = listed.is_none_or(|listed| listed.contains(&only));
        Ok(Some(is_listed.then_some(only).into_iter().collect()))
    }

    /// Returns the tighter of the inclusive and exclusive bounds. In draft 4, the exclusive keyword is a boolean that
    /// modifies the inclusive one.
    fn bound(&self, inclusive: &str, exclusive: &str, inwards: Ordering) -> Result<Option<Bound>, String> {
        let bound = |at: &Number, is_exclusive| Bound {
            value: at.clone(),
            is_exclusive,
        };
        let at = self.get(inclusive, "number", Value::as_number)?;
        if let Some(is_exclusive) = self.json.get(exclusive).and_then(Value::as_bool) {
            return Ok(at.map(|at| bound(at, is_exclusive)));
        }
        Ok(match (at, self.get(exclusive, "number", Value::as_number)?) {
            (Some(at), beyond) if beyond.is_none_or(|beyond| cmp_numbers(at, beyond) == inwards) => {
                Some(bound(at, false))
            }
            (_, beyond) => beyond.map(|at| bound(at, true)),
        })
    }

    fn count(&self, min: &str, max: &str, default_min: u64) -> Result<CountRange, String> {
        let count = |json: &Value| {
            json.as_f64()
                .filter(|it| *it >= 0.0 && it.fract() == 0.0)
                .map(|it| it as u64)
        };
        Ok(CountRange {
            min: self.get(min, "count", count)?.unwrap_or(default_min),
            max: self.get(max, "count", count)?,
        })
    }

    fn subschema(&mut self, keyword: &str) -> Result<Option<Id>, String> {
        let id = self.json.get(keyword).map(|json| self.id_of(json)).transpose();
        id.map_err(|problem| format!("'{keyword}': {problem}"))
    }

    fn subschemas(&mut self, keyword: &str) -> Result<Vec<Id>, String> {
        let list = self.get(keyword, "array of schemas", |it| {
            it.as_array().filter(|list| !list.is_empty())
        })?;
        self.ids_of(list.map_or(&[], Vec::as_slice))
    }

    fn ids_of(&mut self, list: &'v [Value]) -> Result<Vec<Id>, String> {
        list.iter().map(|json| self.id_of(json)).collect()
    }

    fn members(&self, keyword: &str) -> Result<Vec<(&'v String, &'v Value)>, String> {
        Ok(self
            .get(keyword, "object", Value::as_object)?
            .into_iter()
            .flatten()
            .collect())
    }

    fn id_of(&mut self, json: &'v Value) -> Result<Id, String> {
        self.compiler.id_of(json, &self.scope)
    }

    fn get<T>(&self, keyword: &str, what: &str, read: impl Fn(&'v Value) -> Option<T>) -> Result<Option<T>, String> {
        let read = |json| read(json).ok_or_else(|| format!("'{keyword}' is not a valid {what}"));
        self.json.get(keyword).map(read).transpose()
    }
}

/// If no subschema applies to the same value, the `unevaluated*` keywords are equivalent to `additional*`.
fn simplify(node: &mut Node) {
    let has_parts = [&node.all_of, &node.any_of, &node.one_of]
        .iter()
        .any(|parts| !parts.is_empty());
    if has_parts || node.condition.is_some() || !node.object.dependent.is_empty() || node.list.contains.is_some() {
        return;
    }
    node.object.rest = node.object.rest.or(node.object.unevaluated.take());
    node.list.rest = node.list.rest.or(node.list.unevaluated.take());
}

fn types(json: &Value) -> Option<Types> {
    let one = |json: &Value| Types::from_name(json.as_str()?);
    match json {
        Value::Array(list) => list.iter().try_fold(Types::NONE, |all, json| Some(all.or(one(json)?))),
        json => one(json),
    }
}

fn names(json: &Value) -> Option<BTreeSet<String>> {
    let names = json.as_array()?.iter().map(|name| name.as_str().map(str::to_owned));
    names.collect()
}
