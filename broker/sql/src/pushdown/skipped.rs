//! The rows that a query would not read if every declared column had an index.
//!
//! A value that does not fit changes its column's type once it is read. A scan ignores such values in these rows, so that an index does
//! not change the result.

use bytes::Bytes;
use datafusion::logical_expr::Expr;
use model::{Condition, FieldPath, Filter, Find, KeyFormat, Rank, Ranking};

use super::field::IndexField;
use super::predicate::{Comparison, Predicate};
use crate::read::TopicTable;

/// For each filter that an index could serve, its lookup and its probes.
#[derive(Debug)]
pub(crate) struct SkippedRows(Vec<Vec<Lookup>>);

impl SkippedRows {
    pub(crate) fn new(table: &TopicTable, filters: &[&Expr]) -> Self {
        let lookups = filters.iter().filter_map(|filter| lookups_for(table, filter));
        SkippedRows(lookups.collect())
    }

    pub(crate) fn contains(&self, row: &[u8]) -> bool {
        self.0.iter().any(|lookups| lookups.iter().all(|it| it.rejects(row)))
    }
}

fn lookups_for(table: &TopicTable, filter: &Expr) -> Option<Vec<Lookup>> {
    let declared = table.fields.declared.as_ref().filter(|_| table.topic.is_table)?;
    let Predicate { part, comparison } = Predicate::from_filter(filter, &table.columns)?;
    let column = table.columns.iter().find(|it| it.part == *part)?;
    // An ignored value is read as NULL, which must not satisfy the filter.
    column
        .declared_type()
        .filter(|_| !matches!(comparison, Comparison::IsNull))?;
    let field = IndexField::new(table, column, &FieldPath::named(column.field()?.0))?;
    let translation = field.translate(&comparison, true)?;
    let overlong = field.overlong_spellings(&comparison).into_iter().map(|test| vec![test]);
    let tests = overlong.chain([translation.tests]);
    let mut finds = Vec::from_iter(tests.map(|tests| Find::all(field.narrow(Condition::All, tests))));
    if translation.needs_probes {
        finds.extend(field.probes(&Condition::All));
    }
    let bind = |find: Find| {
        if table.fields.is_from_registry {
            find
        } else {
            find.typed(declared)
        }
    };
    finds.into_iter().map(bind).map(Lookup::new).collect()
}

/// A query of the table engine, evaluated on single rows.
#[derive(Debug)]
struct Lookup {
    filter: Filter,
    ranking: Ranking,
    after: Option<Rank>,
}

impl Lookup {
    fn new(find: Find) -> Option<Self> {
        let ranking = Ranking::new(find.order, KeyFormat::default());
        Some(Lookup {
            filter: Filter::new(&find.condition),
            after: find.after.map(|it| ranking.rank_of(&it)).transpose().ok()?,
            ranking,
        })
    }

    fn rejects(&self, row: &[u8]) -> bool {
        let is_before = |after| {
            let rank = self.ranking.rank(&Bytes::new(), row);
            rank.is_ok_and(|rank| self.ranking.compare(&rank, after).is_lt())
        };
        self.filter.holds(row) == Ok(false) || self.after.as_ref().is_some_and(is_before)
    }
}
