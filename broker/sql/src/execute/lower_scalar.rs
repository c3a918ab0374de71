//! Lowers expressions to DataFusion expressions. An expression is native if that gives the same result and enables
//! pushdown or a hash join; otherwise it becomes a [`Program`].

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as Planned;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Operator, binary_expr, ident, lit, when};
use values::{Type, Value};

use super::program::{OuterColumnValues, Program};
use super::{Runtime, arrays};
use crate::Result;
use crate::tree::{ColumnId, Comparison, Kind, Op, Relation, Scalar, compares_natively, is_noop_cast};

/// A longer `IN` list is not pushed down.
const MAX_IN_LIST: usize = 10_000;
/// DataFusion copies a literal for each row of a batch, without counting that memory.
const MAX_LITERAL_BYTES: usize = 4_096;
/// A lower limit for a literal that fills a whole column, because a query can have hundreds of columns.
const MAX_COLUMN_LITERAL_BYTES: usize = 32;
/// The optimizer inlines stacked projections into the filters above them, which can grow exponentially.
const MAX_PROJECTION_INLINE_DEPTH: usize = 2;

pub(crate) struct Lowering<'a> {
    pub(crate) runtime: &'a Arc<Runtime>,
    pub(crate) parameters: OuterColumnValues,
}

pub(super) fn column_name(id: ColumnId) -> String {
    format!("c{id}")
}

pub(super) fn column(id: ColumnId) -> Expr {
    ident(column_name(id))
}

impl Lowering<'_> {
    pub(crate) fn lower_scalar(&self, scalar: &Scalar) -> Result<Expr> {
        if let Some(native) = self.try_lower_natively(scalar)? {
            return Ok(native);
        }
        Ok(match (&scalar.kind, &scalar.operands[..]) {
            // This may become the key of a hash join.
            (Kind::Compare(Comparison::Equal), [left, right])
                if [left, right].iter().all(|it| self.try_eval_constant(it).is_none()) =>
            {
                self.lower_scalar(&left.clone().into_sort_key())?
                    .eq(self.lower_scalar(&right.clone().into_sort_key())?)
            }
            _ => Program::wrap_in_udf(scalar, false, &self.parameters, self.runtime),
        })
    }

    /// Lowers one column of a projection over `input`.
    pub(super) fn lower_projection_expr(&self, scalar: &Scalar, input: &Relation) -> Result<Expr> {
        match scalar.operands.is_empty() || projection_depth(input) < MAX_PROJECTION_INLINE_DEPTH {
            true => self.lower_column_value(scalar),
            false => Ok(Program::wrap_in_udf(scalar, true, &self.parameters, self.runtime)),
        }
    }

    pub(super) fn lower_column_value(&self, scalar: &Scalar) -> Result<Expr> {
        Ok(match self.lower_scalar(scalar)? {
            Expr::Literal(value, _) if value.size() - size_of_val(&value) > MAX_COLUMN_LITERAL_BYTES => {
                Program::wrap_in_udf(scalar, false, &self.parameters, self.runtime)
            }
            lowered => lowered,
        })
    }

    pub(super) fn lower_condition(&self, condition: &Scalar) -> Result<Option<Expr>> {
        let parts = condition.clone().conjuncts();
        // A subquery runs with NULL parameters to get its result for no rows, which must not scan its table.
        let is_null = |side: &Scalar| side.has_columns() && self.try_eval_constant(side) == Some(Value::Null);
        if parts
            .iter()
            .any(|it| matches!(it.kind, Kind::Compare(_)) && it.operands.iter().any(is_null))
        {
            return Ok(Some(lit(false)));
        }
        Ok(conjunction(
            parts
                .iter()
                .map(|part| self.lower_scalar(part))
                .collect::<Result<Vec<_>>>()?,
        ))
    }

    /// Evaluates an expression that is constant for all rows. An error is deferred until a row needs the value.
    pub(super) fn try_eval_constant(&self, scalar: &Scalar) -> Option<Value> {
        let varies = |kind: &Kind| match kind {
            Kind::Column(id) => !self.parameters.contains_key(id),
            Kind::Function(call) => call.function.is_volatile || call.function.returns_set,
            _ => matches!(kind, Kind::Subquery(_) | Kind::Zip),
        };
        let is_constant =
            !scalar.contains(varies) && (matches!(scalar.kind, Kind::Constant(_)) || scalar.has_columns());
        is_constant.then(|| self.runtime.eval_with_parameters(scalar, &self.parameters).ok())?
    }

    /// Lowers to a native DataFusion expression, if there is an equivalent one that cannot fail.
    fn try_lower_natively(&self, scalar: &Scalar) -> Result<Option<Expr>> {
        if let Some(value) = self.try_eval_constant(scalar) {
            return (value.size() <= MAX_LITERAL_BYTES)
                .then(|| arrays::literal(scalar.of, &value).map(lit))
                .transpose();
        }
        let operands = &scalar.operands[..];
        let all = || -> Result<Option<Vec<Expr>>> {
            let mut natives = Vec::new();
            for operand in operands {
                let Some(native) = self.try_lower_natively(operand)? else {
                    return Ok(None);
                };
                natives.push(native);
            }
            Ok(Some(natives))
        };
        let joined = |operator| {
            Ok(all()?.and_then(|all| all.into_iter().reduce(|left, right| binary_expr(left, operator, right))))
        };
        match (&scalar.kind, operands) {
            (Kind::Column(id), _) => Ok(Some(column(*id))),
            (Kind::Cast(modifiers), [value]) if modifiers.is_empty() && is_noop_cast(value.of, scalar.of) => {
                self.try_lower_natively(value)
            }
            (Kind::Compare(comparison), [left, _]) if compares_natively(left.of) => joined(operator(*comparison)),
            (Kind::NotDistinct, [left, _]) if compares_natively(left.of) => joined(Operator::IsNotDistinctFrom),
            (Kind::And, _) => joined(Operator::And),
            (Kind::Or, _) => joined(Operator::Or),
            (Kind::Not, [value]) => Ok(self.try_lower_natively(value)?.map(|value| !value)),
            (Kind::IsNull { negated }, [value]) if value.of != Type::Record => Ok(self
                .try_lower_natively(value)?
                .map(if *negated { Expr::is_not_null } else { Expr::is_null })),
            (Kind::In(_), [value, list]) if compares_natively(value.of) => {
                match (self.try_lower_natively(value)?, self.try_eval_constant(list)) {
                    (Some(native), Some(Value::Array(list)))
                        if (1..=MAX_IN_LIST).contains(&list.len()) && !list.contains(&Value::Null) =>
                    {
                        let list = list.iter().map(|element| arrays::literal(value.of, element).map(lit));
                        Ok(Some(native.in_list(list.collect::<Result<_>>()?, false)))
                    }
                    _ => Ok(None),
                }
            }
            (Kind::Function(call), [value, pattern]) if call.function.name == "~~" && value.of == Type::Text => {
                let is_prefix = |pattern: &str| {
                    pattern
                        .strip_suffix('%')
                        .is_some_and(|it| !it.contains(['%', '_', '\\']))
                };
                Ok(match self.try_eval_constant(pattern) {
                    Some(Value::Text(pattern)) if is_prefix(&pattern) => {
                        self.try_lower_natively(value)?.map(|it| it.like(lit(pattern)))
                    }
                    _ => None,
                })
            }
            _ => Ok(None),
        }
    }
}

fn projection_depth(relation: &Relation) -> usize {
    let computes =
        matches!(relation.op, Op::Project | Op::Aggregate) && relation.scalars.iter().any(|it| !it.operands.is_empty());
    usize::from(computes) + relation.inputs.iter().map(projection_depth).max().unwrap_or(0)
}

pub(crate) fn operator(comparison: Comparison) -> Operator {
    match comparison {
        Comparison::Equal => Operator::Eq,
        Comparison::NotEqual => Operator::NotEq,
        Comparison::Less => Operator::Lt,
        Comparison::LessOrEqual => Operator::LtEq,
        Comparison::Greater => Operator::Gt,
        Comparison::GreaterOrEqual => Operator::GtEq,
    }
}

/// In an optimized plan, runs each program that can fail only for rows that passed the earlier conditions, as in
/// `b <> 0 AND a / b > 1`. DataFusion evaluates both sides of `AND` for all rows.
pub(super) fn short_circuit_conditions(plan: LogicalPlan) -> Planned<LogicalPlan> {
    let guarded = plan.transform_up(|plan| match plan {
        LogicalPlan::Filter(filter) => Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(
            short_circuit_conjuncts(filter.predicate)?,
            filter.input,
        )?))),
        LogicalPlan::Join(mut join) => {
            join.filter = join.filter.take().map(short_circuit_conjuncts).transpose()?;
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    });
    Ok(guarded?.data)
}

fn short_circuit_conjuncts(condition: Expr) -> Planned<Expr> {
    let mut parts = split_conjunction_owned(condition);
    parts.sort_by_cached_key(Program::max_sequence_number);
    let programs = parts.split_off(parts.partition_point(|part| Program::max_sequence_number(part).is_none()));
    let mut steps = conjunction(parts).into_iter().chain(programs);
    let first = steps.next().unwrap_or(lit(true));
    steps.try_fold(first, |earlier, next| when(earlier, next).otherwise(lit(false)))
}
