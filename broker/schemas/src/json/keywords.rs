//! Parses the keywords of one schema object, in the syntax of any draft. Unknown keywords are ignored.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde_json::{Number, Value};

use super::compile::Compiler;
use super::resolve::Scope;
use super::value::{cmp_numbers, key, to_f64};
use super::{
    ACCEPT_ALL_NODE, ArrayKeywords, Bound, CountRange, Node, NodeIndex, NodeStructure, ObjectKeywords, TypeSet,
};

const REFERENCE_KEYWORDS: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

pub(super) struct KeywordCompiler<'k, 'v> {
    pub(super) compiler: &'k mut Compiler<'v>,
    pub(super) json: &'v Value,
    pub(super) scope: Scope,
}

impl<'v> KeywordCompiler<'_, 'v> {
    pub(super) fn compile_node(mut self) -> Result<Node, String> {
        let mut all_of = Vec::new();
        for keyword in REFERENCE_KEYWORDS {
            if let Some(reference) = self.read_keyword(keyword, "string", Value::as_str)? {
                let target = self.compiler.resolver.resolve_reference(reference, &self.scope)?;
                all_of.push(self.intern_subschema(target)?);
            }
        }
        let has_default = self.json.get("default").is_some();
        if self.scope.is_old_draft && !all_of.is_empty() {
            return Ok(Node {
                outline: NodeStructure::of_references(all_of.len()),
                all_of,
                has_default,
                ..Node::default()
            });
        }
        let outline = NodeStructure::new(self.json, all_of.len());
        all_of.extend(self.subschemas("allOf")?);
        let multiple_of = self.read_keyword("multipleOf", "positive number", |it| {
            it.as_number().filter(|it| to_f64(it) > 0.0)
        })?;
        let pattern = self.read_keyword("pattern", "string", Value::as_str)?;
        let condition = match self.subschema("if")? {
            Some(test) => Some([
                test,
                self.subschema("then")?.unwrap_or(ACCEPT_ALL_NODE),
                self.subschema("else")?.unwrap_or(ACCEPT_ALL_NODE),
            ]),
            None => None,
        };
        let mut node = Node {
            types: self.read_keyword("type", "JSON type", parse_types)?.unwrap_or_default(),
            values: self.allowed_values()?,
            minimum: self.numeric_bound("minimum", "exclusiveMinimum", Ordering::Greater)?,
            maximum: self.numeric_bound("maximum", "exclusiveMaximum", Ordering::Less)?,
            multiple_of: multiple_of.cloned(),
            length: self.count_range("minLength", "maxLength", 0)?,
            pattern: pattern.map(|text| self.compiler.intern_pattern(text)).transpose()?,
            list: self.compile_array_keywords()?,
            object: self.compile_object_keywords()?,
            all_of,
            any_of: self.subschemas("anyOf")?,
            one_of: self.subschemas("oneOf")?,
            not: self.subschema("not")?,
            condition,
            has_default,
            outline,
            annotation: super::connect::annotation(self.json),
        };
        simplify_unevaluated(&mut node);
        Ok(node)
    }

    fn compile_array_keywords(&mut self) -> Result<ArrayKeywords, String> {
        let (prefix, rest) = match self.json.get("items").and_then(Value::as_array) {
            Some(prefix) => (self.intern_subschemas(prefix)?, self.subschema("additionalItems")?),
            None => (self.subschemas("prefixItems")?, self.subschema("items")?),
        };
        let contained = self.count_range("minContains", "maxContains", 1)?;
        Ok(ArrayKeywords {
            count: self.count_range("minItems", "maxItems", 0)?,
            prefix,
            rest,
            contains: self.subschema("contains")?.map(|id| (id, contained)),
            is_unique: self
                .read_keyword("uniqueItems", "boolean", Value::as_bool)?
                .unwrap_or(false),
            unevaluated: self.subschema("unevaluatedItems")?,
        })
    }

    fn compile_object_keywords(&mut self) -> Result<ObjectKeywords, String> {
        let mut object = ObjectKeywords {
            count: self.count_range("minProperties", "maxProperties", 0)?,
            required: self
                .read_keyword("required", "array of names", parse_property_names)?
                .unwrap_or_default(),
            rest: self.subschema("additionalProperties")?,
            names: self.subschema("propertyNames")?,
            unevaluated: self.subschema("unevaluatedProperties")?,
            ..ObjectKeywords::default()
        };
        for (name, json) in self.members("properties")? {
            object.properties.insert(name.clone(), self.intern_subschema(json)?);
        }
        for (pattern, json) in self.members("patternProperties")? {
            let pattern = self.compiler.intern_pattern(pattern)?;
            object.by_pattern.push((pattern, self.intern_subschema(json)?));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, json) in self.members(keyword)? {
                let id = match parse_property_names(json) {
                    Some(required) => {
                        let object = ObjectKeywords {
                            required,
                            ..ObjectKeywords::default()
                        };
                        self.compiler.add(Node {
                            object,
                            ..Node::default()
                        })?
                    }
                    None => self.intern_subschema(json)?,
                };
                object.dependent.push((name.clone(), id));
            }
        }
        Ok(object)
    }

    fn allowed_values(&self) -> Result<Option<BTreeSet<String>>, String> {
        let listed = self.read_keyword("enum", "array", Value::as_array)?;
        let listed: Option<BTreeSet<_>> = listed.map(|values| values.iter().map(key).collect());
        let Some(only) = self.json.get("const").map(key) else {
            return Ok(listed);
        };
        let is_listed = listed.is_none_or(|listed| listed.contains(&only));
        Ok(Some(is_listed.then_some(only).into_iter().collect()))
    }

    /// Returns the tighter of the inclusive and exclusive bounds. In draft 4, the exclusive keyword is a boolean that
    /// modifies the inclusive one.
    fn numeric_bound(&self, inclusive: &str, exclusive: &str, inwards: Ordering) -> Result<Option<Bound>, String> {
        let bound = |at: &Number, is_exclusive| Bound {
            value: at.clone(),
            is_exclusive,
        };
        let at = self.read_keyword(inclusive, "number", Value::as_number)?;
        if let Some(is_exclusive) = self.json.get(exclusive).and_then(Value::as_bool) {
            return Ok(at.map(|at| bound(at, is_exclusive)));
        }
        Ok(match (at, self.read_keyword(exclusive, "number", Value::as_number)?) {
            (Some(at), beyond) if beyond.is_none_or(|beyond| cmp_numbers(at, beyond) == inwards) => {
                Some(bound(at, false))
            }
            (_, beyond) => beyond.map(|at| bound(at, true)),
        })
    }

    fn count_range(&self, min: &str, max: &str, default_min: u64) -> Result<CountRange, String> {
        let count = |json: &Value| {
            json.as_f64()
                .filter(|it| *it >= 0.0 && it.fract() == 0.0)
                .map(|it| it as u64)
        };
        Ok(CountRange {
            min: self.read_keyword(min, "count", count)?.unwrap_or(default_min),
            max: self.read_keyword(max, "count", count)?,
        })
    }

    fn subschema(&mut self, keyword: &str) -> Result<Option<NodeIndex>, String> {
        let id = self
            .json
            .get(keyword)
            .map(|json| self.intern_subschema(json))
            .transpose();
        id.map_err(|problem| format!("'{keyword}': {problem}"))
    }

    fn subschemas(&mut self, keyword: &str) -> Result<Vec<NodeIndex>, String> {
        let list = self.read_keyword(keyword, "array of schemas", |it| {
            it.as_array().filter(|list| !list.is_empty())
        })?;
        self.intern_subschemas(list.map_or(&[], Vec::as_slice))
    }

    fn intern_subschemas(&mut self, list: &'v [Value]) -> Result<Vec<NodeIndex>, String> {
        list.iter().map(|json| self.intern_subschema(json)).collect()
    }

    fn members(&self, keyword: &str) -> Result<Vec<(&'v String, &'v Value)>, String> {
        Ok(self
            .read_keyword(keyword, "object", Value::as_object)?
            .into_iter()
            .flatten()
            .collect())
    }

    fn intern_subschema(&mut self, json: &'v Value) -> Result<NodeIndex, String> {
        self.compiler.intern_subschema(json, &self.scope)
    }

    fn read_keyword<T>(
        &self,
        keyword: &str,
        what: &str,
        read: impl Fn(&'v Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let read = |json| read(json).ok_or_else(|| format!("'{keyword}' is not a valid {what}"));
        self.json.get(keyword).map(read).transpose()
    }
}

/// Rewrites the `unevaluated*` keywords as `additional*`. They are equivalent if the node has no combinator, condition,
/// dependency or `contains`.
fn simplify_unevaluated(node: &mut Node) {
    let has_parts = [&node.all_of, &node.any_of, &node.one_of]
        .iter()
        .any(|parts| !parts.is_empty());
    if has_parts || node.condition.is_some() || !node.object.dependent.is_empty() || node.list.contains.is_some() {
        return;
    }
    node.object.rest = node.object.rest.or(node.object.unevaluated.take());
    node.list.rest = node.list.rest.or(node.list.unevaluated.take());
}

fn parse_types(json: &Value) -> Option<TypeSet> {
    let one = |json: &Value| TypeSet::from_name(json.as_str()?);
    match json {
        Value::Array(list) => list
            .iter()
            .try_fold(TypeSet::NONE, |all, json| Some(all.or(one(json)?))),
        json => one(json),
    }
}

fn parse_property_names(json: &Value) -> Option<BTreeSet<String>> {
    let names = json.as_array()?.iter().map(|name| name.as_str().map(str::to_owned));
    names.collect()
}
