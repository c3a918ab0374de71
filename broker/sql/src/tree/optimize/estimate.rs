//! Estimates row counts. The only statistics are the sizes and keys of tables; an equality is assumed to follow a foreign key.

use std::collections::BTreeMap;

use datafusion::logical_expr::JoinType;
use values::Value;

use crate::read::TopicTable;
use crate::tree::{ColumnId, Comparison, Kind, Op, Relation, Scalar};

const UNKNOWN_ROWS: f64 = 1_000.0;
const ROWS_PER_GROUP: f64 = 10.0;
const ROWS_PER_SET: f64 = 10.0;
/// The share of rows that pass an equality or a pattern.
const MATCH_SELECTIVITY: f64 = 0.05;
/// The share of rows that pass any other condition.
const DEFAULT_SELECTIVITY: f64 = 1.0 / 3.0;

#[derive(Clone)]
pub(super) struct Estimate {
    pub(super) rows: f64,
    /// Whether it is based on the size of a table or topic.
    pub(super) is_informed: bool,
    pub(super) domains: BTreeMap<ColumnId, Domain>,
}

/// The values of a column before any filter.
#[derive(Clone, Copy)]
pub(super) struct Domain {
    table_rows: f64,
    /// An upper bound on the number of distinct values.
    pub(super) distinct: f64,
    is_key: bool,
}

impl Estimate {
    /// Estimates an operator from the estimates of its inputs.
    pub(super) fn new(relation: &Relation, inputs: &[Estimate]) -> Self {
        let (scalars, mut keys) = (&relation.scalars[..], Vec::new());
        let mut is_informed = inputs.iter().any(|input| input.is_informed);
        let rows = match (&relation.op, inputs) {
            (Op::Scan(table), _) => {
                let table = table.downcast_ref::<TopicTable>();
                keys.extend(table.into_iter().flat_map(TopicTable::unique_keys));
                let rows = table.and_then(TopicTable::row_count);
                is_informed = rows.is_some();
                rows.map_or(UNKNOWN_ROWS, |rows| rows as f64)
            }
            (Op::Values(rows), _) => *rows as f64,
            (Op::Filter, [input]) => input.rows * input.selectivity(&scalars[0]),
            (Op::Join(kind), [left, right]) => {
                let pairs = left.join_rows(right, &scalars[0].clone().conjuncts());
                match kind {
                    JoinType::Inner => pairs,
                    JoinType::LeftSemi => pairs.min(left.rows),
                    JoinType::LeftAnti => left.rows / 2.0,
                    JoinType::Left => pairs.max(left.rows),
                    JoinType::Right => pairs.max(right.rows),
                    _ => pairs.max(left.rows).max(right.rows),
                }
            }
            (Op::Aggregate, _) if scalars.iter().all(|it| it.kind.is_aggregate()) => 1.0,
            (Op::Aggregate, [input]) => input.rows / ROWS_PER_GROUP,
            (Op::Limit, [input]) => integer(&scalars[1]).map_or(input.rows, |limit| limit.min(input.rows)),
            (Op::Unnest { .. }, [input]) => input.rows * scalars.iter().find_map(series_rows).unwrap_or(ROWS_PER_SET),
            _ => inputs.iter().map(|input| input.rows).sum(),
        };
        let rows = rows.clamp(1.0, u64::MAX as f64);
        let domains = relation.columns.iter().enumerate().map(|(at, column)| {
            let inherited = match relation.op {
                Op::Project => inputs[0].domain(&scalars[at]),
                _ => inputs.iter().find_map(|input| input.domains.get(&column.id).copied()),
            };
            let own = Domain {
                table_rows: rows,
                distinct: rows,
                is_key: keys.iter().any(|key| *key == [at]),
            };
            (column.id, inherited.unwrap_or(own))
        });
        Estimate {
            rows,
            is_informed,
            domains: domains.collect(),
        }
    }

    /// The size of an inner join.
    pub(super) fn join_rows<'s>(&self, other: &Estimate, conditions: impl IntoIterator<Item = &'s Scalar>) -> f64 {
        let (mut rows, mut combinations, mut max_combinations) = (self.rows * other.rows, 1.0_f64, 1.0_f64);
        for condition in conditions {
            let Some((left, right)) = self.join_key(other, condition) else {
                rows *= DEFAULT_SELECTIVITY;
                continue;
            };
            let keys = [left, right].into_iter().filter(|it| it.is_key);
            let distinct = keys.fold(left.distinct.min(right.distinct), |most, key| most.max(key.table_rows));
            combinations *= distinct;
            // The columns of a composite key are not independent.
            max_combinations = max_combinations
                .max(distinct)
                .max(left.table_rows.min(right.table_rows));
        }
        rows / combinations.min(max_combinations)
    }

    /// The domains of both sides, if a hash join can use the condition.
    pub(super) fn join_key(&self, other: &Estimate, condition: &Scalar) -> Option<(Domain, Domain)> {
        let (Kind::Compare(Comparison::Equal), [left, right]) = (&condition.kind, &condition.operands[..]) else {
            return None;
        };
        (self.domain(left).zip(other.domain(right))).or_else(|| self.domain(right).zip(other.domain(left)))
    }

    /// Returns `None` unless the expression is computed from this relation alone.
    fn domain(&self, scalar: &Scalar) -> Option<Domain> {
        let domains = scalar.columns().into_iter().map(|id| self.domains.get(&id).copied());
        let mut domain = domains.reduce(Option::and)??;
        domain.is_key &= !scalar.contains(|kind| !matches!(kind, Kind::Column(_) | Kind::Cast(_)));
        Some(domain)
    }

    fn selectivity(&self, condition: &Scalar) -> f64 {
        let parts = condition.operands.iter().map(|part| self.selectivity(part));
        let of_one_value = || match condition.operands.iter().find_map(|side| self.domain(side)) {
            Some(domain) if domain.is_key => 1.0 / domain.table_rows,
            _ => MATCH_SELECTIVITY,
        };
        match &condition.kind {
            Kind::And => parts.product(),
            Kind::Or => 1.0 - parts.map(|share| 1.0 - share).product::<f64>(),
            Kind::Not => 1.0 - parts.product::<f64>(),
            Kind::Compare(Comparison::Equal) | Kind::IsNull { negated: false } => of_one_value(),
            Kind::Compare(Comparison::NotEqual) | Kind::IsNull { negated: true } => 1.0 - of_one_value(),
            Kind::In(_) => match condition.operands[1].as_constant() {
                Some(Value::Array(list)) => (of_one_value() * list.len() as f64).min(0.5),
                _ => DEFAULT_SELECTIVITY,
            },
            Kind::Function(call) if call.function.name.starts_with('~') => MATCH_SELECTIVITY,
            Kind::Function(call) if call.function.name.starts_with("!~") => 1.0 - MATCH_SELECTIVITY,
            _ => DEFAULT_SELECTIVITY,
        }
    }
}

fn series_rows(set: &Scalar) -> Option<f64> {
    match (&set.kind, &set.operands[..]) {
        (Kind::Function(call), [start, end, step @ ..]) if call.function.name == "generate_series" => {
            Some((integer(end)? - integer(start)?).abs() / step.first().map_or(Some(1.0), integer)?.abs().max(1.0))
        }
        _ => None,
    }
}

fn integer(scalar: &Scalar) -> Option<f64> {
    match scalar.as_constant()? {
        Value::Int(integer) => Some(*integer as f64),
        _ => None,
    }
}
