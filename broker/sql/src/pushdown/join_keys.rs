//! Lets a hash join on a table's key, primary key or index read only the rows whose keys its build side has, if those are few.
//!
//! A hash join consumes its build side before it polls its probe side, so the keys are complete when the scan starts.
//! DataFusion's dynamic filters do the same, but need its physical filter pushdown, which can take exponential time.

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality, ScalarValue};
use datafusion::error::Result as Planned;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, ident, lit};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use crate::read::Scan;
use crate::tree::compares_natively;

/// Limits on the keys of one join, which are not counted as query memory.
const MAX_KEYS: usize = 10_000;
const MAX_KEY_BYTES: usize = 1 << 20;
/// Reading one row by key is assumed to cost as much as scanning this many.
const ROWS_PER_LOOKUP: usize = 16;

type PlanRef = Arc<dyn ExecutionPlan>;

/// What the two sides of one join share.
#[derive(Debug)]
struct JoinKeys {
    /// For each key column, its position in the build side and its name in the table.
    columns: Vec<(usize, String)>,
    max_keys: usize,
    /// Set when the build side has ended with few enough keys.
    filters: Mutex<Option<Vec<Expr>>>,
}

/// The distinct values of each key column so far.
struct KeyValues {
    columns: Vec<HashSet<ScalarValue>>,
    bytes: usize,
}

/// Collects the keys of a build side, or passes them to a scan.
#[derive(Debug, Clone)]
struct JoinKeysExec {
    input: PlanRef,
    keys: Arc<JoinKeys>,
    is_build_side: bool,
}

/// Connects the sides of each eligible join in an optimized plan.
pub(crate) fn push_down_join_keys(plan: PlanRef) -> Planned<PlanRef> {
    let connected = plan.transform_up(|node| {
        let Some(keys) = node.downcast_ref().and_then(JoinKeys::of).map(Arc::new) else {
            return Ok(Transformed::no(node));
        };
        let wrap = |input, is_build_side| {
            let keys = keys.clone();
            Ok(Transformed::yes(Arc::new(JoinKeysExec {
                input,
                keys,
                is_build_side,
            }) as PlanRef))
        };
        let mut is_first = true;
        node.map_children(|side| match std::mem::take(&mut is_first) {
            true => wrap(side, true),
            false => side.transform_up(|it| {
                if it.is::<Scan>() {
                    wrap(it, false)
                } else {
                    Ok(Transformed::no(it))
                }
            }),
        })
    });
    Ok(connected?.data)
}

impl JoinKeys {
    fn of(join: &HashJoinExec) -> Option<Self> {
        use JoinType::{Inner, Left, LeftAnti, LeftSemi, RightSemi};
        let ignores_unmatched_probe_rows = matches!(join.join_type(), Inner | Left | LeftSemi | LeftAnti | RightSemi);
        if !ignores_unmatched_probe_rows || join.null_aware || join.null_equality() != NullEquality::NullEqualsNothing {
            return None;
        }
        let pairs = join
            .on()
            .iter()
            .filter_map(|(build, probe)| Some((position(build)?, scanned_column(join.right(), position(probe)?)?)));
        let pairs: Vec<_> = pairs.collect();
        let (_, (scan, _)) = pairs.first()?;
        let table = scan.table();
        let joined = |at: usize| {
            let column = Some(&table.columns[at]).filter(|it| compares_natively(it.sql_type()))?;
            let (build, _) = pairs.iter().find(|(_, (_, name))| *name == column.name)?;
            Some((*build, column.name.clone()))
        };
        let by_key = table
            .unique_keys()
            .find_map(|key| key.into_iter().map(joined).collect());
        let (columns, max_keys) = match by_key {
            Some(columns) => (
                columns,
                MAX_KEYS.min(table.row_count().unwrap_or(usize::MAX) / ROWS_PER_LOOKUP),
            ),
            None => (0..table.columns.len()).find_map(|at| Some((vec![joined(at)?], table.max_lookups(at)?)))?,
        };
        Some(JoinKeys {
            columns,
            max_keys,
            filters: Mutex::default(),
        })
    }

    /// Adds the keys of a batch. Returns `None` if there are too many.
    fn add(&self, mut found: KeyValues, batch: &RecordBatch) -> Option<KeyValues> {
        for ((at, _), values) in self.columns.iter().zip(&mut found.columns) {
            for row in 0..batch.num_rows() {
                let value = ScalarValue::try_from_array(batch.column(*at), row).ok()?;
                let size = value.size();
                if !value.is_null() && values.insert(value) {
                    found.bytes += size;
                }
                if values.len() > self.max_keys || found.bytes > MAX_KEY_BYTES {
                    return None;
                }
            }
        }
        // The scan reads every combination of the columns' values.
        let keys = found.columns.iter().map(HashSet::len).fold(1, usize::saturating_mul);
        (keys <= self.max_keys).then_some(found)
    }

    fn to_filters(&self, found: KeyValues) -> Vec<Expr> {
        let lists = self.columns.iter().zip(found.columns).map(|((_, name), values)| {
            // Sorted, so that the order of the rows is the same in each execution.
            let mut values = Vec::from_iter(values);
            values.sort_by(|one, other| one.partial_cmp(other).expect("a column has one type"));
            ident(name).in_list(values.into_iter().map(lit).collect(), false)
        });
        lists.collect()
    }
}

fn position(expression: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expression.downcast_ref::<Column>().map(Column::index)
}

/// Traces an output column to a scan and its name there, through operators that treat each row on its own.
fn scanned_column(plan: &PlanRef, at: usize) -> Option<(&Scan, String)> {
    if let Some(scan) = plan.downcast_ref::<Scan>() {
        Some((scan, scan.schema().field(at).name().clone()))
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        scanned_column(projection.input(), position(&projection.expr()[at].expr)?)
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>().filter(|it| it.fetch().is_none()) {
        scanned_column(filter.input(), filter.projection().as_ref().map_or(at, |kept| kept[at]))
    } else {
        scanned_column(plan.downcast_ref::<CooperativeExec>()?.input(), at)
    }
}

impl DisplayAs for JoinKeysExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_build_side {
            true => f.write_str("Collect join keys"),
            false => write!(f, "Look up join keys, if at most {}", self.keys.max_keys),
        }
    }
}

impl ExecutionPlan for JoinKeysExec {
    fn name(&self) -> &str {
        "JoinKeys"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&PlanRef> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Planned<TreeNodeRecursion>,
    ) -> Planned<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<PlanRef>) -> Planned<PlanRef> {
        let input = children.remove(0);
        Ok(Arc::new(JoinKeysExec {
            input,
            ..(*self).clone()
        }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Planned<SendableRecordBatchStream> {
        let JoinKeysExec { input, keys, .. } = self.clone();
        if !self.is_build_side {
            let scan = stream::once(async move {
                match (keys.filters.lock().take(), input.downcast_ref::<Scan>()) {
                    (Some(filters), Some(scan)) => scan.narrowed(&filters).execute(partition, context),
                    _ => input.execute(partition, context),
                }
            });
            return Ok(Box::pin(RecordBatchStreamAdapter::new(
                self.schema(),
                scan.try_flatten(),
            )));
        }
        assert_eq!(partition, 0, "a build side with several partitions would lose keys");
        // A recursive query runs its join again for each step.
        *keys.filters.lock() = None;
        let mut batches = input.execute(partition, context)?;
        let mut found = Some(KeyValues {
            columns: vec![HashSet::new(); keys.columns.len()],
            bytes: 0,
        });
        let collecting = stream::poll_fn(move |cx| {
            batches.poll_next_unpin(cx).map(|next| {
                match (&next, found.take()) {
                    (Some(Ok(batch)), Some(so_far)) => found = keys.add(so_far, batch),
                    (None, Some(all)) => *keys.filters.lock() = Some(keys.to_filters(all)),
                    _ => {}
                }
                next
            })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), collecting)))
    }
}
