//! A correlated subquery that is interpreted for each outer row, because replanning it would be far slower.
//!
//! Its uncorrelated parts run once, and their rows are hashed on the inner sides of the correlated equalities.

use std::collections::BTreeSet;

use super::{AggregateImpl, Column, ColumnId, Comparison, Kind, Op, Relation, Scalar};
use crate::execute::MaterializedRows;

pub(crate) struct InterpretedPlan {
    pub(crate) step: PlanStep,
    pub(crate) inputs: Vec<InterpretedPlan>,
    pub(crate) scalars: Vec<Scalar>,
    pub(crate) columns: Vec<ColumnId>,
}

pub(crate) enum PlanStep {
    Run(Op),
    /// An uncorrelated relation that runs once, and its cached rows. The relation returns the node's columns, then one
    /// hash key for each of the node's `scalars`, which compute the values to look up.
    Materialized(Relation, MaterializedRows),
}

impl InterpretedPlan {
    /// Returns `None` if a correlated operator needs DataFusion.
    pub(super) fn try_new(relation: &Relation, next_id: &mut ColumnId) -> Option<InterpretedPlan> {
        let mut used = relation.columns.iter().map(|column| column.id).collect();
        InterpretedPlan::build(relation, &mut used, next_id)
    }

    /// `used` holds the columns that the operators above `relation` need.
    fn build(relation: &Relation, used: &mut BTreeSet<ColumnId>, next_id: &mut ColumnId) -> Option<InterpretedPlan> {
        let is_correlated = |relation: &Relation| !relation.outer_columns().is_empty();
        if !is_correlated(relation) && !relation.is_single_empty_row() {
            return InterpretedPlan::materialized_node(relation.clone(), Vec::new(), used, next_id);
        }
        let (mut scalars, mut inputs) = (relation.scalars.clone(), Vec::new());
        match (&relation.op, &relation.inputs[..]) {
            (Op::Filter, [input]) if !is_correlated(input) && !input.is_single_empty_row() => {
                let (mut own, mut keys, mut others) = (Vec::new(), Vec::new(), Vec::new());
                let is_inner = |scalar: &Scalar| scalar.columns().iter().all(|id| input.has_column(*id));
                let is_outer = |scalar: &Scalar| !scalar.columns().iter().any(|id| input.has_column(*id));
                for condition in scalars.remove(0).conjuncts() {
                    match (&condition.kind, &condition.operands[..]) {
                        _ if condition.is_volatile() => others.push(condition),
                        _ if is_inner(&condition) => own.push(condition),
                        (Kind::Compare(Comparison::Equal), [inner, outer] | [outer, inner])
                            if is_inner(inner) && is_outer(outer) =>
                        {
                            keys.push((inner.clone(), outer.clone()));
                        }
                        _ => others.push(condition),
                    }
                }
                scalars.push(Scalar::conjunction(others));
                used.extend(scalars[0].columns());
                inputs.push(InterpretedPlan::materialized_node(
                    input.clone().filter(Scalar::conjunction(own)),
                    keys,
                    used,
                    next_id,
                )?);
            }
            (
                Op::Values(_)
                | Op::Project
                | Op::Filter
                | Op::Unnest { .. }
                | Op::Sort(_)
                | Op::Limit
                | Op::Union
                | Op::Aggregate,
                all,
            ) => {
                let needs_library = |it: &Scalar| match &it.kind {
                    Kind::Aggregate(call) => {
                        matches!(call.reducer, AggregateImpl::Native(_))
                            && !["count", "min", "max"].contains(&call.reducer.name())
                    }
                    _ => false,
                };
                if scalars.iter().any(needs_library) {
                    return None;
                }
                used.extend(scalars.iter().flat_map(Scalar::columns));
                for input in all {
                    used.extend(
                        input
                            .columns
                            .iter()
                            .map(|it| it.id)
                            .filter(|_| matches!(relation.op, Op::Union)),
                    );
                    inputs.push(InterpretedPlan::build(input, used, next_id)?);
                }
            }
            _ => return None,
        }
        let all = relation.columns.iter().map(|column| column.id);
        let columns = match relation.op {
            Op::Values(_) | Op::Project | Op::Aggregate | Op::Union => all.collect(),
            _ => inputs[0]
                .columns
                .iter()
                .copied()
                .chain(all.skip(relation.inputs[0].columns.len()))
                .collect(),
        };
        Some(InterpretedPlan {
            step: PlanStep::Run(relation.op.clone()),
            inputs,
            scalars,
            columns,
        })
    }

    /// `keys` are pairs of an inner and an outer expression.
    fn materialized_node(
        relation: Relation,
        keys: Vec<(Scalar, Scalar)>,
        used: &BTreeSet<ColumnId>,
        next_id: &mut ColumnId,
    ) -> Option<InterpretedPlan> {
        let kept = relation.columns.iter().filter(|column| used.contains(&column.id));
        let mut computed: Vec<_> = kept.map(|column| (*column, column.to_scalar())).collect();
        let (columns, mut scalars) = (computed.iter().map(|(column, _)| column.id).collect(), Vec::new());
        for (inner, outer) in keys {
            *next_id += 1;
            computed.push((
                Column {
                    id: *next_id,
                    of: inner.of,
                },
                inner,
            ));
            scalars.push(outer);
        }
        let relation =
            Some(relation.project_or_aggregate(Op::Project, computed)).filter(|relation| !relation.is_volatile())?;
        Some(InterpretedPlan {
            step: PlanStep::Materialized(relation, MaterializedRows::default()),
            inputs: Vec::new(),
            scalars,
            columns,
        })
    }

    /// Returns the uncorrelated parts, which run once.
    pub(crate) fn materialized_relations(&self) -> Vec<&Relation> {
        match &self.step {
            PlanStep::Materialized(relation, _) => vec![relation],
            PlanStep::Run(_) => self
                .inputs
                .iter()
                .flat_map(InterpretedPlan::materialized_relations)
                .collect(),
        }
    }
}
