//! JSON Schema, drafts 4 to 2020-12: [`compile`] builds the nodes, [`validate`] checks a value, and [`compatibility`]
//! compares two schemas.
//!
//! `format` and the `content*` keywords are only annotations, which is the drafts' default. Dynamic references are
//! resolved statically.

mod comparison;
mod compatibility;
mod compile;
mod connect;
mod keywords;
mod outline;
mod pattern;
mod resolve;
mod subset;
mod validate;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use serde_json::Number;

use crate::connect::Annotation;
use crate::json_tree::{self, Style};
use crate::schema::SchemaTextForms;
use crate::validation_error::{Result, invalid_json};
use crate::wire::utf8;
use crate::{Invalid, Source, WorkBudget};
use outline::NodeStructure;
use pattern::Pattern;
use value::TypeSet;

/// An index into [`Json::nodes`].
type NodeIndex = usize;

/// The nodes `true` and `false`, which every schema has.
const ACCEPT_ALL_NODE: NodeIndex = 0;
const REJECT_ALL_NODE: NodeIndex = 1;

/// A compiled schema: a list of nodes that refer to each other by index.
pub(crate) struct Json {
    nodes: Vec<Node>,
    patterns: Vec<Pattern>,
    root: NodeIndex,
}

/// One schema object. The default node accepts any value.
#[derive(Default)]
struct Node {
    types: TypeSet,
    /// `enum` and `const`, each value as [`value::key`] writes it.
    values: Option<BTreeSet<String>>,
    minimum: Option<Bound>,
    maximum: Option<Bound>,
    multiple_of: Option<Number>,
    length: CountRange,
    /// An index into [`Json::patterns`].
    pattern: Option<usize>,
    list: ArrayKeywords,
    object: ObjectKeywords,
    /// Includes the targets of references.
    all_of: Vec<NodeIndex>,
    any_of: Vec<NodeIndex>,
    one_of: Vec<NodeIndex>,
    not: Option<NodeIndex>,
    /// `if`, `then` and `else`.
    condition: Option<[NodeIndex; 3]>,
    has_default: bool,
    outline: NodeStructure,
    annotation: Option<Box<Annotation>>,
}

#[derive(Default, PartialEq)]
struct ArrayKeywords {
    count: CountRange,
    prefix: Vec<NodeIndex>,
    rest: Option<NodeIndex>,
    contains: Option<(NodeIndex, CountRange)>,
    is_unique: bool,
    unevaluated: Option<NodeIndex>,
}

#[derive(Default, PartialEq)]
struct ObjectKeywords {
    count: CountRange,
    required: BTreeSet<String>,
    properties: BTreeMap<String, NodeIndex>,
    /// `patternProperties`, as pairs of pattern index and schema.
    by_pattern: Vec<(usize, NodeIndex)>,
    rest: Option<NodeIndex>,
    names: Option<NodeIndex>,
    /// Schemas that the whole object must match if the named property is present.
    dependent: Vec<(String, NodeIndex)>,
    unevaluated: Option<NodeIndex>,
}

#[derive(PartialEq)]
struct Bound {
    value: Number,
    is_exclusive: bool,
}

#[derive(Default, PartialEq, Clone, Copy)]
struct CountRange {
    min: u64,
    max: Option<u64>,
}

impl CountRange {
    fn contains(self, count: u64) -> bool {
        count >= self.min && self.max.is_none_or(|max| count <= max)
    }

    fn includes(self, other: CountRange) -> bool {
        other.min >= self.min && other.max.unwrap_or(u64::MAX) <= self.max.unwrap_or(u64::MAX)
    }
}

impl Json {
    pub(crate) fn parse(text: &str, sources: &[Source<'_>]) -> Result<(Self, SchemaTextForms), Invalid> {
        let (root, tree) = json_tree::parse(text).map_err(Invalid)?;
        let read = |text| json_tree::parse(text).map(|(value, _)| value).map_err(Invalid);
        let others = sources.iter().map(|source| Ok((source.name, read(source.text)?)));
        let others = others.collect::<Result<Vec<_>, Invalid>>()?;
        let json = compile::compile(&root, &others).map_err(Invalid)?;
        let text = value::minify(text);
        let fraction = json_tree::format_java_big_decimal;
        let canonical = [false, true].map(|sort_keys| tree.to_json(Style { sort_keys, fraction }));
        let forms = SchemaTextForms {
            same: [text.clone(), value::key(&root)],
            equivalent: canonical.clone(),
            canonical,
            text,
        };
        Ok((json, forms))
    }

    pub(crate) fn to_json(payload: &[u8], budget: &mut WorkBudget) -> Result<String> {
        budget.spend(payload.len() as u64)?;
        let text = utf8(payload)?;
        serde_json::from_str::<IgnoredAny>(text).map_err(invalid_json)?;
        Ok(value::minify(text))
    }

    pub(crate) fn memory_size(&self) -> usize {
        self.nodes.len() * size_of::<Node>() + self.patterns.iter().map(Pattern::memory_size).sum::<usize>()
    }
}

#[cfg(test)]
mod tests;
