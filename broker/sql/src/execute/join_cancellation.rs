//! Makes joins cancellable. DataFusion yields only where it reads rows, and a join can compute for hours on a few of them.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Weak};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as Planned;
use datafusion::logical_expr::{
    ColumnarValue, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coop::CooperativeExec;

use crate::Fault;

/// For joins that give few rows: in an optimized plan, has their conditions fail once `awaited` is gone.
pub(crate) fn watch(plan: LogicalPlan, awaited: &Weak<()>) -> Planned<LogicalPlan> {
    let function = ScalarUDF::from(WhileAwaited {
        signature: Signature::any(1, Volatility::Immutable),
        awaited: awaited.clone(),
    });
    let watched = plan.transform_down_with_subqueries(|plan| match plan {
        LogicalPlan::Join(mut join) => {
            join.filter = join.filter.take().map(|filter| function.call(vec![filter]));
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    });
    Ok(watched?.data)
}

/// For those that give many: has them pause between their rows.
pub(crate) fn pause(steps: Arc<dyn ExecutionPlan>) -> Planned<Arc<dyn ExecutionPlan>> {
    let pausing = steps.transform_up(|step| match step.name().ends_with("JoinExec") {
        true => Ok(Transformed::yes(
            Arc::new(CooperativeExec::new(step)) as Arc<dyn ExecutionPlan>
        )),
        false => Ok(Transformed::no(step)),
    });
    Ok(pausing?.data)
}

/// Its argument, as long as somebody waits for the answer.
#[derive(Debug)]
struct WhileAwaited {
    signature: Signature,
    awaited: Weak<()>,
}

impl ScalarUDFImpl for WhileAwaited {
    fn name(&self) -> &str {
        "while_awaited"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Planned<DataType> {
        Ok(given.first().cloned().unwrap_or(DataType::Null))
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        match self.awaited.strong_count() {
            0 => Err(Fault::Cancelled.because("the query was canceled").into()),
            _ => Ok(called.args[0].clone()),
        }
    }
}

impl PartialEq for WhileAwaited {
    fn eq(&self, other: &Self) -> bool {
        self.awaited.ptr_eq(&other.awaited)
    }
}

impl Eq for WhileAwaited {}

impl Hash for WhileAwaited {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.name().hash(hasher);
    }
}
