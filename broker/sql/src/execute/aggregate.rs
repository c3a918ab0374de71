//! Adapts row-wise aggregates to DataFusion, and adds `DISTINCT`, `ORDER BY`, `FILTER` and moving window frames to them.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::error::{DataFusionError, Result as Planned};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion::scalar::ScalarValue;
use values::{Aggregate, Call, Type, Value};

use super::typed_aggregates::{self, TypedAccumulator};
use super::{Runtime, arrays};
use crate::Result;
use crate::tree::{AggregateCall, ByAddress, Scalar, SortDirection};

/// A call of a row-wise aggregate. Its input columns are the arguments, the sort keys and the filter.
pub(super) struct RowwiseAgg {
    aggregate: &'static Aggregate,
    /// The types of the arguments and the sort keys.
    types: Vec<Type>,
    arguments: usize,
    returns: Type,
    is_distinct: bool,
    order: Vec<SortDirection>,
    runtime: Arc<Runtime>,
    signature: Signature,
}

/// The state of one group.
pub(super) struct Group {
    state: Box<dyn values::Accumulator>,
    /// If set, `state` is out of date and the result is recomputed from `rows`.
    is_stale: bool,
    /// Input rows, buffered if they must be sorted or can leave a window frame. Skipped rows are empty.
    rows: VecDeque<Vec<Value>>,
    row_bytes: usize,
}

impl RowwiseAgg {
    pub(super) fn new(
        aggregate: &'static Aggregate,
        call: &AggregateCall,
        operands: &[Scalar],
        returns: Type,
        runtime: &Arc<Runtime>,
    ) -> Self {
        let types: Vec<_> = operands[..operands.len() - 1]
            .iter()
            .map(|operand| operand.of)
            .collect();
        RowwiseAgg {
            aggregate,
            arguments: types.len() - call.order.len(),
            types,
            returns,
            is_distinct: call.is_distinct,
            order: call.order.clone(),
            runtime: runtime.clone(),
            signature: Signature::variadic_any(Volatility::Immutable),
        }
    }

    pub(super) fn into_udaf(self) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::from(ByAddress(Arc::new(self))))
    }

    fn call_context(&self) -> Call<'_> {
        Call {
            types: &self.types[..self.arguments],
            returns: self.returns,
            session: &self.runtime.session,
        }
    }

    pub(super) fn new_group(&self) -> Group {
        Group {
            state: (self.aggregate.start)(),
            is_stale: self.needs_sort(),
            rows: VecDeque::new(),
            row_bytes: 0,
        }
    }

    /// Loads input row `at` into `row`, which is left empty if the aggregate skips that row.
    fn read_row(&self, columns: &[ArrayRef], at: usize, row: &mut Vec<Value>) -> Result<()> {
        row.clear();
        let filter = columns[self.types.len()].as_boolean();
        if filter.is_valid(at)
            && filter.value(at)
            && columns[..self.aggregate.strict_arguments]
                .iter()
                .all(|it| it.is_valid(at))
        {
            for (column, of) in columns.iter().zip(&self.types) {
                row.push(arrays::get(column, *of, at)?);
            }
        }
        Ok(())
    }

    fn needs_sort(&self) -> bool {
        self.is_distinct || !self.order.is_empty()
    }

    /// Adds the arguments and sort keys of a row that passed the filter.
    pub(super) fn add_values(&self, group: &mut Group, row: &[Value]) -> Result<()> {
        let is_skipped = row[..self.aggregate.strict_arguments].iter().any(Value::is_null);
        self.add_row(group, if is_skipped { &[] } else { row }, false)
    }

    fn add_row(&self, group: &mut Group, row: &[Value], is_sliding: bool) -> Result<()> {
        self.runtime.cancellation.check()?;
        if is_sliding || (self.needs_sort() && !row.is_empty()) {
            group.row_bytes += row_bytes(row);
            group.rows.push_back(row.to_vec());
        }
        if !row.is_empty() && !group.is_stale {
            group.state.add(row, &self.call_context())?;
        }
        Ok(())
    }

    pub(super) fn result(&self, group: &Group) -> Result<Value> {
        if !group.is_stale {
            return Ok(group.state.result(&self.call_context())?);
        }
        self.runtime.cancellation.check()?;
        let mut rows: Vec<_> = group.rows.iter().filter(|row| !row.is_empty()).collect();
        if self.needs_sort() {
            rows.sort_by_cached_key(|row| self.sort_key(row));
        }
        if self.is_distinct {
            rows.dedup_by_key(|row| self.sort_key(row));
        }
        let mut state = (self.aggregate.start)();
        for row in rows {
            self.runtime.cancellation.check()?;
            state.add(&row[..self.arguments], &self.call_context())?;
        }
        Ok(state.result(&self.call_context())?)
    }

    fn sort_key(&self, row: &[Value]) -> Vec<u8> {
        let mut key = Vec::new();
        for (at, direction) in (self.arguments..).zip(&self.order) {
            append_sort_key(self.types[at], &row[at], *direction, &mut key);
        }
        if self.is_distinct {
            (0..self.arguments).for_each(|at| values::sort_key(self.types[at], &row[at], &mut key));
        }
        key
    }
}

/// Appends a key that sorts in this direction.
pub(super) fn append_sort_key(of: Type, value: &Value, direction: SortDirection, key: &mut Vec<u8>) {
    key.push(u8::from(value.is_null() != direction.nulls_first));
    let start = key.len();
    values::sort_key(of, value, key);
    if direction.is_descending {
        key[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

pub(super) fn row_bytes(row: &[Value]) -> usize {
    size_of::<Vec<Value>>() + row.iter().map(Value::size).sum::<usize>()
}

impl Group {
    pub(super) fn size(&self) -> usize {
        size_of::<Group>() + size_of_val(&*self.state) + self.state.size() + self.row_bytes
    }
}

impl ByAddress<RowwiseAgg> {
    fn typed_accumulator(&self) -> Option<Box<dyn TypedAccumulator>> {
        let of = self.types.first().filter(|_| !self.needs_sort())?;
        typed_aggregates::find(self.aggregate.name, *of, self.returns, &self.runtime.cancellation)
    }

    fn new_accumulator(&self, is_sliding: bool) -> Box<dyn Accumulator> {
        Box::new(SingleGroupAccumulator {
            call: self.clone(),
            group: self.new_group(),
            is_sliding,
        })
    }
}

impl AggregateUDFImpl for ByAddress<RowwiseAgg> {
    fn name(&self) -> &str {
        self.aggregate.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Planned<DataType> {
        Ok(arrays::storage_type(self.returns))
    }

    fn default_value(&self, _: &DataType) -> Planned<ScalarValue> {
        Ok(arrays::literal(self.returns, &self.result(&self.new_group())?)?)
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Planned<Box<dyn Accumulator>> {
        if let Some(typed) = self.typed_accumulator() {
            return Ok(typed);
        }
        Ok(self.new_accumulator(false))
    }

    fn create_sliding_accumulator(&self, _: AccumulatorArgs<'_>) -> Planned<Box<dyn Accumulator>> {
        Ok(self.new_accumulator(true))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs<'_>) -> Planned<Box<dyn GroupsAccumulator>> {
        if let Some(typed) = self.typed_accumulator() {
            return Ok(typed);
        }
        Ok(Box::new(MultiGroupAccumulator {
            call: self.clone(),
            groups: Vec::new(),
            bytes: 0,
        }))
    }
}

/// DataFusion asks for partial states only to spill them. A query that spills sorts its rows instead.
pub(super) fn cannot_spill<T>() -> Planned<T> {
    Err(DataFusionError::ResourcesExhausted(
        "aggregate states are not spilled".to_owned(),
    ))
}

/// The accumulator for a query without `GROUP BY`, or for one window partition.
struct SingleGroupAccumulator {
    call: ByAddress<RowwiseAgg>,
    group: Group,
    is_sliding: bool,
}

impl Accumulator for SingleGroupAccumulator {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Planned<()> {
        let mut row = Vec::new();
        for at in 0..columns[0].len() {
            self.call.read_row(columns, at, &mut row)?;
            self.call.add_row(&mut self.group, &row, self.is_sliding)?;
        }
        Ok(())
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Planned<()> {
        for row in self.group.rows.drain(..columns[0].len()) {
            self.group.row_bytes -= row_bytes(&row);
            self.group.is_stale = self.group.is_stale || !(row.is_empty() || self.group.state.remove(&row));
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.is_sliding
    }

    fn evaluate(&mut self) -> Planned<ScalarValue> {
        let result = self.call.result(&self.group)?;
        Ok(arrays::literal(self.call.returns, &result)?)
    }

    fn size(&self) -> usize {
        self.group.size()
    }

    fn state(&mut self) -> Planned<Vec<ScalarValue>> {
        cannot_spill()
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Planned<()> {
        cannot_spill()
    }
}

impl fmt::Debug for SingleGroupAccumulator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.call.aggregate.name)
    }
}

struct MultiGroupAccumulator {
    call: ByAddress<RowwiseAgg>,
    groups: Vec<Group>,
    bytes: usize,
}

impl GroupsAccumulator for MultiGroupAccumulator {
    fn update_batch(
        &mut self,
        columns: &[ArrayRef],
        groups: &[usize],
        _: Option<&BooleanArray>,
        count: usize,
    ) -> Planned<()> {
        while self.groups.len() < count {
            let group = self.call.new_group();
            self.bytes += group.size();
            self.groups.push(group);
        }
        let mut row = Vec::new();
        for (at, group) in groups.iter().enumerate() {
            let group = &mut self.groups[*group];
            self.bytes -= group.size();
            self.call.read_row(columns, at, &mut row)?;
            self.call.add_row(group, &row, false)?;
            self.bytes += group.size();
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Planned<ArrayRef> {
        let groups = emit_to.take_needed(&mut self.groups);
        let mut results = arrays::Builder::new(self.call.returns, groups.len());
        let memory = self.call.runtime.reservation();
        let mut freed = 0;
        for group in groups {
            self.bytes -= group.size();
            freed += group.size();
            results.push(&self.call.result(&group)?);
            // DataFusion has reserved memory for the states, but a result can be much larger.
            memory.try_resize(results.size().saturating_sub(freed))?;
        }
        Ok(results.finish())
    }

    fn size(&self) -> usize {
        self.bytes
    }

    fn state(&mut self, _: EmitTo) -> Planned<Vec<ArrayRef>> {
        cannot_spill()
    }

    fn merge_batch(&mut self, _: &[ArrayRef], _: &[usize], _: usize) -> Planned<()> {
        cannot_spill()
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Planned<Vec<ArrayRef>> {
        cannot_spill()
    }
}
