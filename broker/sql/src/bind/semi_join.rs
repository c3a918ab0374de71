//! Turns `[NOT] EXISTS` and `IN` conditions into joins, which need no memory for the subquery's rows.

use datafusion::logical_expr::JoinType;

use crate::tree::{Column, Comparison, Kind, Mode, Op, Relation, Scalar};

/// Rewrites a filter on `input` as a semi or anti join. Returns the join's right side, type and condition.
pub(super) fn from_condition(condition: &Scalar, input: &Relation) -> Option<(Relation, JoinType, Scalar)> {
    let (kind, mode, subquery, values) = match (&condition.kind, &condition.operands[..]) {
        (Kind::Not, [operand]) => (JoinType::LeftAnti, Mode::Exists, operand, &[][..]),
        (Kind::In(_), [values @ .., array]) => (JoinType::LeftSemi, Mode::Array, array, values),
        (Kind::InRows(_), [values @ .., rows]) => (JoinType::LeftSemi, Mode::Rows, rows, values),
        _ => (JoinType::LeftSemi, Mode::Exists, condition, &[][..]),
    };
    let Kind::Subquery(subquery) = &subquery.kind else {
        return None;
    };
    let is_joined = |scalar: &Scalar| scalar.columns().iter().any(|id| input.has_column(*id));
    let is_correlated = |relation: &Relation| relation.outer_columns().keys().any(|id| input.has_column(*id));
    if subquery.mode != mode || subquery.is_volatile {
        return None;
    }
    // Skip projections, inlining their expressions into the compared columns.
    let (mut relation, mut compared) = (
        &subquery.relation,
        subquery
            .relation
            .columns
            .iter()
            .map(|it| it.to_scalar())
            .collect::<Vec<_>>(),
    );
    while matches!(relation.op, Op::Project) {
        compared
            .iter_mut()
            .for_each(|compared| inline_columns(compared, &relation.columns, &relation.scalars));
        relation = &relation.inputs[0];
    }
    let (mut on, mut right) = (Vec::new(), relation.clone());
    if matches!(relation.op, Op::Filter) {
        let (correlated, others): (Vec<_>, Vec<_>) =
            relation.scalars[0].clone().conjuncts().into_iter().partition(is_joined);
        (on, right) = (
            correlated,
            relation.inputs[0].clone().filter(Scalar::conjunction(others)),
        );
    }
    on.extend(
        values
            .iter()
            .zip(compared)
            .map(|(value, compared)| Scalar::predicate(Kind::Compare(Comparison::Equal), [value.clone(), compared])),
    );
    (!is_correlated(&right) && on.iter().any(is_joined)).then(|| (right, kind, Scalar::conjunction(on)))
}

fn inline_columns(scalar: &mut Scalar, columns: &[Column], computed: &[Scalar]) {
    match columns.iter().position(|column| scalar.kind == Kind::Column(column.id)) {
        Some(at) => *scalar = computed[at].clone(),
        None => scalar
            .operands
            .iter_mut()
            .for_each(|operand| inline_columns(operand, columns, computed)),
    }
}
