//! Aggregates that fold their rows into one value, and the exact averages and variances.

use super::numeric::Numeric;
use super::powers::sqrt_with_scale;
use super::{float, integer};
use crate::Type::{Bool, Float4, Float8, Int2, Int4, Int8, Numeric as N};
use crate::{Accumulator, Aggregate, Call, Result, Type, Value};

macro_rules! aggregates {
    ($($exact:ident),*; $($integer:ident),*; $($other:expr,)*) => {&[$(
        Aggregate::new("avg", &[$exact], N, || sums(false, |it| it.total.divide(&it.count.into()).map(Some))),
        Aggregate::new("var_pop", &[$exact], N, || sums(true, |it| it.variance(0))),
        Aggregate::new("var_samp", &[$exact], N, || sums(true, |it| it.variance(1))),
        Aggregate::new("variance", &[$exact], N, || sums(true, |it| it.variance(1))),
        Aggregate::new("stddev_pop", &[$exact], N, || sums(true, |it| it.deviation(0))),
        Aggregate::new("stddev_samp", &[$exact], N, || sums(true, |it| it.deviation(1))),
        Aggregate::new("stddev", &[$exact], N, || sums(true, |it| it.deviation(1))),
    )* $(
        Aggregate::new("bit_and", &[$integer], $integer, || fold(|x, y, _| Ok((x.int() & y.int()).into()))),
        Aggregate::new("bit_or", &[$integer], $integer, || fold(|x, y, _| Ok((x.int() | y.int()).into()))),
        Aggregate::new("bit_xor", &[$integer], $integer, || fold(|x, y, _| Ok((x.int() ^ y.int()).into()))),
    )* $($other,)*]};
}

#[rustfmt::skip]
pub(super) const AGGREGATES: &[Aggregate] = aggregates![
    Int2, Int4, Int8, N;
    Int2, Int4, Int8;
    Aggregate::new("sum", &[Int2], Int8, || fold(add_integers)),
    Aggregate::new("sum", &[Int4], Int8, || fold(add_integers)),
    Aggregate::new("sum", &[Int8], N, || sums(false, Sums::total)),
    Aggregate::new("sum", &[N], N, || sums(false, Sums::total)),
    Aggregate::new("sum", &[Float4], Float4, || fold(|x, y, of| float::add(x.float(), y.float(), of))),
    Aggregate::new("sum", &[Float8], Float8, || fold(|x, y, of| float::add(x.float(), y.float(), of))),
    Aggregate::new("bool_and", &[Bool], Bool, || fold(|x, y, _| Ok((x.bool() && y.bool()).into()))),
    Aggregate::new("every", &[Bool], Bool, || fold(|x, y, _| Ok((x.bool() && y.bool()).into()))),
    Aggregate::new("bool_or", &[Bool], Bool, || fold(|x, y, _| Ok((x.bool() || y.bool()).into()))),
];

/// An accumulator that starts with the first row and combines each later row with the running result.
struct FoldAccumulator {
    value: Value,
    combine: fn(&Value, &Value, Type) -> Result<Value>,
}

fn fold(combine: fn(&Value, &Value, Type) -> Result<Value>) -> Box<dyn Accumulator> {
    let value = Value::Null;
    Box::new(FoldAccumulator { value, combine })
}

impl Accumulator for FoldAccumulator {
    fn add(&mut self, a: &[Value], call: &Call<'_>) -> Result<()> {
        self.value = match &self.value {
            Value::Null => a[0].clone(),
            value => (self.combine)(value, &a[0], call.returns)?,
        };
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(self.value.clone())
    }
}

fn add_integers(x: &Value, y: &Value, of: Type) -> Result<Value> {
    integer::check_range(x.int().checked_add(y.int()), of).map(Value::Int)
}

struct Sums {
    count: i64,
    total: Numeric,
    squares: Option<Numeric>,
    /// Computes the result. Called only if there is at least one row.
    finish: fn(&Sums) -> Result<Option<Numeric>>,
}

fn sums(needs_squares: bool, finish: fn(&Sums) -> Result<Option<Numeric>>) -> Box<dyn Accumulator> {
    Box::new(Sums {
        count: 0,
        total: Numeric::ZERO,
        squares: needs_squares.then_some(Numeric::ZERO),
        finish,
    })
}

impl Sums {
    fn total(&self) -> Result<Option<Numeric>> {
        self.total.clone().check_overflow().map(Some)
    }

    /// `correction` is 1 for a sample, and 0 for a population.
    fn variance(&self, correction: i64) -> Result<Option<Numeric>> {
        let Some(squares) = self.squares.as_ref().filter(|_| self.count > correction) else {
            return Ok(None);
        };
        let (count, total) = (Numeric::from(self.count), &self.total);
        let spread = count.product(squares).sum(&total.product(total).negate());
        match spread.sign() {
            0 => Ok(Some(Numeric::ZERO)),
            _ => (spread.divide(&count.product(&(self.count - correction).into()))).map(Some),
        }
    }

    fn deviation(&self, correction: i64) -> Result<Option<Numeric>> {
        let root = |it: Numeric| {
            if it.is_finite() {
                sqrt_with_scale(&it, it.scale().into())
            } else {
                it
            }
        };
        Ok(self.variance(correction)?.map(root))
    }
}

impl Accumulator for Sums {
    fn add(&mut self, a: &[Value], _: &Call<'_>) -> Result<()> {
        let x = match &a[0] {
            Value::Int(integer) => &Numeric::from(*integer),
            other => other.numeric(),
        };
        self.count += 1;
        self.total = self.total.sum(x);
        if let Some(squares) = &mut self.squares {
            *squares = squares.sum(&x.product(x));
        }
        Ok(())
    }

    fn remove(&mut self, a: &[Value]) -> bool {
        // Only integers can be removed exactly: a `numeric` may have increased the scale of the total.
        let (Value::Int(integer), None) = (&a[0], &self.squares) else {
            return false;
        };
        self.count -= 1;
        self.total = self.total.sum(&Numeric::from(*integer).negate());
        true
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(if self.count == 0 { None } else { (self.finish)(self)? }.into())
    }

    fn size(&self) -> usize {
        self.total.size() + self.squares.as_ref().map_or(0, Numeric::size)
    }
}
