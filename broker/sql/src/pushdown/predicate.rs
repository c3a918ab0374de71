//! Single-column predicates, as they remain after DataFusion's simplification.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

use crate::read::{Column, RecordPart};

/// A longer `IN` list is not pushed down.
const MAX_IN_LIST_LEN: usize = 10_000;

/// A condition on one column.
pub(super) struct Predicate<'c> {
    pub(super) part: &'c RecordPart,
    pub(super) comparison: Comparison,
}

/// The test that a predicate applies to its column.
pub(super) enum Comparison {
    Compare(Operator, ScalarValue),
    OneOf(Vec<ScalarValue>),
    StartsWith(String),
    IsNull,
}

impl<'c> Predicate<'c> {
    pub(super) fn from_filter(filter: &Expr, columns: &'c [Column]) -> Option<Self> {
        let is = |truth: bool| Comparison::Compare(Operator::Eq, truth.into());
        let (column, comparison) = match filter {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (op, left.as_literal(), right.as_literal()) {
                (Operator::Or, ..) => {
                    return Predicate::from_filter(left, columns)?.or(Predicate::from_filter(right, columns)?);
                }
                (_, _, Some(value)) => (&**left, Comparison::Compare(*op, value.clone())),
                (_, Some(value), _) => (&**right, Comparison::Compare(op.swap()?, value.clone())),
                _ => return None,
            },
            Expr::InList(in_list) if !in_list.negated && in_list.list.len() <= MAX_IN_LIST_LEN => {
                let values = in_list.list.iter().map(|value| value.as_literal().cloned());
                (&*in_list.expr, Comparison::OneOf(values.collect::<Option<_>>()?))
            }
            Expr::Like(like) if !like.negated && !like.case_insensitive && like.escape_char.is_none() => {
                let prefix = like.pattern.as_literal()?.try_as_str()??.strip_suffix('%');
                let prefix = prefix.filter(|prefix| !prefix.contains(['%', '_', '\\']))?;
                (&*like.expr, Comparison::StartsWith(prefix.to_owned()))
            }
            Expr::IsNull(column) => (&**column, Comparison::IsNull),
            Expr::Not(column) => (&**column, is(false)),
            column => (column, is(true)),
        };
        let part = referenced_record_part(column, columns)?;
        Some(Predicate { part, comparison })
    }

    fn or(self, other: Self) -> Option<Self> {
        let values = |comparison| match comparison {
            Comparison::Compare(Operator::Eq, value) => Some(vec![value]),
            Comparison::OneOf(values) => Some(values),
            _ => None,
        };
        let mut all = values(self.comparison)?;
        all.extend(values(other.comparison)?);
        (self.part == other.part && all.len() <= MAX_IN_LIST_LEN).then_some(Predicate {
            part: self.part,
            comparison: Comparison::OneOf(all),
        })
    }
}

/// Returns the record part that `expression` refers to, if it is a plain column.
fn referenced_record_part<'c>(expression: &Expr, columns: &'c [Column]) -> Option<&'c RecordPart> {
    match expression {
        Expr::Column(named) => columns.iter().find(|it| it.name == named.name).map(|it| &it.part),
        _ => None,
    }
}
