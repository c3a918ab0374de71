//! Accumulators for the most common aggregates, which read arrays directly and keep all groups in one vector.
//!
//! Invariant: each returns what the row-wise aggregate of that name returns. DataFusion's own sums wrap around or reorder additions.

use std::fmt::Debug;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::datatypes::{Float64Type, Int64Type};
use datafusion::error::Result as Planned;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::scalar::ScalarValue;
use values::{Numeric, Type, Value};

use super::aggregate::cannot_spill;
use super::arrays::{self, unpack_numeric};
use super::generic_aggregates::GROUP_KEY;
use crate::cancellation::Cancellation;
use crate::{Fault, Result};

pub(super) trait TypedAccumulator: Accumulator + GroupsAccumulator {}

/// The accumulator for an aggregate, if it has one. Rows that `FILTER` rejects must be NULL.
pub(super) fn find(
    name: &str,
    of: Type,
    returns: Type,
    cancellation: &Cancellation,
) -> Option<Box<dyn TypedAccumulator>> {
    let create = match (name, of) {
        ("sum", Type::Int2 | Type::Int4 | Type::Int8) => States::<IntegerSum<false>>::boxed,
        ("avg", Type::Int2 | Type::Int4 | Type::Int8) => States::<IntegerSum<true>>::boxed,
        ("sum", Type::Numeric) => States::<NumericSum<false>>::boxed,
        ("avg", Type::Numeric) => States::<NumericSum<true>>::boxed,
        ("sum", Type::Float8) => States::<FloatSum>::boxed,
        ("avg", Type::Float4 | Type::Float8) => States::<FloatAverage>::boxed,
        ("min", Type::Float4 | Type::Float8) => States::<FloatExtreme<false>>::boxed,
        ("max", Type::Float4 | Type::Float8) => States::<FloatExtreme<true>>::boxed,
        ("min", Type::Numeric) => States::<NumericExtreme<false>>::boxed,
        ("max", Type::Numeric) => States::<NumericExtreme<true>>::boxed,
        _ if name == GROUP_KEY.name => States::<First>::boxed,
        _ => return None,
    };
    Some(create(returns, cancellation.clone()))
}

/// The state of one group.
trait State: Default + Debug + Send + Sync + 'static {
    /// Returns a function that adds a row of `column`, which is not NULL, to a state.
    fn adder(column: &dyn Array, returns: Type) -> impl Fn(&mut Self, usize) -> Result<()>;

    fn result(&self, returns: Type) -> Result<Value>;

    fn heap_bytes(&self) -> usize {
        0
    }
}

#[derive(Debug, Default)]
struct IntegerSum<const IS_AVERAGE: bool> {
    total: i128,
    count: i64,
}

impl<const IS_AVERAGE: bool> State for IntegerSum<IS_AVERAGE> {
    fn adder(column: &dyn Array, _: Type) -> impl Fn(&mut Self, usize) -> Result<()> {
        let integers = column.as_primitive::<Int64Type>().values();
        move |state, row| {
            state.total += i128::from(integers[row]);
            state.count += 1;
            Ok(())
        }
    }

    fn result(&self, returns: Type) -> Result<Value> {
        let total = Numeric::new(self.total, 0);
        Ok(match returns {
            _ if self.count == 0 => Value::Null,
            _ if IS_AVERAGE => total.divide(&self.count.into())?.into(),
            Type::Numeric => total.into(),
            _ => total.to_integer(returns)?.into(),
        })
    }
}

#[derive(Debug, Default)]
struct NumericSum<const IS_AVERAGE: bool> {
    total: Option<Numeric>,
    count: i64,
}

impl<const IS_AVERAGE: bool> State for NumericSum<IS_AVERAGE> {
    fn adder(column: &dyn Array, _: Type) -> impl Fn(&mut Self, usize) -> Result<()> {
        let numbers = column.as_binary::<i32>();
        move |state, row| {
            match (&mut state.total, unpack_numeric(numbers.value(row))) {
                (Some(total), next) => total.accumulate(&next),
                (total, first) => *total = Some(first),
            }
            state.count += 1;
            Ok(())
        }
    }

    fn result(&self, _: Type) -> Result<Value> {
        Ok(match &self.total {
            None => Value::Null,
            Some(total) if IS_AVERAGE => total.divide(&self.count.into())?.into(),
            Some(total) => total.clone().check_overflow()?.into(),
        })
    }

    fn heap_bytes(&self) -> usize {
        self.total.as_ref().map_or(0, Numeric::size)
    }
}

#[derive(Debug, Default)]
struct FloatSum(Option<f64>);

impl State for FloatSum {
    fn adder(column: &dyn Array, _: Type) -> impl Fn(&mut Self, usize) -> Result<()> {
        let floats = column.as_primitive::<Float64Type>().values();
        move |state, row| {
            let (total, next) = (state.0.unwrap_or(-0.0), floats[row]);
            check_overflow(*state.0.insert(total + next), total, next)
        }
    }

    fn result(&self, _: Type) -> Result<Value> {
        Ok(self.0.into())
    }
}

#[derive(Debug, Default)]
struct FloatAverage {
    count: f64,
    total: f64,
    /// The sum of squared deviations. PostgreSQL's `avg` fails if it overflows.
    squares: f64,
}

impl State for FloatAverage {
    fn adder(column: &dyn Array, _: Type) -> impl Fn(&mut Self, usize) -> Result<()> {
        let floats = column.as_primitive::<Float64Type>().values();
        move |state, row| {
            let (count, total, next) = (state.count, state.total, floats[row]);
            (state.count, state.total) = (count + 1.0, total + next);
            let deviation = next * state.count - state.total;
            state.squares += deviation * deviation / (state.count * count).max(1.0);
            check_overflow(state.total, total, next)?;
            check_overflow(state.squares, total, next)
        }
    }

    fn result(&self, _: Type) -> Result<Value> {
        Ok((self.count > 0.0).then(|| self.total / self.count).into())
    }
}

#[inline]
fn check_overflow(result: f64, total: f64, next: f64) -> Result<()> {
    match result.is_infinite() && total.is_finite() && next.is_finite() {
        true => Err(Fault::Data.with_code("22003", "value out of range: overflow")),
        false => Ok(()),
    }
}

/// Of equal values, the last wins. NaN is greater than all numbers.
#[derive(Debug, Default)]
struct FloatExtreme<const IS_MAX: bool>(Option<f64>);

impl<const IS_MAX: bool> State for FloatExtreme<IS_MAX> {
    fn adder(column: &dyn Array, _: Type) -> impl Fn(&mut Self, usize) -> Result<()> {
        let floats = column.as_primitive::<Float64Type>().values();
        move |state, row| {
            let (best, next) = (state.0.unwrap_or(floats[row]), floats[row]);
            let (low, high) = if IS_MAX { (best, next) } else { (next, best) };
            state.0 = Some(if low <= high || high.is_nan() { next } else { best });
            Ok(())
        }
    }

    fn result(&self, _: Type) -> Result<Value> {
        Ok(self.0.into())
    }
}

/// Of equal values, the last wins.
#[derive(Debug, Default)]
struct NumericExtreme<const IS_MAX: bool>(Option<Numeric>);

impl<const IS_MAX: bool> State for NumericExtreme<IS_MAX> {
    fn adder(column: &dyn Array, _: Type) -> impl Fn(&mut Self, usize) -> Result<()> {
        let numbers = column.as_binary::<i32>();
        move |state, row| {
            let next = unpack_numeric(numbers.value(row));
            let order = state.0.as_ref().map(|best| next.compare(best));
            if order.is_none_or(|order| if IS_MAX { order.is_ge() } else { order.is_le() }) {
                state.0 = Some(next);
            }
            Ok(())
        }
    }

    fn result(&self, _: Type) -> Result<Value> {
        Ok(self.0.clone().into())
    }

    fn heap_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Numeric::size)
    }
}

#[derive(Debug, Default)]
struct First {
    value: Value,
    heap_bytes: usize,
}

impl State for First {
    fn adder(column: &dyn Array, returns: Type) -> impl Fn(&mut Self, usize) -> Result<()> {
        move |state, row| {
            if state.value.is_null() {
                state.value = arrays::get(column, returns, row)?;
                state.heap_bytes = state.value.size() - size_of::<Value>();
            }
            Ok(())
        }
    }

    fn result(&self, _: Type) -> Result<Value> {
        Ok(self.value.clone())
    }

    fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }
}

#[derive(Debug)]
struct States<S> {
    groups: Vec<S>,
    heap_bytes: usize,
    returns: Type,
    cancellation: Cancellation,
}

impl<S: State> States<S> {
    fn boxed(returns: Type, cancellation: Cancellation) -> Box<dyn TypedAccumulator> {
        Box::new(Self {
            groups: Vec::new(),
            heap_bytes: 0,
            returns,
            cancellation,
        })
    }

    fn update(&mut self, column: &dyn Array, group_count: usize, group_of: impl Fn(usize) -> usize) -> Planned<()> {
        self.cancellation.check()?;
        self.groups.resize_with(group_count, S::default);
        let (add, nulls) = (S::adder(column, self.returns), column.nulls());
        for row in 0..column.len() {
            if nulls.is_some_and(|nulls| nulls.is_null(row)) {
                continue;
            }
            let state = &mut self.groups[group_of(row)];
            self.heap_bytes -= state.heap_bytes();
            add(state, row)?;
            self.heap_bytes += state.heap_bytes();
            // Only long values are slow to add.
            if state.heap_bytes() > 0 {
                self.cancellation.check()?;
            }
        }
        Ok(())
    }
}

impl<S: State> TypedAccumulator for States<S> {}

impl<S: State> Accumulator for States<S> {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Planned<()> {
        self.update(&*columns[0], 1, |_| 0)
    }

    fn evaluate(&mut self) -> Planned<ScalarValue> {
        let result = self.groups.first().unwrap_or(&S::default()).result(self.returns)?;
        Ok(arrays::literal(self.returns, &result)?)
    }

    fn size(&self) -> usize {
        GroupsAccumulator::size(self)
    }

    fn state(&mut self) -> Planned<Vec<ScalarValue>> {
        cannot_spill()
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Planned<()> {
        cannot_spill()
    }
}

impl<S: State> GroupsAccumulator for States<S> {
    fn update_batch(
        &mut self,
        columns: &[ArrayRef],
        groups: &[usize],
        _: Option<&BooleanArray>,
        count: usize,
    ) -> Planned<()> {
        self.update(&*columns[0], count, |row| groups[row])
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Planned<ArrayRef> {
        let groups = emit_to.take_needed(&mut self.groups);
        let mut results = arrays::Builder::new(self.returns, groups.len());
        for state in groups {
            self.cancellation.check()?;
            self.heap_bytes -= state.heap_bytes();
            results.push(&state.result(self.returns)?);
        }
        Ok(results.finish())
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<S>() + self.heap_bytes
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
