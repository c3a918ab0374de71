//! Keeps the row order that PostgreSQL's users rely on: `UNION ALL` returns its inputs one after another, and a subquery's
//! `ORDER BY` holds for an aggregate over it.
//!
//! It also keeps every plan to one partition, so that aggregates never merge partial states.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result as Planned;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, OrderingRequirements, Partitioning, PhysicalExpr,
};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures_util::{StreamExt, TryStreamExt, stream};

type PlanRef = Arc<dyn ExecutionPlan>;

/// Runs before DataFusion's rules, which remove sorts that no operator requires.
#[derive(Debug)]
pub(super) struct PreserveOrderRule;

impl PhysicalOptimizerRule for PreserveOrderRule {
    fn optimize(&self, plan: PlanRef, _: &ConfigOptions) -> Planned<PlanRef> {
        let kept = plan.transform_up(|node| {
            let (inputs, order) = match node.downcast_ref::<SortExec>() {
                Some(sort) if sort.fetch().is_none() => {
                    // DataFusion would move the sort below a join, to its larger side.
                    let sorted = node.clone().map_children(|input| {
                        Ok(match input.exists(|it| Ok(it.is::<HashJoinExec>()))? {
                            true => Transformed::yes(in_order(input.schema(), vec![input], None)),
                            false => Transformed::no(input),
                        })
                    })?;
                    (vec![sorted.data], Some(sort.expr().clone().into()))
                }
                None if node.is::<UnionExec>() => (node.children().into_iter().cloned().collect(), None),
                _ => return Ok(Transformed::no(node)),
            };
            Ok(Transformed::yes(in_order(node.schema(), inputs, order)))
        });
        Ok(kept?.data)
    }

    fn name(&self) -> &str {
        "keep_order"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn in_order(schema: SchemaRef, inputs: Vec<PlanRef>, order: Option<OrderingRequirements>) -> PlanRef {
    let properties = Arc::new(PlanProperties::new(
        EquivalenceProperties::new(schema),
        Partitioning::UnknownPartitioning(1),
        EmissionType::Incremental,
        Boundedness::Bounded,
    ));
    Arc::new(PreserveOrderExec {
        inputs,
        order,
        properties,
    })
}

#[derive(Debug, Clone)]
struct PreserveOrderExec {
    inputs: Vec<PlanRef>,
    order: Option<OrderingRequirements>,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for PreserveOrderExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for PreserveOrderExec {
    fn name(&self) -> &str {
        "InOrder"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&PlanRef> {
        self.inputs.iter().collect()
    }

    fn required_input_distribution(&self) -> Vec<Distribution> {
        vec![Distribution::SinglePartition; self.inputs.len()]
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.order.clone(); self.inputs.len()]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Planned<TreeNodeRecursion>,
    ) -> Planned<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<PlanRef>) -> Planned<PlanRef> {
        Ok(Arc::new(PreserveOrderExec {
            inputs,
            ..(*self).clone()
        }))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Planned<SendableRecordBatchStream> {
        let (streams, schema) = (
            stream::iter(self.inputs.clone()).map(move |it| it.execute(0, context.clone())),
            self.schema(),
        );
        // The inputs can differ in names and nullability.
        let batches = streams.try_flatten().map(move |batch| {
            let (_, columns, rows) = batch?.into_parts();
            let options = RecordBatchOptions::new().with_row_count(Some(rows));
            Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
