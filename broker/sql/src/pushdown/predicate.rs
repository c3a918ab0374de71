//! Single-column predicates, as they remain after DataFusion's simplification.

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use values::Value;

use crate::execute::{Program, operator};
use crate::read::{Column, RecordPart};
use crate::tree::{Kind, Scalar};

/// A longer `IN` list is not pushed down.
const MAX_IN_LIST_LEN: usize = 10_000;

/// A condition on one column.
pub(super) struct Predicate<'c> {
    pub(super) part: &'c RecordPart,
    pub(super) comparison: Comparison,
}

/// The test that a predicate applies to its column. No value is NULL.
pub(super) enum Comparison {
    Compare(Operator, Value),
    /// Compares the sort text of a string, as the table engine does.
    Instant(Operator, Value),
    OneOf(Vec<Value>),
    StartsWith(String),
    IsNull,
}

impl Comparison {
    /// The values of an `=` or `IN`.
    pub(super) fn allowed_values(&self) -> Option<&[Value]> {
        match self {
            Comparison::Compare(Operator::Eq, value) => Some(std::slice::from_ref(value)),
            Comparison::OneOf(values) => Some(values),
            _ => None,
        }
    }
}

impl<'c> Predicate<'c> {
    pub(super) fn from_filter(filter: &Expr, columns: &'c [Column]) -> Option<Self> {
        let is = |truth: bool| Comparison::Compare(Operator::Eq, truth.into());
        let (column, comparison) = match filter {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (op, left.as_literal(), right.as_literal()) {
                (Operator::Or, ..) => {
                    return Predicate::from_filter(left, columns)?.or(Predicate::from_filter(right, columns)?);
                }
                (_, _, Some(value)) => (&**left, Comparison::Compare(*op, to_value(value)?)),
                (_, Some(value), _) => (&**right, Comparison::Compare(op.swap()?, to_value(value)?)),
                _ => return None,
            },
            Expr::InList(in_list) if !in_list.negated && in_list.list.len() <= MAX_IN_LIST_LEN => {
                let values = in_list.list.iter().map(|value| to_value(value.as_literal()?));
                (&*in_list.expr, Comparison::OneOf(values.collect::<Option<_>>()?))
            }
            Expr::Like(like) if !like.negated && !like.case_insensitive && like.escape_char.is_none() => {
                let prefix = like.pattern.as_literal()?.try_as_str()??.strip_suffix('%');
                let prefix = prefix.filter(|prefix| !prefix.contains(['%', '_', '\\']))?;
                (&*like.expr, Comparison::StartsWith(prefix.to_owned()))
            }
            Expr::ScalarFunction(call) if call.args.len() == 1 => {
                (&call.args[0], program_comparison(Program::called_by(filter)?)?)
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

/// Whether a filter can be evaluated for any row, in any order, without an error.
pub(crate) fn is_infallible(filter: &Expr) -> bool {
    let can_fail = |part: &Expr| match part {
        Expr::Column(_) | Expr::Literal(..) | Expr::InList(_) | Expr::Like(_) => false,
        Expr::Not(_) | Expr::IsNull(_) | Expr::IsNotNull(_) => false,
        Expr::BinaryExpr(it) => it.op.negate().is_none() && !it.op.is_logic_operator(),
        _ => Program::called_by(part).is_none_or(|program| !program.scalar.cannot_fail()),
    };
    !filter.exists(|part| Ok(can_fail(part))).unwrap_or(true)
}

/// A comparison of a column whose type DataFusion cannot compare itself.
fn program_comparison(program: &Program) -> Option<Comparison> {
    let operand = |column: &Scalar, other| match column.kind {
        Kind::Column(_) => program.constant(other).filter(|it| !it.is_null()),
        _ => None,
    };
    match (&program.scalar.kind, &program.scalar.operands[..]) {
        (Kind::Compare(comparison), [left, right]) if left.as_sort_text().is_some() && !right.has_columns() => Some(
            Comparison::Instant(operator(*comparison), operand(left.as_sort_text()?, right)?),
        ),
        (Kind::Compare(comparison), [left, right]) if right.as_sort_text().is_some() && !left.has_columns() => Some(
            Comparison::Instant(operator(*comparison).swap()?, operand(right.as_sort_text()?, left)?),
        ),
        (Kind::Compare(comparison), [left, right]) => Some(match operand(left, right) {
            Some(value) => Comparison::Compare(operator(*comparison), value),
            None => Comparison::Compare(operator(*comparison).swap()?, operand(right, left)?),
        }),
        (Kind::In(_), [column, list]) => {
            let values: Vec<_> = operand(column, list)?
                .array()
                .iter()
                .filter(|it| !it.is_null())
                .cloned()
                .collect();
            (1..=MAX_IN_LIST_LEN)
                .contains(&values.len())
                .then_some(Comparison::OneOf(values))
        }
        _ => None,
    }
}

fn to_value(literal: &ScalarValue) -> Option<Value> {
    match literal {
        ScalarValue::Boolean(truth) => truth.map(Value::from),
        ScalarValue::Int64(number) => number.map(Value::from),
        ScalarValue::Float64(number) => number.map(Value::from),
        other => other.try_as_str()?.map(Value::from),
    }
}

/// Returns the record part that `expression` refers to, if it is a plain column.
fn referenced_record_part<'c>(expression: &Expr, columns: &'c [Column]) -> Option<&'c RecordPart> {
    match expression {
        Expr::Column(named) => columns.iter().find(|it| it.name == named.name).map(|it| &it.part),
        _ => None,
    }
}
