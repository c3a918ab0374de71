//! Chooses the primary key or a secondary index for a query, and builds the lookups.

use std::fmt;

use model::{Condition, FieldPath, Find, Index, Order, Test, Value};

use super::TopN;
use super::field::{IndexField, Translation};
use super::predicate::Predicate;
use crate::read::TopicTable;
use crate::tree::compares_natively;

/// The table engine reads at most this many keys for one condition.
const MAX_KEYS: usize = 10_000;
/// Reading the rows with one value from an index is assumed to cost as much as scanning this many.
const ROWS_PER_VALUE: usize = 64;

/// A query against an index.
#[derive(Debug)]
pub(crate) struct IndexScan {
    /// `None` for the primary key.
    index: Option<Index>,
    pub(crate) condition: Condition,
    /// If one of these finds a row, the index may miss others.
    pub(crate) probes: Vec<(IndexField, Find)>,
    pub(crate) top_n: Option<OrderedLimit>,
    /// Whether the first field is limited to a list of values.
    pub(crate) is_lookup: bool,
    /// The number of leading index fields that are fixed by `=` or `IS NULL`.
    fixed_fields: usize,
    pushed_filters: usize,
}

/// A limit that an index can apply, because it returns rows in the requested order.
#[derive(Debug)]
pub(crate) struct OrderedLimit {
    pub(crate) field: IndexField,
    min_value: Value,
    top: TopN,
}

impl IndexScan {
    /// Chooses the best index for `terms`. `filter_count` includes the filters that cannot be pushed down.
    pub(super) fn choose(table: &TopicTable, terms: &[Predicate<'_>], filter_count: usize) -> Option<Self> {
        IndexScan::for_primary_key(table, terms).or_else(|| {
            let all = table.topic.indexes.iter().filter(|index| !index.is_text());
            all.map(|index| IndexScan::for_index(index, table, terms, filter_count))
                .filter(|it| it.pushed_filters > 0 || it.top_n.is_some())
                .max_by_key(|it| (it.fixed_fields, it.top_n.is_some(), it.is_lookup, it.pushed_filters))
        })
    }

    fn new(index: Option<Index>) -> Self {
        IndexScan {
            is_lookup: index.is_none(),
            index,
            condition: Condition::All,
            probes: Vec::new(),
            top_n: None,
            fixed_fields: 0,
            pushed_filters: 0,
        }
    }

    /// The engine reads the keys that the condition implies, and the rows that are stored under another key than their columns give.
    fn for_primary_key(table: &TopicTable, terms: &[Predicate<'_>]) -> Option<Self> {
        let (mut chosen, mut keys) = (IndexScan::new(None), 1_usize);
        for at in table.primary_key() {
            let column = &table.columns[at];
            let field = IndexField::new(table, column, &FieldPath::named(column.field()?.0))?;
            let of_field = terms.iter().filter(|term| *term.part == column.part);
            let lists =
                of_field.filter_map(|term| field.translate(&term.comparison, true).filter(|it| !it.needs_probes));
            let (count, list) = lists
                .filter_map(|it| Some((value_count(&it)?, it)))
                .min_by_key(|it| it.0)?;
            (keys, chosen.condition) = (keys.saturating_mul(count), field.narrow(chosen.condition, list.tests));
        }
        (chosen.condition != Condition::All && keys <= MAX_KEYS).then_some(chosen)
    }

    fn for_index(index: &Index, table: &TopicTable, terms: &[Predicate<'_>], filter_count: usize) -> Self {
        let (mut chosen, mut is_exact) = (IndexScan::new(Some(index.clone())), true);
        for path in index.fields() {
            let found = table
                .columns
                .iter()
                .find_map(|it| Some((it, IndexField::new(table, it, path)?)));
            let Some((column, field)) = found else { break };
            let of_field = terms.iter().filter(|term| *term.part == column.part);
            for test in of_field
                .clone()
                .flat_map(|term| field.overlong_spellings(&term.comparison))
            {
                let find = Find::all(field.narrow(chosen.condition.clone(), [test]));
                chosen.probes.push((field.clone(), Find { limit: Some(1), ..find }));
            }
            let is_last = chosen.fixed_fields + 1 == index.fields().len();
            let filters: Vec<_> = of_field
                .filter_map(|term| field.translate(&term.comparison, is_last))
                .collect();
            let is_fixed = filters
                .iter()
                .any(|it| matches!(it.tests[..], [Test::Eq(_) | Test::IsNull]));
            chosen.is_lookup |= filters.iter().any(|it| value_count(it).is_some());
            chosen.pushed_filters += filters.len();
            is_exact &= filters.iter().all(|it| it.is_exact);
            // Push the limit down only if the index evaluates every filter. Any other filter could reject the first
            // rows.
            let is_in_order = !is_fixed && is_exact && chosen.pushed_filters == filter_count;
            let top = table.top.clone().filter(|top| is_in_order && top.column == column.name);
            chosen.top_n = top.and_then(|top| {
                Some(OrderedLimit {
                    min_value: field.min_value()?,
                    field: field.clone(),
                    top,
                })
            });
            if chosen.top_n.is_some() || filters.iter().any(|it| it.needs_probes) {
                let probes = field.probes(&chosen.condition).into_iter();
                chosen.probes.extend(probes.map(|find| (field.clone(), find)));
            }
            chosen.condition = field.narrow(chosen.condition, filters.into_iter().flat_map(|it| it.tests));
            if !is_fixed {
                break;
            }
            chosen.fixed_fields += 1;
        }
        chosen
    }
}

/// How many values a translated `=` or `IN` allows.
fn value_count(translation: &Translation) -> Option<usize> {
    match &translation.tests[..] {
        [Test::Eq(_)] => Some(1),
        [Test::OneOf(values)] => Some(values.len()),
        _ => None,
    }
}

impl TopicTable {
    /// For how many values of a column the key or an index is expected to be faster than a scan. `None` if neither applies.
    pub(crate) fn max_lookups(&self, column: usize) -> Option<usize> {
        let leads = |index: &Index| {
            !index.is_text() && IndexField::new(self, &self.columns[column], &index.fields()[0]).is_some()
        };
        let has_lookup = self.unique_keys().any(|key| key == [column]) || self.topic.indexes.iter().any(leads);
        let is_usable = self.topic.is_table && has_lookup && compares_natively(self.columns[column].sql_type());
        is_usable.then_some(MAX_KEYS.min(self.row_count()? / ROWS_PER_VALUE))
    }
}

impl OrderedLimit {
    /// Builds the lookup of the first N rows whose sort field is not NULL.
    pub(crate) fn first_rows_lookup(&self, condition: &Condition) -> Find {
        let mut find = self.lookup_by_sort_field(condition, [Test::Gte(self.min_value.clone())]);
        find.order = vec![Order {
            field: self.field.path.clone(),
            descending: self.top.descending,
        }];
        find.limit = Some(self.top.rows);
        find
    }

    /// The lookups still needed for ties and NULLs, after [`Self::first_rows_lookup`] returned `found` rows ending with `last`.
    pub(crate) fn tie_and_null_lookups(&self, condition: &Condition, found: usize, last: Option<&str>) -> Vec<Find> {
        let TopN { rows, is_only_key, .. } = self.top;
        let mut rest = Vec::new();
        if found >= rows {
            match last.and_then(|last| self.field.ties_with(last, self.top.sorts_instants)) {
                None => return vec![Find::all(condition.clone())],
                Some(ties) if is_only_key && ties.is_exact => {}
                Some(ties) => rest.push(self.lookup_by_sort_field(condition, ties.tests)),
            }
        }
        if (self.top.nulls_first || found < rows) && !condition.fields().contains(&&self.field.path) {
            let mut nulls = self.lookup_by_sort_field(condition, [Test::IsNull]);
            nulls.limit = is_only_key.then_some(rows);
            rest.push(nulls);
        }
        rest
    }

    fn lookup_by_sort_field(&self, condition: &Condition, tests: impl IntoIterator<Item = Test>) -> Find {
        Find::all(self.field.narrow(condition.clone(), tests))
    }
}

impl fmt::Display for IndexScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.index {
            Some(index) => write!(f, "index {index}")?,
            None => f.write_str("primary key")?,
        }
        if self.condition != Condition::All {
            write!(f, " where {}", self.condition)?;
        }
        self.top_n.iter().try_for_each(|OrderedLimit { field, top, .. }| {
            let direction = if top.descending { " desc" } else { "" };
            write!(f, " order by {}{direction} limit {}", field.path, top.rows)
        })
    }
}
