//! Single-column predicates, as they remain after DataFusion's simplification.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

use crate::read::{Column, RecordPart};

/// Of a longer list the values are not looked up.
const MAX_VALUES: usize = 10_000;

/// A condition on one column.
pub(super) struct Predicate<'c> {
    pub(super) part: &'c RecordPart,
    pub(super) ask: Comparison,
}

/// The test that a predicate applies to its column.
pub(super) enum Comparison {
    Compare(Operator, ScalarValue),
    OneOf(Vec<ScalarValue>),
    StartsWith(String),
    IsNull,
}

impl<'c> Predicate<'c> {
    pub(super) fn of(filter: &Expr, columns: &'c [Column]) -> Option<Self> {
        let is = |truth: bool| Comparison::Compare(Operator::Eq, truth.into());
        let (column, ask) = match filter {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (op, left.as_literal(), right.as_literal()) {
                (Operator::Or, ..) => return Predicate::of(left, columns)?.or(Predicate::of(right, columns)?),
                (_, _, Some(value)) => (&**left, Comparison::Compare(*op, value.clone())),
                (_, Some(value), _) => (&**right, Comparison::Compare(op.swap()?, value.clone())),
                _ => return None,
            },
            Expr::InList(among) if !among.negated && among.list.len() <= MAX_VALUES => {
                let values = among.list.iter().map(|value| value.as_literal().cloned());
                (&*among.expr, Comparison::OneOf(values.collect::<Option<_>>()?))
            }
            Expr::Like(like) if !like.negated && !like.case_insensitive && like.escape_char.is_none() => {
                let begin = like.pattern.as_literal()?.try_as_str()??.strip_suffix('%');
                let begin = begin.filter(|begin| !begin.contains(['%', '_', '\\']))?;
                (&*like.expr, Comparison::StartsWith(begin.to_owned()))
            }
            Expr::IsNull(column) => (&**column, Comparison::IsNull),
            Expr::Not(column) => (&**column, is(false)),
            column => (column, is(true)),
        };
        let part = part(column, columns)?;
        Some(Predicate { part, ask })
    }

    fn or(self, other: Self) -> Option<Self> {
        let values = |ask| match ask {
            Comparison::Compare(Operator::Eq, value) => Some(vec![value]),
            Comparison::OneOf(values) => Some(values),
            _ => None,
        };
        let mut all = values(self.ask)?;
        all.extend(values(other.ask)?);
        (self.part == other.part && all.len() <= MAX_VALUES).then_some(Predicate {
            part: self.part,
            ask: Comparison::OneOf(all),
        })
    }
}

/// The column that an expression is.
fn part<'c>(expression: &Expr, columns: &'c [Column]) -> Option<&'c RecordPart> {
    match expression {
        Expr::Column(named) => columns.iter().find(|it| it.name == named.name).map(|it| &it.part),
        _ => None,
    }
}
