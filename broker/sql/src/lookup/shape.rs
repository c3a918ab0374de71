//! Recognizes the queries that can be lookups: one filtered table, without joins, groups, windows or subqueries.

use std::collections::BTreeSet;

use crate::read::{Decoder, TopicTable};
use crate::tree::{AggregateImpl, Column, ColumnId, InterpretedPlan, Kind, Op, PlanStep, Relation, Scalar};

/// What a lookup reads.
pub(super) struct TableRead {
    pub(super) table: TopicTable,
    pub(super) decoder: Decoder,
    /// The positions in the table of the `columns` that the query uses.
    pub(super) projection: Vec<usize>,
    pub(super) columns: Vec<Column>,
    /// The conditions that test a single column, each with its position in `columns`.
    pub(super) conditions: Vec<(Scalar, usize)>,
}

pub(super) fn recognize(relation: &Relation) -> Option<(InterpretedPlan, Option<TableRead>)> {
    let (mut used, mut read) = (relation.columns.iter().map(|it| it.id).collect(), None);
    let plan = build(relation, None, &mut used, &mut read)?;
    Some((plan, read))
}

/// `used` holds the columns that `parent` and the operators above it need.
fn build(
    relation: &Relation,
    parent: Option<&Relation>,
    used: &mut BTreeSet<ColumnId>,
    read: &mut Option<TableRead>,
) -> Option<InterpretedPlan> {
    let ids = |columns: &[Column]| columns.iter().map(|it| it.id).collect::<Vec<_>>();
    if !relation.scalars.iter().all(|it| is_interpreted(&relation.op, it)) {
        return None;
    }
    used.extend(relation.scalars.iter().flat_map(Scalar::columns));
    let (columns, inputs) = match (&relation.op, &relation.inputs[..]) {
        (Op::Project | Op::Aggregate, [input]) => {
            (ids(&relation.columns), vec![build(input, Some(relation), used, read)?])
        }
        (Op::Filter | Op::Sort(_) | Op::Limit, [input]) => {
            let input = build(input, Some(relation), used, read)?;
            (input.columns.clone(), vec![input])
        }
        (Op::Scan(table), _) => {
            let filter = parent.filter(|it| matches!(it.op, Op::Filter))?;
            let table = table.downcast_ref::<TopicTable>().filter(|it| it.topic.is_table)?;
            let found = table_read(table, &relation.columns, &filter.scalars[0], used);
            (ids(&read.insert(found).columns), Vec::new())
        }
        _ if relation.is_single_empty_row() && parent?.scalars.iter().all(|it| it.operands.is_empty()) => {
            Default::default()
        }
        _ => return None,
    };
    Some(InterpretedPlan {
        step: PlanStep::Run(relation.op.clone()),
        inputs,
        scalars: relation.scalars.clone(),
        columns,
    })
}

/// Grouping keys are excluded, because the interpreter returns groups in random order.
fn is_interpreted(op: &Op, scalar: &Scalar) -> bool {
    let is_supported = match &scalar.kind {
        Kind::Aggregate(call) => {
            matches!(call.reducer, AggregateImpl::Rowwise(_)) || ["count", "min", "max"].contains(&call.reducer.name())
        }
        _ => !matches!(op, Op::Aggregate),
    };
    is_supported && !scalar.is_volatile() && !scalar.contains(|kind| matches!(kind, Kind::Subquery(_)))
}

fn table_read(table: &TopicTable, all: &[Column], filter: &Scalar, used: &BTreeSet<ColumnId>) -> TableRead {
    let kept = all.iter().copied().enumerate().filter(|(_, it)| used.contains(&it.id));
    let (projection, columns): (Vec<_>, Vec<_>) = kept.unzip();
    let conditions = filter.clone().conjuncts().into_iter().filter_map(|condition| {
        let ids = condition.columns();
        let mut tested = (0..columns.len()).filter(|at| ids.contains(&columns[*at].id));
        Some((condition, tested.next().filter(|_| tested.next().is_none())?))
    });
    TableRead {
        table: table.clone(),
        decoder: table.decoder(&projection),
        conditions: conditions.collect(),
        projection,
        columns,
    }
}
