//! What of a topic has to be read for a query.
//!
//! Invariant: every row that SQL's rules would let into the answer is read. More may be, for the conditions are applied again.
//!
//! [`term`] reads the conditions, [`index`] and [`log`] choose for tables and for other topics, and [`top`] finds out where only the
//! first rows of an order are needed.

mod index;
mod log;
mod term;
mod top;

use std::collections::BTreeSet;
use std::fmt;

use datafusion::logical_expr::{Expr, Operator};

use crate::read::{Part, Relation};
use term::{Ask, Term};

pub(crate) use index::{First, Indexed};
pub(crate) use log::Bounds;
pub(crate) use top::{Top, mark_tops};

/// How a topic is read.
#[derive(Debug)]
pub(crate) enum Way {
    /// All rows of a table, or any so many.
    All(Option<usize>),
    /// The rows of these keys.
    Keys(BTreeSet<String>),
    /// Those that an index names.
    Index(Box<Indexed>),
    /// Records of a topic that is no table.
    Log(Bounds),
}

impl Way {
    /// For rows that meet all of these conditions.
    pub(crate) fn choose(relation: &Relation, filters: &[Expr], limit: Option<usize>) -> Self {
        let terms = filters.iter().filter_map(|filter| Term::of(filter, &relation.columns));
        let terms: Vec<_> = terms.collect();
        if !relation.topic.is_table {
            return Way::Log(Bounds::of(&terms));
        }
        if let Some(keys) = terms.iter().find_map(keys) {
            return Way::Keys(keys);
        }
        match Indexed::choose(relation, &terms, filters.len()) {
            Some(indexed) => Way::Index(Box::new(indexed)),
            None => Way::All(limit.filter(|_| filters.is_empty())),
        }
    }
}

/// The keys that a condition names. One that begins with `\x` may stand for other bytes.
fn keys(term: &Term<'_>) -> Option<BTreeSet<String>> {
    let values = match (term.part, &term.ask) {
        (Part::Key, Ask::Compare(Operator::Eq, value)) => std::slice::from_ref(value),
        (Part::Key, Ask::OneOf(values)) => values.as_slice(),
        _ => return None,
    };
    let texts = values.iter().map(|value| value.try_as_str().flatten());
    texts
        .map(|text| text.filter(|text| !text.starts_with("\\x")).map(str::to_owned))
        .collect()
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Way::All(None) => f.write_str("all rows"),
            Way::All(Some(limit)) => write!(f, "any {limit} rows"),
            Way::Keys(keys) => write!(f, "by key, {} of them", keys.len()),
            Way::Index(indexed) => write!(f, "{indexed}"),
            Way::Log(bounds) => write!(f, "{bounds}"),
        }
    }
}
