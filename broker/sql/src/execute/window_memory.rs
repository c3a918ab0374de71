//! A window function may keep all rows that it is given. So they count until it has ended.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as Planned;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures_util::StreamExt;

type Step = Arc<dyn ExecutionPlan>;

/// The same steps, with one that counts before each window.
pub(super) fn count(steps: Step) -> Planned<Step> {
    let counted = steps.transform_up(|step| {
        if !step.name().ends_with("WindowAggExec") {
            return Ok(Transformed::no(step));
        }
        step.map_children(|rows| Ok(Transformed::yes(Arc::new(Kept(rows)) as Step)))
    });
    Ok(counted?.data)
}

#[derive(Debug)]
struct Kept(Step);

impl DisplayAs for Kept {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Kept {
    fn name(&self) -> &str {
        "Kept"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Step> {
        vec![&self.0]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Planned<TreeNodeRecursion>,
    ) -> Planned<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Step>) -> Planned<Step> {
        Ok(Arc::new(Kept(children.pop().unwrap_or_else(|| self.0.clone()))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Planned<SendableRecordBatchStream> {
        let memory = MemoryConsumer::new("Window").register(context.memory_pool());
        let batches = self.0.execute(partition, context)?.map(move |batch| -> Planned<_> {
            let batch = batch?;
            // Each row also gets a result, even one without columns.
            let results = batch.num_rows() * size_of::<u64>();
            memory.try_grow(results + batch.columns().iter().map(size).sum::<usize>())?;
            Ok(batch)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.0.schema(), batches)))
    }
}

/// The bytes of a column, without those of others that it shares its buffers with.
fn size(column: &ArrayRef) -> usize {
    let own = column.to_data().get_slice_memory_size();
    own.unwrap_or_else(|_| column.get_array_memory_size())
}
