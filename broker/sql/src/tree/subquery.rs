//! Subqueries in expressions.
//!
//! A subquery that is correlated only by equalities in its `WHERE` is decorrelated, and runs once for all keys. Any
//! other correlated subquery runs for each distinct set of parameters: as an [`InterpretedPlan`] if possible, otherwise
//! with a new plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use values::{Type, Value};

use super::{ByAddress, Column, ColumnId, Comparison, InterpretedPlan, Kind, Op, Relation, Scalar, is_noop_cast};
use crate::execute::SubqueryResults;
use crate::read::TopicTable;

pub(crate) struct Subquery {
    pub(crate) mode: Mode,
    pub(crate) relation: Relation,
    /// The outer columns that the subquery references. Their values are the expression's first operands.
    pub(crate) parameters: Vec<ColumnId>,
    pub(crate) keyed: Option<Decorrelated>,
    pub(crate) inline: Option<InterpretedPlan>,
    pub(crate) is_volatile: bool,
    pub(crate) size: usize,
    pub(crate) results: SubqueryResults,
}

/// How a subquery's rows are converted to a single value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Scalar,
    Exists,
    /// An array of the first column.
    Array,
    /// An array with an array for each row.
    Rows,
}

/// The decorrelated form of a subquery. The values of its keys are the expression's last operands.
pub(crate) struct Decorrelated {
    /// Produces the subquery's columns followed by the key columns.
    pub(crate) relation: Relation,
    pub(crate) keys: Vec<Column>,
    /// The maximum number of rows per key.
    pub(crate) limit: usize,
}

struct Decorrelation<'a> {
    outer: &'a BTreeMap<ColumnId, Type>,
    next_id: &'a mut ColumnId,
    keys: Vec<Column>,
    operands: Vec<Scalar>,
    limit: usize,
    /// The subquery has an aggregate without `GROUP BY`, which returns a row even for a key with no input rows.
    has_global_agg: bool,
}

impl Subquery {
    pub(crate) fn build_expr(of: Type, mode: Mode, relation: Relation, next_id: &mut ColumnId) -> Scalar {
        let (outer, is_volatile) = (relation.outer_columns(), relation.is_volatile());
        let (keys, operands, limit, has_global_agg) = (Vec::new(), Vec::new(), usize::MAX, false);
        let mut state = Decorrelation {
            outer: &outer,
            next_id,
            keys,
            operands,
            limit,
            has_global_agg,
        };
        let keyed = (!outer.is_empty() && !is_volatile).then(|| state.pull_up_correlation(relation.clone(), true));
        let keyed = keyed.flatten().map(|relation| Decorrelated {
            relation,
            keys: state.keys,
            limit: state.limit,
        });
        let mut operands: Vec<_> = outer.iter().map(|(&id, &of)| Column { id, of }.to_scalar()).collect();
        operands.extend(state.operands.into_iter().filter(|_| keyed.is_some()));
        let subquery = Subquery {
            mode,
            inline: (!outer.is_empty())
                .then(|| InterpretedPlan::try_new(&relation, next_id))
                .flatten(),
            size: relation.weighted_node_count(),
            relation,
            parameters: outer.keys().copied().collect(),
            keyed,
            is_volatile,
            results: SubqueryResults::default(),
        };
        Scalar::new(of, Kind::Subquery(ByAddress(Arc::new(subquery))), operands)
    }
}

impl Decorrelated {
    /// The position of a key by which the subquery can look up its rows, and for how many values that is worthwhile.
    pub(crate) fn indexed_key(&self) -> Option<(usize, usize)> {
        let mut keys = self.keys.iter().enumerate();
        keys.find_map(|(at, key)| Some((at, max_lookups(&self.relation, &key.to_scalar())?)))
    }
}

/// Traces a column to the relation's only table, through the operators that a filter on it is pushed through.
fn max_lookups(relation: &Relation, key: &Scalar) -> Option<usize> {
    if key.kind == Kind::Cast(Vec::new()) && is_noop_cast(key.operands[0].of, key.of) {
        return max_lookups(relation, &key.operands[0]);
    }
    let at = relation.columns.iter().position(|it| key.kind == Kind::Column(it.id))?;
    match &relation.op {
        Op::Scan(table) => table.downcast_ref::<TopicTable>()?.max_lookups(at),
        Op::Project | Op::Aggregate => max_lookups(&relation.inputs[0], &relation.scalars[at]),
        Op::Filter | Op::Sort(_) => max_lookups(&relation.inputs[0], key),
        _ => None,
    }
}

impl Decorrelation<'_> {
    /// Replaces correlated equalities with key columns for their inner sides. If `is_top`, only projections are above.
    fn pull_up_correlation(&mut self, mut relation: Relation, is_top: bool) -> Option<Relation> {
        let [input] = <[_; 1]>::try_from(std::mem::take(&mut relation.inputs)).ok()?;
        if input.outer_columns().is_empty() {
            return matches!(relation.op, Op::Filter)
                .then(|| self.split_correlated_filter(input, relation.scalars.pop()?))?;
        }
        if relation.scalars.iter().any(|scalar| self.is_correlated(scalar)) {
            return None;
        }
        let input = self.pull_up_correlation(input, is_top && matches!(relation.op, Op::Project))?;
        match (&relation.op, &relation.scalars[..]) {
            (Op::Limit, [offset, count]) if is_top && offset.as_constant() == Some(&Value::Int(0)) => {
                let Value::Int(count) = count.as_constant()? else {
                    return None;
                };
                self.limit = usize::try_from(*count).ok().filter(|count| *count > 0)?;
                return Some(input);
            }
            (Op::Project | Op::Aggregate, scalars) => {
                self.has_global_agg |=
                    matches!(relation.op, Op::Aggregate) && scalars.iter().all(|it| it.kind.is_aggregate());
                relation.scalars.extend(self.keys.iter().map(|key| key.to_scalar()));
            }
            (Op::Sort(_), _) => {}
            // A filter above a global aggregate prevents decorrelation. A key that the filter removes would look like a
            // key without rows, and get the aggregate's result for empty input, which may pass the filter.
            (Op::Filter, _) if !self.has_global_agg => {}
            _ => return None,
        }
        relation.columns.extend(&self.keys);
        relation.inputs.push(input);
        Some(relation)
    }

    fn split_correlated_filter(&mut self, input: Relation, condition: Scalar) -> Option<Relation> {
        let (correlated, others): (Vec<_>, Vec<_>) =
            condition.conjuncts().into_iter().partition(|it| self.is_correlated(it));
        let mut computed = Vec::new();
        for condition in correlated {
            let is_equality = condition.kind == Kind::Compare(Comparison::Equal);
            let [mut inner, mut outer] = <[_; 2]>::try_from(condition.operands).ok().filter(|_| is_equality)?;
            if self.is_correlated(&inner) {
                std::mem::swap(&mut inner, &mut outer);
            }
            // The result for a key without rows is computed by running the original subquery with NULL parameters. That
            // run must match no row, so `outer` must be strict.
            let is_outer = outer.columns().iter().all(|id| self.outer.contains_key(id));
            if self.is_correlated(&inner) || !is_outer || !is_strict(&outer) {
                return None;
            }
            *self.next_id += 1;
            let key = Column {
                id: *self.next_id,
                of: inner.of,
            };
            self.keys.push(key);
            self.operands.push(outer);
            computed.push((key, inner));
        }
        Some(input.filter(Scalar::conjunction(others)).append_columns(computed))
    }

    fn is_correlated(&self, scalar: &Scalar) -> bool {
        scalar.contains(|kind| matches!(kind, Kind::Column(id) if self.outer.contains_key(id)))
    }
}

/// Whether the expression is NULL whenever all its columns are NULL.
fn is_strict(scalar: &Scalar) -> bool {
    match &scalar.kind {
        Kind::Column(_) => true,
        Kind::Function(call) if !call.function.is_strict => false,
        Kind::Function(_) | Kind::Cast(_) | Kind::TryCast(_) | Kind::JsonText => scalar.operands.iter().any(is_strict),
        _ => false,
    }
}
