//! The keywords of one schema object, as all drafts spell them. Those that are not known say nothing.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde_json::{Number, Value};

use super::compile::Compiler;
use super::resolve::Scope;
use super::value::{float, key, order};
use super::{ANY, Bound, Count, Id, List, Node, Object, Outline, Types};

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
        if self.scope.is_old && !all_of.is_empty() {
            return Ok(Node {
                outline: Outline::of_references(all_of.len()),
                all_of,
                has_default,
                ..Node::default()
            });
        }
        let outline = Outline::of(self.json, all_of.len());
        all_of.extend(self.several("allOf")?);
        let multiple_of = self.get("multipleOf", "positive number", |it| {
            it.as_number().filter(|it| float(it) > 0.0)
        })?;
        let pattern = self.get("pattern", "string", Value::as_str)?;
        let condition = match self.one("if")? {
            Some(test) => Some([test, self.one("then")?.unwrap_or(ANY), self.one("else")?.unwrap_or(ANY)]),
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
            any_of: self.several("anyOf")?,
            one_of: self.several("oneOf")?,
            not: self.one("not")?,
            condition,
            has_default,
            outline,
        };
        simplify(&mut node);
        Ok(node)
    }

    fn list(&mut self) -> Result<List, String> {
        let (first, rest) = match self.json.get("items").and_then(Value::as_array) {
            Some(first) => (self.each(first)?, self.one("additionalItems")?),
            None => (self.several("prefixItems")?, self.one("items")?),
        };
        let contained = self.count("minContains", "maxContains", 1)?;
        Ok(List {
            count: self.count("minItems", "maxItems", 0)?,
            first,
            rest,
            contains: self.one("contains")?.map(|id| (id, contained)),
            is_unique: self.get("uniqueItems", "boolean", Value::as_bool)?.unwrap_or(false),
            unevaluated: self.one("unevaluatedItems")?,
        })
    }

    fn object(&mut self) -> Result<Object, String> {
        let mut object = Object {
            count: self.count("minProperties", "maxProperties", 0)?,
            required: self.get("required", "array of names", names)?.unwrap_or_default(),
            rest: self.one("additionalProperties")?,
            names: self.one("propertyNames")?,
            unevaluated: self.one("unevaluatedProperties")?,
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

    /// The tighter of the two. In draft 4 the second is a boolean, and speaks of the first.
    fn bound(&self, inclusive: &str, exclusive: &str, inwards: Ordering) -> Result<Option<Bound>, String> {
        let bound = |at: &Number, is_exclusive| Bound {
            at: at.clone(),
            is_exclusive,
        };
        let at = self.get(inclusive, "number", Value::as_number)?;
        if let Some(is_exclusive) = self.json.get(exclusive).and_then(Value::as_bool) {
            return Ok(at.map(|at| bound(at, is_exclusive)));
        }
        Ok(match (at, self.get(exclusive, "number", Value::as_number)?) {
            (Some(at), beyond) if beyond.is_none_or(|beyond| order(at, beyond) == inwards) => Some(bound(at, false)),
            (_, beyond) => beyond.map(|at| bound(at, true)),
        })
    }

    fn count(&self, least: &str, most: &str, by_default: u64) -> Result<Count, String> {
        let count = |json: &Value| {
            json.as_f64()
                .filter(|it| *it >= 0.0 && it.fract() == 0.0)
                .map(|it| it as u64)
        };
        Ok(Count {
            least: self.get(least, "count", count)?.unwrap_or(by_default),
            most: self.get(most, "count", count)?,
        })
    }

    fn one(&mut self, keyword: &str) -> Result<Option<Id>, String> {
        let id = self.json.get(keyword).map(|json| self.id_of(json)).transpose();
        id.map_err(|problem| format!("'{keyword}': {problem}"))
    }

    fn several(&mut self, keyword: &str) -> Result<Vec<Id>, String> {
        let list = self.get(keyword, "array of schemas", |it| {
            it.as_array().filter(|list| !list.is_empty())
        })?;
        self.each(list.map_or(&[], Vec::as_slice))
    }

    fn each(&mut self, list: &'v [Value]) -> Result<Vec<Id>, String> {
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

/// Where no other schema looks at the same value, what is unevaluated is the rest.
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
    let one = |json: &Value| Types::called(json.as_str()?);
    match json {
        Value::Array(list) => list.iter().try_fold(Types::NONE, |all, json| Some(all.or(one(json)?))),
        json => one(json),
    }
}

fn names(json: &Value) -> Option<BTreeSet<String>> {
    let names = json.as_array()?.iter().map(|name| name.as_str().map(str::to_owned));
    names.collect()
}
