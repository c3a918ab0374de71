//! Predicate and limit pushdown: chooses which part of a topic a query reads.
//!
//! Invariant: every row that belongs in the result is read. Other rows may be read too, because the predicates are applied again.
//!
//! [`predicate`] extracts the predicates, [`index`] and [`log`] choose the access path for tables and for other topics, and [`top_n`]
//! finds where only the first rows of an order are needed.

mod index;
mod log;
mod predicate;
mod top_n;

use std::collections::BTreeSet;
use std::fmt;

use datafusion::logical_expr::{Expr, Operator};

use crate::read::{RecordPart, Relation};
use predicate::{Comparison, Predicate};

pub(crate) use index::{IndexScan, OrderedLimit};
pub(crate) use log::Bounds;
pub(crate) use top_n::{TopN, mark_tops};

/// How a topic is read.
#[derive(Debug)]
pub(crate) enum AccessPath {
    /// All rows of a table, or any so many.
    All(Option<usize>),
    /// The rows of these keys.
    Keys(BTreeSet<String>),
    /// Those that an index names.
    Index(Box<IndexScan>),
    /// Records of a topic that is no table.
    Log(Bounds),
}

impl AccessPath {
    /// For rows that meet all of these conditions.
    pub(crate) fn choose(relation: &Relation, filters: &[Expr], limit: Option<usize>) -> Self {
        let terms = filters
            .iter()
            .filter_map(|filter| Predicate::of(filter, &relation.columns));
        let terms: Vec<_> = terms.collect();
        if !relation.topic.is_table {
            return AccessPath::Log(Bounds::of(&terms));
        }
        if let Some(keys) = terms.iter().find_map(keys) {
            return AccessPath::Keys(keys);
        }
        match IndexScan::choose(relation, &terms, filters.len()) {
            Some(indexed) => AccessPath::Index(Box::new(indexed)),
            None => AccessPath::All(limit.filter(|_| filters.is_empty())),
        }
    }
}

/// The keys that a condition names. One that begins with `\x` may stand for other bytes.
fn keys(term: &Predicate<'_>) -> Option<BTreeSet<String>> {
    let values = match (term.part, &term.ask) {
        (RecordPart::Key, Comparison::Compare(Operator::Eq, value)) => std::slice::from_ref(value),
        (RecordPart::Key, Comparison::OneOf(values)) => values.as_slice(),
        _ => return None,
    };
    let texts = values.iter().map(|value| value.try_as_str().flatten());
    texts
        .map(|text| text.filter(|text| !text.starts_with("\\x")).map(str::to_owned))
        .collect()
}

impl fmt::Display for AccessPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AccessPath::All(None) => f.write_str("all rows"),
            AccessPath::All(Some(limit)) => write!(f, "any {limit} rows"),
            AccessPath::Keys(keys) => write!(f, "by key, {} of them", keys.len()),
            AccessPath::Index(indexed) => write!(f, "{indexed}"),
            AccessPath::Log(bounds) => write!(f, "{bounds}"),
        }
    }
}
