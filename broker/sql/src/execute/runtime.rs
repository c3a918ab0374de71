//! The execution context of one query.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder, TaskContext};
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::eliminate_outer_join::EliminateOuterJoin;
use datafusion::optimizer::{Optimizer, OptimizerRule};
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::prelude::SessionConfig;
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use values::{Session, Type, Value};

use super::cancellable::{self, Cancellable};
use super::evaluate::Evaluator;
use super::lower_scalar::{Lowering, short_circuit_conditions};
use super::program::OuterColumnValues;
use super::spill::plan::SpillRule;
use super::{arrays, guard, in_order, spill};
use crate::cancellation::Cancellation;
use crate::job::Job;
use crate::tree::{ColumnId, Relation, Scalar};
use crate::{Fault, Result, pushdown};

/// How often a waiting subquery checks whether its query was canceled.
const CANCELLATION_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Runtime {
    pub(crate) session: Session,
    /// See [`Job::is_generic`].
    pub(crate) is_generic: bool,
    /// Building it takes longer than a whole lookup, which does not need it.
    state: LazyLock<SessionState, Box<dyn FnOnce() -> SessionState + Send>>,
    pub(crate) cancellation: Cancellation,
    pub(super) copy_batch_rows: Arc<AtomicUsize>,
    memory: MemoryReservation,
    live_arrays: Mutex<Vec<(Weak<dyn Array>, MemoryReservation)>>,
    program_count: AtomicUsize,
}

impl Runtime {
    pub(crate) fn new(session: Session, job: &Job) -> Arc<Self> {
        let owned = job.clone();
        Arc::new(Runtime {
            session,
            is_generic: job.is_generic,
            state: LazyLock::new(Box::new(move || Runtime::build_state(&owned))),
            cancellation: job.cancellation.clone(),
            copy_batch_rows: job.copy_batch_rows.clone(),
            memory: MemoryConsumer::new("Values").register(&job.shared.environment.memory_pool),
            live_arrays: Mutex::default(),
            program_count: AtomicUsize::new(0),
        })
    }

    fn build_state(job: &Job) -> SessionState {
        let (mut environment, cancellation) = (job.shared.environment.clone(), job.cancellation.clone());
        let mut rules = PhysicalOptimizer::new().rules;
        // Remove two rules that inline projections, even pinned ones, into filters, which can take exponential time.
        let mut logical_rules = Optimizer::new().rules;
        logical_rules.retain(|rule| rule.name() != EliminateOuterJoin::new().name());
        rules.retain(|rule| !rule.name().starts_with("FilterPushdown"));
        rules.insert(0, Arc::new(in_order::PreserveOrderRule));
        // This rule would undo the order that `Relation::optimized` chose.
        logical_rules.retain(|rule| rule.name() != EliminateCrossJoin::new().name());
        // Use one DataFusion partition, which keeps a topic's record order. Scans still decode on all threads.
        let mut config = SessionConfig::new().with_target_partitions(1);
        if let Some(space) = job.spill_space.get() {
            (config, environment) = spill::configure(config, &environment, space);
            rules.insert(1, Arc::new(SpillRule::MergeJoins));
            rules.push(Arc::new(SpillRule::SortGroups));
        }
        let logical_rules = logical_rules
            .into_iter()
            .map(|rule| Arc::new(Cancellable(rule, cancellation.clone())) as _)
            .collect();
        let rules = rules
            .into_iter()
            .flat_map(|rule| [rule, Arc::new(cancellation.clone())])
            .collect();
        let state = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(environment);
        state
            .with_optimizer_rules(logical_rules)
            .with_physical_optimizer_rules(rules)
            .build()
    }

    /// Plans a relation that uses no outer columns.
    pub(crate) async fn plan(self: &Arc<Self>, relation: &Relation) -> Result<Arc<dyn ExecutionPlan>> {
        self.plan_with(relation, OuterColumnValues::default()).await
    }

    async fn plan_with(
        self: &Arc<Self>,
        relation: &Relation,
        parameters: OuterColumnValues,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let plan = Lowering {
            runtime: self,
            parameters,
        }
        .lower_relation(&relation.optimized())?;
        // The analyzer is skipped: it would apply DataFusion's type coercions.
        let plan = self.state.optimizer().optimize(plan, &*self.state, |_, _| {})?;
        let plan = cancellable::wrap_joins(
            short_circuit_conditions(pushdown::push_down_top_n(plan)?)?,
            &self.cancellation,
        )?;
        let physical = self
            .state
            .query_planner()
            .create_physical_plan(&plan, &*self.state)
            .await?;
        Ok(guard::add_resource_guards(
            pushdown::push_down_join_keys(physical)?,
            self,
        )?)
    }

    pub(crate) fn execute(&self, physical: Arc<dyn ExecutionPlan>) -> Result<SendableRecordBatchStream> {
        Ok(execute_stream(physical, self.state.task_ctx())?)
    }

    /// Evaluates an expression without columns.
    pub(crate) fn eval_constant(self: &Arc<Self>, scalar: &Scalar) -> Result<Value> {
        self.eval_with_parameters(scalar, &OuterColumnValues::default())
    }

    pub(crate) fn eval_with_parameters(
        self: &Arc<Self>,
        scalar: &Scalar,
        parameters: &OuterColumnValues,
    ) -> Result<Value> {
        let unbound = || Fault::Unsupported.because("this expression must be a constant");
        let column = |id: ColumnId, _: Type| parameters.get(&id).cloned().ok_or_else(unbound);
        Evaluator::new(self, &column).evaluate(scalar)
    }

    /// The value of `LIMIT` or `OFFSET`.
    pub(super) fn eval_limit_or_offset(
        self: &Arc<Self>,
        scalar: &Scalar,
        parameters: &OuterColumnValues,
        clause: &str,
    ) -> Result<Option<usize>> {
        match self.eval_with_parameters(scalar, parameters)? {
            Value::Int(count) if count < 0 => Err(Fault::Data.because(format!("{clause} must not be negative"))),
            // Clamp the value, so that `OFFSET` plus `LIMIT` cannot overflow.
            Value::Int(count) => Ok(Some(count.min(i64::MAX / 4) as usize)),
            _ => Ok(None),
        }
    }

    /// Passes a subquery's rows to `each`, until that returns false. It blocks, because expressions are evaluated synchronously.
    pub(super) fn for_each_row(
        self: &Arc<Self>,
        relation: &Relation,
        parameters: OuterColumnValues,
        mut each: impl FnMut(Vec<Value>) -> Result<bool>,
    ) -> Result<()> {
        let work = async {
            let mut batches = self.execute(self.plan_with(relation, parameters).await?)?;
            while let Some(batch) = batches.try_next().await? {
                self.cancellation.check()?;
                for row in 0..batch.num_rows() {
                    let columns = batch.columns().iter().zip(&relation.columns);
                    if !each(
                        columns
                            .map(|(array, it)| arrays::get(array, it.of, row))
                            .collect::<Result<_>>()?,
                    )? {
                        return Ok(());
                    }
                }
            }
            Ok(())
        };
        let watched = async {
            let mut work = Box::pin(work);
            loop {
                self.cancellation.check()?;
                if let Ok(result) = tokio::time::timeout(CANCELLATION_INTERVAL, &mut work).await {
                    return result;
                }
            }
        };
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(watched))
    }

    /// Returns a task context with this batch size, or with the default size if `None`.
    pub(super) fn task_context(&self, batch_rows: Option<usize>) -> Arc<TaskContext> {
        let context = TaskContext::from(&*self.state);
        Arc::new(match batch_rows {
            Some(rows) => context.with_session_config(self.state.config().clone().with_batch_size(rows)),
            None => context,
        })
    }

    /// Returns an empty reservation in the shared query memory pool.
    pub(crate) fn reservation(&self) -> MemoryReservation {
        self.live_arrays.lock().retain(|(array, _)| array.strong_count() > 0);
        self.memory.new_empty()
    }

    /// Keeps the reservation for a computed array until the array is dropped.
    pub(super) fn attach_reservation(&self, array: &ArrayRef, memory: MemoryReservation) {
        if memory.size() > 0 {
            self.live_arrays.lock().push((Arc::downgrade(array), memory));
        }
    }

    pub(super) fn next_program_number(&self) -> usize {
        self.program_count.fetch_add(1, Ordering::Relaxed)
    }
}
