//! Which index of a table serves a query, and what it is asked.
//!
//! An index answers by the rules of conditions on rows, where `"30"` is no number and `null` comes first. As long as all values of a field
//! are of its column's kind these agree with SQL's. So the index is first asked for a value of another kind (a [`Probe`]), which makes the
//! column wider, as reading all rows would have.

use std::fmt;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use model::{Condition, Cursor, FieldPath, Find, Found, Index, Number, Order, Test, Value};

use super::TopN;
use super::predicate::{Comparison, Predicate};
use crate::json;
use crate::read::{Kind, RecordPart, Relation};

/// From here on a column of floats does not tell all whole numbers apart, and an index does.
const EXACT_FLOATS: f64 = 9_007_199_254_740_992.0;
/// An order sees all of a text that is shorter.
const SORTED_BYTES: usize = 250;

/// A query against a secondary index.
#[derive(Debug)]
pub(crate) struct IndexScan {
    index: Index,
    pub(crate) condition: Condition,
    pub(crate) probes: Vec<Probe>,
    pub(crate) first: Option<OrderedLimit>,
    /// Of how many fields the value is known, and how many conditions it is asked.
    known: usize,
    asked: usize,
}

/// A search that finds nothing where a field has values of this kind alone.
#[derive(Debug)]
pub(crate) struct Probe {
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
    /// The best one for these terms, of so many conditions in all.
    pub(super) fn choose(relation: &Relation, terms: &[Predicate<'_>], conditions: usize) -> Option<Self> {
        let all = relation.topic.indexes.iter().filter(|index| !index.is_text());
        all.map(|index| IndexScan::by(index, relation, terms, conditions))
            .filter(|it| it.asked > 0 || it.first.is_some())
            .max_by_key(|it| (it.known, it.first.is_some(), it.asked))
    }

    fn by(index: &Index, relation: &Relation, terms: &[Predicate<'_>], conditions: usize) -> Self {
        let mut chosen = IndexScan {
            index: index.clone(),
            condition: Condition::All,
            probes: Vec::new(),
            first: None,
            known: 0,
            asked: 0,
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
            let tests: Vec<_> = of_field.filter_map(|term| test(&term.ask, kind)).collect();
            let is_known = tests.iter().any(|test| matches!(test, Test::Eq(_) | Test::IsNull));
            chosen.asked += tests.len();
            // A condition that the index is not asked could refuse its first rows.
            let is_in_order = !is_known && chosen.asked == conditions;
            let top = relation
                .top
                .clone()
                .filter(|top| is_in_order && top.column == column.name);
            if tests.is_empty() && top.is_none() {
                break;
            }
            chosen.probes.extend(probes(&chosen.condition, field, kind));
            let tests = tests.into_iter().map(|test| Condition::test(field.clone(), test));
            chosen.condition = tests.fold(chosen.condition, |all, one| all & one);
            chosen.first = top.map(|top| OrderedLimit {
                path: field.names().to_vec(),
                field: field.clone(),
                kind,
                top,
            });
            if !is_known {
                break;
            }
            chosen.known += 1;
        }
        chosen
    }
}

impl OrderedLimit {
    /// The search for the first rows that have a value.
    pub(crate) fn find(&self, condition: &Condition) -> Find {
        let mut find = self.with(condition, Test::Gte(least(self.kind)));
        find.order = vec![Order {
            field: self.field.clone(),
            descending: self.top.descending,
        }];
        find.limit = Some(self.top.rows);
        find
    }

    /// What else has to be read when that has found so many, the last with this value.
    pub(crate) fn rest(&self, condition: &Condition, found: usize, last: Option<&str>) -> Vec<Find> {
        let TopN { rows, is_all, .. } = self.top;
        let mut rest = Vec::new();
        if found >= rows {
            match last.and_then(|last| exactly(last, self.kind)) {
                None => return vec![Find::all(condition.clone())],
                Some(last) if !is_all => rest.push(self.with(condition, Test::Eq(last))),
                Some(_) => {}
            }
        }
        if (self.top.nulls_first || found < rows) && !condition.fields().contains(&&self.field) {
            let mut nulls = self.with(condition, Test::IsNull);
            nulls.limit = is_all.then_some(rows);
            rest.push(nulls);
        }
        rest
    }

    fn with(&self, condition: &Condition, test: Test) -> Find {
        Find::all(condition.clone() & Condition::test(self.field.clone(), test))
    }
}

/// A value that both orders put at the same place among all others.
fn exactly(value: &str, kind: Kind) -> Option<Value> {
    match kind {
        Kind::Bool => value.parse::<bool>().ok().map(Value::from),
        Kind::Int => value.parse::<i64>().ok().map(Value::from),
        Kind::Float => value
            .parse::<f64>()
            .ok()
            .filter(|it| it.abs() < EXACT_FLOATS)
            .map(Value::from),
        _ => json::text(value)
            .filter(|it| it.len() < SORTED_BYTES)
            .map(|it| Value::from(&*it)),
    }
}

/// The same question by the rules of conditions on rows.
fn test(ask: &Comparison, kind: Kind) -> Option<Test> {
    let value = |value: &ScalarValue| match (kind, value) {
        (Kind::Bool, ScalarValue::Boolean(truth)) => truth.map(Value::from),
        (Kind::Int, ScalarValue::Int64(number)) => number.map(Value::from),
        (Kind::Float, ScalarValue::Float64(number)) => number.filter(|it| it.abs() < EXACT_FLOATS).map(Value::from),
        (Kind::Text, text) => text.try_as_str()?.map(Value::from),
        _ => None,
    };
    Some(match ask {
        Comparison::Compare(Operator::Eq, other) => Test::Eq(value(other)?),
        Comparison::Compare(Operator::Lt, other) => Test::Lt(value(other)?),
        Comparison::Compare(Operator::LtEq, other) => Test::Lte(value(other)?),
        Comparison::Compare(Operator::Gt, other) => Test::Gt(value(other)?),
        Comparison::Compare(Operator::GtEq, other) => Test::Gte(value(other)?),
        Comparison::OneOf(others) => Test::OneOf(others.iter().map(value).collect::<Option<_>>()?),
        Comparison::StartsWith(begin) if kind == Kind::Text => Test::StartsWith(begin.clone()),
        Comparison::IsNull => Test::IsNull,
        Comparison::Compare(..) | Comparison::StartsWith(_) => return None,
    })
}

fn least(kind: Kind) -> Value {
    match kind {
        Kind::Bool => false.into(),
        Kind::Int | Kind::Float => f64::MIN.into(),
        _ => "".into(),
    }
}

/// Looks for each kind that an index has before this one, and for anything behind it.
fn probes(known: &Condition, field: &FieldPath, kind: Kind) -> Vec<Probe> {
    let (before, last): (&[Kind], _) = match kind {
        Kind::Bool => (&[], Found::Bool(true)),
        Kind::Int | Kind::Float => (
            &[Kind::Bool],
            Number::from_f64(f64::MAX).map_or(Found::Null, Found::Number),
        ),
        _ => (&[Kind::Bool, Kind::Float], Found::Text(char::MAX.to_string().into())),
    };
    let mut behind = Find::all(known.clone());
    behind.order = vec![Order {
        field: field.clone(),
        descending: false,
    }];
    behind.after = Some(Cursor::behind(&behind.order, vec![last], b""));
    let any = |kind: &Kind| Find::all(known.clone() & Condition::test(field.clone(), Test::Gte(least(*kind))));
    let probe = |find: Find| Probe {
        path: field.names().to_vec(),
        kind,
        find: Find { limit: Some(1), ..find },
    };
    before.iter().map(any).chain([behind]).map(probe).collect()
}

impl fmt::Display for IndexScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {}", self.index)?;
        if self.condition != Condition::All {
            write!(f, " where {}", self.condition)?;
        }
        self.first.iter().try_for_each(|OrderedLimit { field, top, .. }| {
            let direction = if top.descending { " desc" } else { "" };
            write!(f, " order by {field}{direction} limit {}", top.rows)
        })
    }
}
