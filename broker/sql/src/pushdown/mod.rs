//! Predicate and limit pushdown: chooses which part of a topic a query reads.
//!
//! Invariant: every row that belongs in the result is read. Other rows may be read too, because the predicates are applied again.
//!
//! [`predicate`] extracts the predicates, [`index`] and [`log`] choose the access path for tables and for other topics,
//! [`top_n`] pushes down `ORDER BY ... LIMIT`, and [`join_keys`] the keys of a join. [`skipped`] keeps scans consistent with indexes.

mod bloom;
mod field;
mod index;
mod join_keys;
mod log;
mod predicate;
mod skipped;
mod top_n;

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use datafusion::logical_expr::Expr;
use values::Value;

use crate::json;
use crate::read::{RecordPart, TopicTable};
use predicate::Predicate;

pub(crate) use bloom::BloomFilter;
pub(crate) use field::IndexField;
pub(crate) use index::{IndexScan, OrderedLimit};
pub(crate) use join_keys::{JoinKeys, push_down_join_keys};
pub(crate) use log::ScanBounds;
pub(crate) use predicate::is_infallible;
pub(crate) use skipped::SkippedRows;
pub(crate) use top_n::{TopN, push_down_top_n};

/// How a topic is read.
#[derive(Debug)]
pub(crate) enum AccessPath {
    /// A full table scan, with an optional row limit.
    All(Option<usize>),
    /// Point lookups by key.
    Keys(Vec<Bytes>),
    /// A lookup by primary key, or a secondary index scan.
    Index(Box<IndexScan>),
    /// A range scan of a topic that is not a table.
    Log(ScanBounds),
}

impl AccessPath {
    /// Chooses the access path for the conjunction of `filters`.
    pub(crate) fn choose(relation: &TopicTable, filters: &[Expr], limit: Option<usize>) -> Self {
        let terms = filters
            .iter()
            .filter_map(|filter| Predicate::from_filter(filter, &relation.columns));
        let terms: Vec<_> = terms.collect();
        if !relation.topic.is_table {
            return AccessPath::Log(ScanBounds::from_predicates(&terms));
        }
        if let Some(keys) = terms.iter().find_map(lookup_keys) {
            return AccessPath::Keys(keys);
        }
        match IndexScan::choose(relation, &terms, filters.len()) {
            Some(indexed) => AccessPath::Index(Box::new(indexed)),
            None => AccessPath::All(limit.filter(|_| filters.is_empty())),
        }
    }
}

/// The distinct keys of an `=` or `IN` predicate on the key.
fn lookup_keys(term: &Predicate<'_>) -> Option<Vec<Bytes>> {
    let values = term
        .comparison
        .allowed_values()
        .filter(|_| *term.part == RecordPart::Key)?;
    let texts: BTreeSet<_> = values.iter().map(Value::text).collect();
    Some(texts.into_iter().map(|text| json::bytes_of(text).into()).collect())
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
