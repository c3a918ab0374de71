//! Adds cancellation checks to DataFusion's optimizers, and to joins that return few rows.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result as Planned;
use datafusion::logical_expr::{
    ColumnarValue, JoinType, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;

use crate::cancellation::Cancellation;
use crate::tree::ByAddress;

#[derive(Debug)]
pub(super) struct Cancellable<T>(pub(super) T, pub(super) Cancellation);

impl OptimizerRule for Cancellable<Arc<dyn OptimizerRule + Send + Sync>> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Planned<Transformed<LogicalPlan>> {
        self.1.check()?;
        self.0.rewrite(plan, config)
    }
}

/// Checks for cancellation between the other physical optimizer rules.
impl PhysicalOptimizerRule for Cancellation {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Planned<Arc<dyn ExecutionPlan>> {
        self.check()?;
        Ok(plan)
    }

    fn name(&self) -> &str {
        "check_cancellation"
    }

    fn schema_check(&self) -> bool {
        false
    }
}

/// Makes the join conditions of an optimized plan fail after a cancellation.
pub(super) fn wrap_joins(plan: LogicalPlan, cancellation: &Cancellation) -> Planned<LogicalPlan> {
    let signature = Signature::any(1, Volatility::Immutable);
    let function = ScalarUDF::from(ByAddress(Arc::new(Cancellable(signature, cancellation.clone()))));
    let checked = plan.transform_down(|plan| match plan {
        LogicalPlan::Join(mut join) => {
            // Always check semi and anti joins: they visit all pairs with equal keys without returning them.
            let is_semi = join.join_type != JoinType::Inner && !join.join_type.is_outer();
            let filter = join.filter.take().or(is_semi.then(|| lit(true)));
            join.filter = filter.map(|filter| function.call(vec![filter]));
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    });
    Ok(checked?.data)
}

/// Returns its argument unchanged, or fails if the query is canceled.
impl ScalarUDFImpl for ByAddress<Cancellable<Signature>> {
    fn name(&self) -> &str {
        "unless_canceled"
    }

    fn signature(&self) -> &Signature {
        &self.0.0
    }

    fn return_type(&self, given: &[DataType]) -> Planned<DataType> {
        Ok(given.first().cloned().unwrap_or(DataType::Null))
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        self.0.1.check()?;
        Ok(called.args[0].clone())
    }
}
