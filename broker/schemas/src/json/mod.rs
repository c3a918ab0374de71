//! JSON Schema, drafts 4 to 2020-12: [`compile`] makes nodes of it, [`validate`] looks at a value, [`compatibility`] at another schema.
//!
//! `format` and the keywords of contents assert nothing, as the drafts have it by default. Dynamic references lead where they point.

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

/// The place of a node among those of its schema.
type Id = usize;

/// The nodes `true` and `false`, which every schema has.
const ANY: Id = 0;
const NEVER: Id = 1;

/// A schema: nodes that name each other by their places.
pub(crate) struct Json {
    nodes: Vec<Node>,
    patterns: Vec<Pattern>,
    root: Id,
}

/// One schema object. As it is by default it takes any value.
#[derive(Default)]
struct Node {
    types: Types,
    /// `enum` and `const`, each value as [`value::key`] writes it.
    values: Option<BTreeSet<String>>,
    minimum: Option<Bound>,
    maximum: Option<Bound>,
    multiple_of: Option<Number>,
    length: Count,
    /// Its place among the schema's patterns.
    pattern: Option<usize>,
    list: List,
    object: Object,
    /// With the targets of references.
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
    count: Count,
    first: Vec<Id>,
    rest: Option<Id>,
    contains: Option<(Id, Count)>,
    is_unique: bool,
    unevaluated: Option<Id>,
}

#[derive(Default, PartialEq)]
struct Object {
    count: Count,
    required: BTreeSet<String>,
    properties: BTreeMap<String, Id>,
    /// By the places of the patterns.
    by_pattern: Vec<(usize, Id)>,
    rest: Option<Id>,
    names: Option<Id>,
    /// What the whole object has to be where it has a property.
    dependent: Vec<(String, Id)>,
    unevaluated: Option<Id>,
}

#[derive(PartialEq)]
struct Bound {
    at: Number,
    is_exclusive: bool,
}

#[derive(Default, PartialEq, Clone, Copy)]
struct Count {
    least: u64,
    most: Option<u64>,
}

impl Count {
    fn has(self, count: u64) -> bool {
        count >= self.least && self.most.is_none_or(|most| count <= most)
    }

    fn includes(self, other: Count) -> bool {
        other.least >= self.least && other.most.unwrap_or(u64::MAX) <= self.most.unwrap_or(u64::MAX)
    }
}

impl Json {
    pub(crate) fn parse(text: &str, sources: &[Source<'_>]) -> Result<(Self, Forms), Invalid> {
        let (root, tree) = json_tree::parse(text).map_err(Invalid)?;
        let read = |text| json_tree::parse(text).map(|(value, _)| value).map_err(Invalid);
        let others = sources.iter().map(|source| Ok((source.name, read(source.text)?)));
        let others = others.collect::<Result<Vec<_>, Invalid>>()?;
        let json = compile::compile(&root, &others).map_err(Invalid)?;
        let text = value::without_blanks(text);
        let fraction = json_tree::as_decimal;
        let canonical = [false, true].map(|sorts| tree.written(Style { sorts, fraction }));
        let forms = Forms {
            same: [text.clone(), value::key(&root)],
            equivalent: canonical.clone(),
            canonical,
            text,
        };
        Ok((json, forms))
    }

    pub(crate) fn show(payload: &[u8], budget: &mut WorkBudget) -> Result<String> {
        budget.spend(payload.len() as u64)?;
        let text = utf8(payload)?;
        serde_json::from_str::<IgnoredAny>(text).map_err(invalid_json)?;
        Ok(value::without_blanks(text))
    }

    pub(crate) fn weight(&self) -> usize {
        self.nodes.len() * size_of::<Node>() + self.patterns.iter().map(Pattern::weight).sum::<usize>()
    }
}

#[cfg(test)]
mod tests;
