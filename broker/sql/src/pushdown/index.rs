//! Chooses a secondary index for a query, and builds the index lookups.
//!
//! An index follows the table engine's comparison rules, where `"30"` is not a number and `null` sorts first. These
//! agree with SQL's only if all values of a field have the column's type. A [`TypeMismatchProbe`] therefore first searches the
//! index for a value of another type, which widens the column as a full scan would.

use std::fmt;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use model::{Condition, Cursor, FieldPath, Find, Found, Index, Number, Order, Test, Value};

use super::TopN;
use super::predicate::{Comparison, Predicate};
use crate::json;
use crate::read::{Kind, RecordPart, TopicTable};

/// 2^53. From here on, a float column cannot distinguish all integers, but an index can.
const EXACT_FLOAT_LIMIT: f64 = 9_007_199_254_740_992.0;
/// Strings shorter than this are compared in full when the table engine sorts.
const SORT_PREFIX_BYTES: usize = 250;

/// A query against a secondary index.
#[derive(Debug)]
pub(crate) struct IndexScan {
    index: Index,
    pub(crate) condition: Condition,
    pub(crate) probes: Vec<TypeMismatchProbe>,
    pub(crate) top_n: Option<OrderedLimit>,
    /// The number of leading index fields that are fixed by `=` or `IS NULL`.
    fixed_fields: usize,
    pushed_filters: usize,
}

/// An index lookup that finds a row only if the field has a value of a type other than `kind`.
#[derive(Debug)]
pub(crate) struct TypeMismatchProbe {
    pub(crate) path: Vec<String>,
    pub(crate) kind: Kind,
    pub(crate) find: Find,
}

/// A limit that an index can apply, because it returns rows in the requested order.
#[derive(Debug)]
pub(crate) struct OrderedLimit {
    pub(crate) path: Vec<String>,
    field: FieldPath,
    kind: Kind,
    top: TopN,
}

impl IndexScan {
    /// Chooses the best index for `terms`. `filter_count` includes the filters that cannot be pushed down.
    pub(super) fn choose(relation: &TopicTable, terms: &[Predicate<'_>], filter_count: usize) -> Option<Self> {
        let all = relation.topic.indexes.iter().filter(|index| !index.is_text());
        all.map(|index| IndexScan::for_index(index, relation, terms, filter_count))
            .filter(|it| it.pushed_filters > 0 || it.top_n.is_some())
            .max_by_key(|it| (it.fixed_fields, it.top_n.is_some(), it.pushed_filters))
    }

    fn for_index(index: &Index, relation: &TopicTable, terms: &[Predicate<'_>], filter_count: usize) -> Self {
        let mut chosen = IndexScan {
            index: index.clone(),
            condition: Condition::All,
            probes: Vec::new(),
            top_n: None,
            fixed_fields: 0,
            pushed_filters: 0,
        };
        for field in index.fields() {
            let found = relation.columns.iter().find_map(|column| match &column.part {
                RecordPart::Field(path, kind @ (Kind::Bool | Kind::Int | Kind::Float | Kind::Text))
                    if path == field.names() && !field.has_lists() =>
                {
                    Some((column, *kind))
                }
                _ => None,
            });
            let Some((column, kind)) = found else { break };
            let of_field = terms.iter().filter(|term| *term.part == column.part);
            let tests: Vec<_> = of_field
                .filter_map(|term| to_index_predicate(&term.comparison, kind))
                .collect();
            let is_fixed = tests.iter().any(|test| matches!(test, Test::Eq(_) | Test::IsNull));
            chosen.pushed_filters += tests.len();
            // Push the limit down only if the index evaluates every filter. Any other filter could reject the first
            // rows.
            let is_in_order = !is_fixed && chosen.pushed_filters == filter_count;
            let top = relation
                .top
                .clone()
                .filter(|top| is_in_order && top.column == column.name);
            if tests.is_empty() && top.is_none() {
                break;
            }
            chosen
                .probes
                .extend(type_mismatch_probes(&chosen.condition, field, kind));
            let tests = tests.into_iter().map(|test| Condition::test(field.clone(), test));
            chosen.condition = tests.fold(chosen.condition, |all, one| all & one);
            chosen.top_n = top.map(|top| OrderedLimit {
                path: field.names().to_vec(),
                field: field.clone(),
                kind,
                top,
            });
            if !is_fixed {
                break;
            }
            chosen.fixed_fields += 1;
        }
        chosen
    }
}

impl OrderedLimit {
    /// Builds the lookup of the first N rows whose sort field is not NULL.
    pub(crate) fn first_rows_lookup(&self, condition: &Condition) -> Find {
        let mut find = self.lookup_by_sort_field(condition, Test::Gte(min_value(self.kind)));
        find.order = vec![Order {
            field: self.field.clone(),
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
            match last.and_then(|last| parse_exact_value(last, self.kind)) {
                None => return vec![Find::all(condition.clone())],
                Some(last) if !is_only_key => rest.push(self.lookup_by_sort_field(condition, Test::Eq(last))),
                Some(_) => {}
            }
        }
        if (self.top.nulls_first || found < rows) && !condition.fields().contains(&&self.field) {
            let mut nulls = self.lookup_by_sort_field(condition, Test::IsNull);
            nulls.limit = is_only_key.then_some(rows);
            rest.push(nulls);
        }
        rest
    }

    fn lookup_by_sort_field(&self, condition: &Condition, test: Test) -> Find {
        Find::all(condition.clone() & Condition::test(self.field.clone(), test))
    }
}

/// Parses a value, or returns `None` if SQL and the index might order it differently.
fn parse_exact_value(value: &str, kind: Kind) -> Option<Value> {
    match kind {
        Kind::Bool => value.parse::<bool>().ok().map(Value::from),
        Kind::Int => value.parse::<i64>().ok().map(Value::from),
        Kind::Float => value
            .parse::<f64>()
            .ok()
            .filter(|it| it.abs() < EXACT_FLOAT_LIMIT)
            .map(Value::from),
        _ => json::text(value)
            .filter(|it| it.len() < SORT_PREFIX_BYTES)
            .map(|it| Value::from(&*it)),
    }
}

/// Translates a SQL comparison into the table engine's equivalent test.
fn to_index_predicate(comparison: &Comparison, kind: Kind) -> Option<Test> {
    let value = |value: &ScalarValue| match (kind, value) {
        (Kind::Bool, ScalarValue::Boolean(truth)) => truth.map(Value::from),
        (Kind::Int, ScalarValue::Int64(number)) => number.map(Value::from),
        (Kind::Float, ScalarValue::Float64(number)) => {
            number.filter(|it| it.abs() < EXACT_FLOAT_LIMIT).map(Value::from)
        }
        (Kind::Text, text) => text.try_as_str()?.map(Value::from),
        _ => None,
    };
    Some(match comparison {
        Comparison::Compare(Operator::Eq, other) => Test::Eq(value(other)?),
        Comparison::Compare(Operator::Lt, other) => Test::Lt(value(other)?),
        Comparison::Compare(Operator::LtEq, other) => Test::Lte(value(other)?),
        Comparison::Compare(Operator::Gt, other) => Test::Gt(value(other)?),
        Comparison::Compare(Operator::GtEq, other) => Test::Gte(value(other)?),
        Comparison::OneOf(others) => Test::OneOf(others.iter().map(value).collect::<Option<_>>()?),
        Comparison::StartsWith(prefix) if kind == Kind::Text => Test::StartsWith(prefix.clone()),
        Comparison::IsNull => Test::IsNull,
        Comparison::Compare(..) | Comparison::StartsWith(_) => return None,
    })
}

fn min_value(kind: Kind) -> Value {
    match kind {
        Kind::Bool => false.into(),
        Kind::Int | Kind::Float => f64::MIN.into(),
        _ => "".into(),
    }
}

/// Builds one probe for each type that sorts before `kind` in an index, and one for anything that sorts after it.
fn type_mismatch_probes(prefix: &Condition, field: &FieldPath, kind: Kind) -> Vec<TypeMismatchProbe> {
    let (before, last): (&[Kind], _) = match kind {
        Kind::Bool => (&[], Found::Bool(true)),
        Kind::Int | Kind::Float => (
            &[Kind::Bool],
            Number::from_f64(f64::MAX).map_or(Found::Null, Found::Number),
        ),
        _ => (&[Kind::Bool, Kind::Float], Found::Text(char::MAX.to_string().into())),
    };
    let mut after = Find::all(prefix.clone());
    after.order = vec![Order {
        field: field.clone(),
        descending: false,
    }];
    after.after = Some(Cursor::behind(&after.order, vec![last], b""));
    let any = |kind: &Kind| Find::all(prefix.clone() & Condition::test(field.clone(), Test::Gte(min_value(*kind))));
    let probe = |find: Find| TypeMismatchProbe {
        path: field.names().to_vec(),
        kind,
        find: Find { limit: Some(1), ..find },
    };
    before.iter().map(any).chain([after]).map(probe).collect()
}

impl fmt::Display for IndexScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {}", self.index)?;
        if self.condition != Condition::All {
            write!(f, " where {}", self.condition)?;
        }
        self.top_n.iter().try_for_each(|OrderedLimit { field, top, .. }| {
            let direction = if top.descending { " desc" } else { "" };
            write!(f, " order by {field}{direction} limit {}", top.rows)
        })
    }
}
