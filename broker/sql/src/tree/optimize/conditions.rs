//! Rewrites conditions, so that more of them can filter a scan or be the key of a join.
//!
//! Invariant: a part of a condition moves ahead of the others only if it cannot fail.

use values::{Type, Value};

use crate::tree::{Kind, Relation, Scalar};

const MICROS_PER_DAY: i64 = 86_400_000_000;

/// Splits a condition into simplified conditions that must all hold.
pub(super) fn split(mut condition: Scalar) -> Vec<Scalar> {
    compare_dates_directly(&mut condition);
    condition.conjuncts().into_iter().flat_map(factor_or).collect()
}

/// What an `OR` over several relations implies for one of them: `(a AND x) OR (b AND y)` implies `a OR b`.
pub(super) fn implied_for(relation: &Relation, condition: &Scalar) -> Option<Scalar> {
    if condition.kind != Kind::Or {
        return None;
    }
    let branches = branches(condition).into_iter().map(|mut parts| {
        parts.retain(|part| can_move_to(relation, part));
        (!parts.is_empty()).then(|| Scalar::conjunction(parts))
    });
    Some(Scalar::predicate(Kind::Or, branches.collect::<Option<Vec<_>>>()?))
}

/// Whether the condition can be evaluated for all rows of `relation`.
pub(super) fn can_move_to(relation: &Relation, condition: &Scalar) -> bool {
    condition.cannot_fail() && condition.has_columns() && condition.columns().iter().all(|id| relation.has_column(*id))
}

/// Removes the conditions that should see as few rows as possible: the first correlated subquery, and what it may guard.
pub(super) fn take_expensive(conditions: &mut Vec<Scalar>) -> Vec<Scalar> {
    let first = conditions.iter().position(Scalar::has_correlated_subquery);
    let first = first.unwrap_or(conditions.len());
    conditions.extract_if(first.., |it| !it.cannot_fail()).collect()
}

/// Rewrites `(a AND b) OR (a AND c)` as `a` and `b OR c`.
fn factor_or(condition: Scalar) -> Vec<Scalar> {
    if condition.kind != Kind::Or {
        return vec![condition];
    }
    let branches = branches(&condition);
    let mut common = branches.first().cloned().unwrap_or_default();
    common.retain(|part| part.cannot_fail() && branches.iter().all(|branch| branch.contains(part)));
    if common.is_empty() {
        return vec![condition];
    }
    let rest = |branch: Vec<Scalar>| Scalar::conjunction(branch.into_iter().filter(|part| !common.contains(part)));
    let rest: Vec<_> = branches.into_iter().map(rest).collect();
    common.push(Scalar::predicate(Kind::Or, rest));
    common
}

/// The conjuncts of each branch of nested `OR`s.
fn branches(condition: &Scalar) -> Vec<Vec<Scalar>> {
    match condition.kind {
        Kind::Or => condition.operands.iter().flat_map(branches).collect(),
        _ => vec![condition.clone().conjuncts()],
    }
}

/// Removes the cast from `day < date '2026-01-01' + interval '1 month'`, whose right side is a timestamp.
fn compare_dates_directly(scalar: &mut Scalar) {
    scalar.operands.iter_mut().for_each(compare_dates_directly);
    let as_date = |side: &Scalar| match (&side.kind, &side.operands[..]) {
        _ if side.of != Type::Timestamp => None,
        (Kind::Cast(_), [date]) if date.of == Type::Date => Some(date.clone()),
        (Kind::Constant(Value::Int(micros)), _) if micros % MICROS_PER_DAY == 0 => {
            Some(Scalar::constant(Type::Date, micros / MICROS_PER_DAY))
        }
        _ => None,
    };
    if matches!(scalar.kind, Kind::Compare(_))
        && let Some(dates) = scalar.operands.iter().map(as_date).collect()
    {
        scalar.operands = dates;
    }
}
