//! JSON Schema, drafts 4 to 2020-12: [`compile`] builds the nodes, [`validate`] checks a value, and [`compatibility`]
//! compares two schemas.
//!
//! `format` and the `content*` keywords are only annotations, which is the drafts' default. Dynamic references are
//! resolved statically.

mod comparison;
mod compatibility;
mod compile;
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

use crate::json_tree::{self, Style};
use crate::schema::Forms;
use crate::validation_error::{Result, invalid_json};
use crate::wire::utf8;
use crate::{Invalid, Source, WorkBudget};
use outline::Outline;
use pattern::Pattern;
use value::Types;

/// An index into [`Json::nodes`].
type Id = usize;

/// The nodes `true` and `false`, which every schema has.
const ANY: Id = 0;
const NEVER: Id = 1;

/// A compiled schema: a list of nodes that refer to each other by index.
pub(crate) struct Json {
    nodes: Vec<Node>,
    patterns: Vec<Pattern>,
    root: Id,
}

/// One schema object. The default node accepts any value.
#[derive(Default)]
struct Node {
    types: Types,
    /// `enum` and `const`, each value as [`value::key`] writes it.
    values: Option<BTreeSet<String>>,
    minimum: Option<Bound>,
    maximum: Option<Bound>,
    multiple_of: Option<Number>,
    length: CountRange,
    /// An index into [`Json::patterns`].
    pattern: Option<usize>,
    list: List,
    object: Object,
    /// Includes the targets of references.
    all_of: Vec<Id>,
    any_of: Vec<Id>,
    one_of: Vec<Id>,
    not: Option<Id>,
    /// `if`, `then` and `else`.
    condition: Option<[Id; 3]>,
    has_default: bool,
    outline: Outline,
}

#[derive(Default, PartialEq)]
struct List {
    count: CountRange,
    prefix: Vec<Id>,
    rest: Option<Id>,
    contains: Option<(Id, CountRange)>,
    is_unique: bool,
    unevaluated: Option<Id>,
}

#[derive(Default, PartialEq)]
struct Object {
    count: CountRange,
    required: BTreeSet<String>,
    properties: BTreeMap<String, Id>,
    /// `patternProperties`, as pairs of pattern index and schema.
    by_pattern: Vec<(usize, Id)>,
    rest: Option<Id>,
    names: Option<Id>,
    /// Schemas that the whole object must match if the named property is present.
    dependent: Vec<(String, Id)>,
    unevaluated: Option<Id>,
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
    pub(crate) fn parse(text: &str, sources: &[Source<'_>]) -> Result<(Self, Forms), Invalid> {
        let (root, tree) = json_tree::parse(text).map_err(Invalid)?;
        let read = |text| json_tree::parse(text).map(|(value, _)| value).map_err(Invalid);
        let others = sources.iter().map(|source| Ok((source.name, read(source.text)?)));
        let others = others.collect::<Result<Vec<_>, Invalid>>()?;
        let json = compile::compile(&root, &others).map_err(Invalid)?;
        let text = value::minify(text);
        let fraction = json_tree::as_decimal;
        let canonical = [false, true].map(|sort_keys| tree.to_json(Style { sort_keys, fraction }));
        let forms = Forms {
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
