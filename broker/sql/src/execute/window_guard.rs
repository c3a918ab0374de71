//! Adds memory accounting and per-row cancellation checks to window functions. DataFusion has neither.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result as Planned;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::function::{AccumulatorArgs, ExpressionArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::window_state::WindowAggState;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, PartitionEvaluator, Signature, WindowFunctionDefinition, WindowUDF,
    WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::scalar::ScalarValue;

use super::Runtime;
use crate::cancellation::Cancellation;
use crate::tree::{ByAddress, WindowCall};

/// Wraps a window function, or its state for one partition.
#[derive(Debug)]
struct ResourceGuarded<T> {
    inner: T,
    cancellation: Cancellation,
    results: Arc<MemoryReservation>,
    /// The number of rows that get a copy of an aggregate's result. Set only if the frame is the whole partition, where
    /// the result is computed once.
    copies: Option<usize>,
}

pub(super) fn with_resource_guard(
    function: WindowFunctionDefinition,
    call: &WindowCall,
    runtime: &Runtime,
) -> WindowFunctionDefinition {
    let guard = ResourceGuarded {
        inner: (),
        cancellation: runtime.cancellation.clone(),
        results: Arc::new(runtime.reservation()),
        copies: (call.frame.start_bound.is_unbounded() && call.frame.end_bound.is_unbounded()).then_some(0),
    };
    match function {
        WindowFunctionDefinition::AggregateUDF(it) => {
            Arc::new(AggregateUDF::from(ByAddress(Arc::new(guard.wrap(it))))).into()
        }
        WindowFunctionDefinition::WindowUDF(it) if it.name().ends_with("_value") || call.ignores_nulls => {
            Arc::new(WindowUDF::from(ByAddress(Arc::new(guard.wrap(it))))).into()
        }
        // The other functions need no guard: they take constant time per row and never duplicate a value.
        WindowFunctionDefinition::WindowUDF(_) => function,
    }
}

impl<T> ResourceGuarded<T> {
    fn wrap<U>(&self, inner: U) -> ResourceGuarded<U> {
        ResourceGuarded {
            inner,
            cancellation: self.cancellation.clone(),
            results: self.results.clone(),
            copies: self.copies,
        }
    }

    fn reserve_result(&self, result: ScalarValue, copies: usize) -> Planned<ScalarValue> {
        self.cancellation.check()?;
        if matches!(result, ScalarValue::Utf8(_) | ScalarValue::Binary(_)) {
            self.results
                .try_grow((result.size() - size_of::<ScalarValue>()) * copies)?;
        }
        Ok(result)
    }
}

impl AggregateUDFImpl for ByAddress<ResourceGuarded<Arc<AggregateUDF>>> {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, given: &[DataType]) -> Planned<Vec<DataType>> {
        self.inner.coerce_types(given)
    }

    fn return_type(&self, given: &[DataType]) -> Planned<DataType> {
        self.inner.return_type(given)
    }

    fn default_value(&self, of: &DataType) -> Planned<ScalarValue> {
        self.inner.default_value(of)
    }

    fn accumulator(&self, arguments: AccumulatorArgs<'_>) -> Planned<Box<dyn Accumulator>> {
        Ok(Box::new(self.wrap(self.inner.accumulator(arguments)?)))
    }

    fn create_sliding_accumulator(&self, arguments: AccumulatorArgs<'_>) -> Planned<Box<dyn Accumulator>> {
        Ok(Box::new(self.wrap(self.inner.create_sliding_accumulator(arguments)?)))
    }
}

impl Accumulator for ResourceGuarded<Box<dyn Accumulator>> {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Planned<()> {
        self.copies = self.copies.map(|rows| rows + columns[0].len());
        self.inner.update_batch(columns)
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Planned<()> {
        self.inner.retract_batch(columns)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn evaluate(&mut self) -> Planned<ScalarValue> {
        let (result, copies) = (self.inner.evaluate()?, self.copies.as_mut().map_or(1, std::mem::take));
        self.reserve_result(result, copies)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Planned<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Planned<()> {
        self.inner.merge_batch(states)
    }
}

impl WindowUDFImpl for ByAddress<ResourceGuarded<Arc<WindowUDF>>> {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn expressions(&self, arguments: ExpressionArgs<'_>) -> Vec<Arc<dyn PhysicalExpr>> {
        self.inner.expressions(arguments)
    }

    fn field(&self, arguments: WindowUDFFieldArgs<'_>) -> Planned<FieldRef> {
        self.inner.field(arguments)
    }

    fn partition_evaluator(&self, arguments: PartitionEvaluatorArgs<'_>) -> Planned<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(self.wrap(self.inner.partition_evaluator_factory(arguments)?)))
    }
}

impl PartitionEvaluator for ResourceGuarded<Box<dyn PartitionEvaluator>> {
    fn evaluate(&mut self, values: &[ArrayRef], range: &Range<usize>) -> Planned<ScalarValue> {
        let result = self.inner.evaluate(values, range)?;
        self.reserve_result(result, 1)
    }

    fn memoize(&mut self, state: &mut WindowAggState) -> Planned<()> {
        self.inner.memoize(state)
    }

    fn get_range(&self, row: usize, rows: usize) -> Planned<Range<usize>> {
        self.inner.get_range(row, rows)
    }

    fn is_causal(&self) -> bool {
        self.inner.is_causal()
    }

    fn supports_bounded_execution(&self) -> bool {
        self.inner.supports_bounded_execution()
    }

    fn uses_window_frame(&self) -> bool {
        self.inner.uses_window_frame()
    }
}
