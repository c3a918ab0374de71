//! Chooses the order of joins and their build sides, which DataFusion would take from the text of the query.
//!
//! Invariant: the result has the same columns and, in any order, the same rows.

mod conditions;
mod estimate;
mod join_order;

use datafusion::logical_expr::JoinType;

use super::{Column, Kind, Op, Relation, Scalar};
use estimate::Estimate;
use join_order::JoinGraph;

/// An optimized relation.
struct Plan {
    relation: Relation,
    estimate: Estimate,
}

impl Relation {
    pub(crate) fn optimized(&self) -> Relation {
        Plan::new(self.clone(), Vec::new()).relation
    }
}

impl Plan {
    /// Plans the rows of `relation` that pass `filters`. These move towards the scans, so that the estimates include them.
    fn new(mut relation: Relation, mut filters: Vec<Scalar>) -> Plan {
        let columns = relation.columns.clone();
        if JoinGraph::includes(&relation) {
            return JoinGraph::plan(relation, filters).with_columns(columns);
        }
        let mut inputs = Vec::new();
        for (at, input) in std::mem::take(&mut relation.inputs).into_iter().enumerate() {
            let mut pushed = Vec::new();
            filters.retain(|filter| {
                let below = match (&relation.op, at) {
                    (Op::Project, _) => before_projection(filter, &relation),
                    (Op::Join(JoinType::Left), 0) | (Op::Join(JoinType::Right), 1) => Some(filter.clone()),
                    _ => None,
                };
                let below = below.filter(|it| conditions::can_move_to(&input, it));
                below.map(|it| pushed.push(it)).is_none()
            });
            inputs.push(Plan::new(input, pushed));
        }
        let plan = match relation.op {
            Op::Join(kind) => (inputs.remove(0)).join(inputs.remove(0), kind, relation.scalars.remove(0).conjuncts()),
            _ => {
                let estimates: Vec<_>;
                (relation.inputs, estimates) = inputs.into_iter().map(|it| (it.relation, it.estimate)).unzip();
                Plan::estimated(relation, &estimates)
            }
        };
        plan.filter(filters).with_columns(columns)
    }

    fn estimated(relation: Relation, inputs: &[Estimate]) -> Plan {
        let estimate = Estimate::new(&relation, inputs);
        Plan { relation, estimate }
    }

    fn filter(self, conditions: Vec<Scalar>) -> Plan {
        match Scalar::conjunction(conditions) {
            condition if condition == Scalar::boolean(true) => self,
            condition => Plan::estimated(self.relation.filter(condition), &[self.estimate]),
        }
    }

    /// Puts the smaller side of a hash join on the left, which DataFusion holds in memory.
    fn join(self, other: Plan, kind: JoinType, on: Vec<Scalar>) -> Plan {
        let (left, right) = (self.estimate, other.estimate);
        let is_swapped =
            right.rows < left.rows && left.is_informed && on.iter().any(|it| left.join_key(&right, it).is_some());
        let relation = self.relation.join(other.relation, kind, Scalar::conjunction(on));
        let mut plan = Plan::estimated(relation, &[left, right]);
        if is_swapped {
            let Relation { inputs, scalars, .. } = &mut plan.relation;
            plan.relation = inputs.remove(1).join(inputs.remove(0), kind.swap(), scalars.remove(0));
        }
        plan
    }

    /// Restores the order of the columns.
    fn with_columns(mut self, columns: Vec<Column>) -> Plan {
        if self.relation.columns != columns {
            let columns = columns.into_iter().map(|column| (column, column.to_scalar()));
            self.relation = self.relation.project_or_aggregate(Op::Project, columns);
        }
        self
    }
}

/// The expression in terms of a projection's input, if the projection only renames its columns.
fn before_projection(scalar: &Scalar, projection: &Relation) -> Option<Scalar> {
    if let Kind::Column(id) = scalar.kind {
        let source = &projection.scalars[projection.columns.iter().position(|column| column.id == id)?];
        return matches!(source.kind, Kind::Column(_)).then(|| source.clone());
    }
    let operands = scalar.operands.iter().map(|it| before_projection(it, projection));
    Some(Scalar::new(
        scalar.of,
        scalar.kind.clone(),
        operands.collect::<Option<Vec<_>>>()?,
    ))
}
