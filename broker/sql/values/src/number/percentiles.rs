//! The ordered-set aggregates. Their rows arrive sorted.

use super::float_format::normalize_nan;
use crate::Type::{AnyArray, AnyElement, Array, Float8, Interval};
use crate::{Accumulator, Aggregate, Call, Error, Result, Type, Value, compare};

#[rustfmt::skip]
pub(super) const AGGREGATES: &[Aggregate] = &[
    ordered_set_aggregate("percentile_cont", &[Float8, Float8], Float8, || new_accumulator(percentile_cont)),
    ordered_set_aggregate("percentile_cont", &[Float8, Interval], Interval, || new_accumulator(percentile_cont)),
    ordered_set_aggregate("percentile_cont", &[Array(&Float8), Float8], Array(&Float8), || new_accumulator(percentile_cont)),
    ordered_set_aggregate("percentile_cont", &[Array(&Float8), Interval], Array(&Interval), || new_accumulator(percentile_cont)),
    ordered_set_aggregate("percentile_disc", &[Float8, AnyElement], AnyElement, || new_accumulator(percentile_disc)),
    ordered_set_aggregate("percentile_disc", &[Array(&Float8), AnyElement], AnyArray, || new_accumulator(percentile_disc)),
    ordered_set_aggregate("mode", &[AnyElement], AnyElement, || Box::<Mode>::default()),
];

const fn ordered_set_aggregate(
    name: &'static str,
    arguments: &'static [Type],
    returns: Type,
    start: fn() -> Box<dyn Accumulator>,
) -> Aggregate {
    Aggregate::new(name, arguments, returns, start)
        .strict_in(0)
        .ordered_set()
}

/// Computes a percentile of sorted, non-empty rows.
type PercentileFn = fn(&[Value], f64, &Call<'_>) -> Result<Value>;

struct Percentile {
    fractions: Value,
    rows: Vec<Value>,
    bytes: usize,
    pick: PercentileFn,
}

fn new_accumulator(pick: PercentileFn) -> Box<dyn Accumulator> {
    Box::new(Percentile {
        fractions: Value::Null,
        rows: Vec::new(),
        bytes: 0,
        pick,
    })
}

impl Percentile {
    fn at(&self, fraction: &Value, call: &Call<'_>) -> Result<Value> {
        match fraction {
            Value::Float(it) if !(0.0..=1.0).contains(it) => Err(Error::new(
                "22003",
                format!("percentile value {it} is not between 0 and 1"),
            )),
            _ if fraction.is_null() || self.rows.is_empty() => Ok(Value::Null),
            Value::Array(fractions) => {
                let mut bytes = 0;
                let each = fractions.iter().map(|it| {
                    let value = self.at(it, call)?;
                    bytes += value.size();
                    call.session.check_size(bytes).map(|()| value)
                });
                each.collect::<Result<_>>().map(Value::Array)
            }
            _ => (self.pick)(&self.rows, fraction.float(), call),
        }
    }
}

impl Accumulator for Percentile {
    fn add(&mut self, a: &[Value], _: &Call<'_>) -> Result<()> {
        if self.fractions.is_null() {
            self.fractions = a[0].clone();
        }
        if !a[1].is_null() {
            self.bytes += a[1].size();
            self.rows.push(a[1].clone());
        }
        Ok(())
    }

    fn result(&self, call: &Call<'_>) -> Result<Value> {
        super::require_sortable(call.types[1])?;
        self.at(&self.fractions, call)
    }

    fn size(&self) -> usize {
        self.bytes
    }
}

fn percentile_disc(rows: &[Value], fraction: f64, _: &Call<'_>) -> Result<Value> {
    Ok(rows[((fraction * rows.len() as f64).ceil() as usize).saturating_sub(1)].clone())
}

fn percentile_cont(rows: &[Value], fraction: f64, call: &Call<'_>) -> Result<Value> {
    let position = fraction * (rows.len() - 1) as f64;
    match (&rows[position.floor() as usize], &rows[position.ceil() as usize]) {
        (exact, _) if position.fract() == 0.0 => Ok(exact.clone()),
        (Value::Float(low), Value::Float(high)) => Ok(normalize_nan(low + position.fract() * (high - low)).into()),
        (low, high) => {
            let operate = |name: &str, right: Type, arguments: [Value; 2]| {
                let (types, returns) = (&[Interval, right][..], Interval);
                let operator = crate::functions().find(|it| it.name == name && it.signature.arguments == types);
                let operator = operator.ok_or_else(|| Error::unsupported(format!("interval {name} {right}")))?;
                (operator.body)(
                    &arguments,
                    &Call {
                        types,
                        returns,
                        ..*call
                    },
                )
            };
            let distance = operate("-", Interval, [high.clone(), low.clone()])?;
            let part = operate("*", Float8, [distance, position.fract().into()])?;
            operate("+", Interval, [part, low.clone()])
        }
    }
}

/// The state of `mode`: the longest run of equal values so far, and the current run. The earlier run wins a tie.
#[derive(Default)]
struct Mode {
    best: (Value, u64),
    current: (Value, u64),
    bytes: usize,
}

impl Accumulator for Mode {
    fn add(&mut self, a: &[Value], call: &Call<'_>) -> Result<()> {
        if a[0].is_null() {
            return Ok(());
        } else if compare(call.returns, &a[0], &self.current.0).is_ne() {
            self.current = (a[0].clone(), 0);
            self.bytes = self.bytes.max(2 * a[0].size());
        }
        self.current.1 += 1;
        if self.current.1 > self.best.1 {
            self.best = self.current.clone();
        }
        Ok(())
    }

    fn result(&self, call: &Call<'_>) -> Result<Value> {
        super::require_sortable(call.returns)?;
        Ok(self.best.0.clone())
    }

    fn size(&self) -> usize {
        self.bytes
    }
}
