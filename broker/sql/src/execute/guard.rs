//! Bounds memory that DataFusion's operators allocate but do not account for.
//!
//! Batches are sized in rows, so a join or a set-returning function can copy one long value thousands of times. A guard
//! on each input first reserves memory for a full batch of the widest row. If that reservation is large, the guard also
//! lowers the batch size that the query will use if it restarts.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as Planned;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, StandardWindowExpr, WindowExpr, WindowUDFExpr};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, InputOrderMode, PlanProperties};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::Runtime;
use crate::tree::ByAddress;

/// The initial batch size of operators that copy values of variable length.
pub(crate) const INITIAL_COPY_BATCH_ROWS: usize = 256;
/// The factor by which a restart lowers the batch size.
const BATCH_SHRINK_FACTOR: usize = 16;

type PlanRef = Arc<dyn ExecutionPlan>;

#[derive(Debug, Clone, Copy)]
enum GuardKind {
    /// Wraps an operator, and runs it with this batch size (`None` for the default).
    Output(Option<usize>),
    /// The input of a join or unnest operator, which may fill a batch of `rows` rows with copies of one input row.
    Copied { rows: usize, splits_batches: bool },
    /// The input of a window operator, which may buffer all rows.
    Buffered,
}

/// A plan node that guards `input` as `role` specifies. It also checks for cancellation and yields to other queries.
#[derive(Debug, Clone)]
struct ResourceGuardExec {
    input: PlanRef,
    role: GuardKind,
    runtime: ByAddress<Runtime>,
}

pub(super) fn add_resource_guards(plan: PlanRef, runtime: &Arc<Runtime>) -> Planned<PlanRef> {
    let guard = |input, role| {
        let runtime = ByAddress(runtime.clone());
        Ok(Transformed::yes(
            Arc::new(ResourceGuardExec { input, role, runtime }) as PlanRef
        ))
    };
    let guarded = plan.transform_up(|node| {
        // By default a filter buffers thousands of rows, regardless of their size.
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            return Ok(Transformed::yes(Arc::new(filter.with_batch_size(1)?) as PlanRef));
        } else if node
            .downcast_ref::<BoundedWindowAggExec>()
            .is_some_and(only_numbers_rows)
        {
            return guard(node, GuardKind::Output(None));
        } else if node.name().ends_with("WindowAggExec") {
            return node.map_children(|input| guard(input, GuardKind::Buffered));
        } else if !node.name().ends_with("JoinExec") && node.name() != "UnnestExec" {
            return Ok(Transformed::no(node));
        } else if !node.children().into_iter().any(has_variable_width) {
            return guard(node, GuardKind::Output(None));
        }
        let rows = runtime.copy_batch_rows.load(Ordering::Relaxed);
        // All joins except hash joins pair a left row with a whole right batch.
        let mut splits = [false, node.name() != "HashJoinExec"].into_iter();
        let node = node.map_children(|input| {
            let splits_batches = splits.next() == Some(true);
            guard(input, GuardKind::Copied { rows, splits_batches })
        })?;
        guard(node.data, GuardKind::Output(Some(rows)))
    });
    Ok(guarded?.data)
}

impl DisplayAs for ResourceGuardExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for ResourceGuardExec {
    fn name(&self) -> &str {
        "Guard"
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
        Ok(Arc::new(ResourceGuardExec {
            input,
            ..(*self).clone()
        }))
    }

    fn execute(&self, partition: usize, _: Arc<TaskContext>) -> Planned<SendableRecordBatchStream> {
        let (role, runtime, memory) = (self.role, self.runtime.clone(), self.runtime.reservation());
        let context = runtime.task_context(if let GuardKind::Output(rows) = role { rows } else { None });
        let batches = self.input.execute(partition, context)?.map(move |batch| -> Planned<_> {
            let (batch, mut max_rows) = (batch?, usize::MAX);
            runtime.cancellation.check()?;
            match role {
                GuardKind::Output(_) => {}
                // The window adds a result to each row, even if the row has no columns.
                GuardKind::Buffered => {
                    memory.try_grow(
                        batch.num_rows() * size_of::<u64>() + batch.columns().iter().map(size).sum::<usize>(),
                    )?;
                }
                GuardKind::Copied { rows, splits_batches } => {
                    let bytes = max_copied_bytes(&batch, rows);
                    if bytes > runtime.session.max_value_bytes / BATCH_SHRINK_FACTOR {
                        runtime
                            .copy_batch_rows
                            .fetch_min(rows.div_ceil(BATCH_SHRINK_FACTOR), Ordering::Relaxed);
                    }
                    memory.try_resize(bytes.max(memory.size()))?;
                    max_rows = if splits_batches { rows } else { max_rows };
                }
            }
            Ok(stream::iter(split(batch, max_rows)))
        });
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(
            self.schema(),
            batches.try_flatten(),
        ))))
    }
}

/// `row_number` over sorted input, as in `DISTINCT ON`, keeps no rows.
fn only_numbers_rows(window: &BoundedWindowAggExec) -> bool {
    let is_row_number = |call: &Arc<dyn WindowExpr>| {
        let call = call.as_any().downcast_ref::<StandardWindowExpr>();
        let call = call.and_then(|it| it.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>());
        call.is_some_and(|it| it.fun().name() == "row_number")
    };
    window.input_order_mode == InputOrderMode::Sorted && window.window_expr().iter().all(is_row_number)
}

fn has_variable_width(node: &PlanRef) -> bool {
    (node.schema().fields().iter()).any(|it| matches!(it.data_type(), DataType::Utf8 | DataType::Binary))
}

/// An upper bound on the bytes that an output batch of `rows` rows copies from `batch`.
fn max_copied_bytes(batch: &RecordBatch, rows: usize) -> usize {
    let (mut widths, mut copies) = (vec![0; batch.num_rows()], vec![rows; batch.num_rows()]);
    for column in batch.columns() {
        let (sums, offsets) = match column.data_type() {
            DataType::Utf8 => (&mut widths, column.as_string::<i32>().offsets()),
            DataType::Binary => (&mut widths, column.as_binary::<i32>().offsets()),
            // A row's whole list is unnested at once.
            DataType::List(_) => (&mut copies, column.as_list::<i32>().offsets()),
            _ => continue,
        };
        sums.iter_mut()
            .zip(offsets.lengths())
            .for_each(|(sum, length)| *sum += length);
    }
    widths
        .iter()
        .zip(copies)
        .map(|(width, copies)| width * copies)
        .max()
        .unwrap_or(0)
}

/// Splits a batch into copies, not slices, because DataFusion would account the whole batch for each slice.
fn split(batch: RecordBatch, max_rows: usize) -> impl Iterator<Item = Planned<RecordBatch>> {
    (0..batch.num_rows()).step_by(max_rows).map(move |start| {
        let rows = max_rows.min(batch.num_rows() - start);
        Ok(match rows == batch.num_rows() || batch.num_columns() == 0 {
            true => batch.slice(start, rows),
            false => take_record_batch(
                &batch,
                &UInt32Array::from_iter_values(start as u32..(start + rows) as u32),
            )?,
        })
    })
}

/// The size of a column in bytes, counting only its own slice of shared buffers.
pub(super) fn size(column: &ArrayRef) -> usize {
    let own = column.to_data().get_slice_memory_size();
    own.unwrap_or_else(|_| column.get_array_memory_size())
}
