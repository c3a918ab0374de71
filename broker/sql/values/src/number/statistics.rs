//! Averages, variances and regressions of floats, by the algorithm of Youngs and Cramer.
//!
//! The order of operations affects rounding in the last digits, so the formulas must not be rearranged.

use super::float::checked;
use super::float_format::normalize_nan;
use crate::Type::{Float4, Float8, Int8};
use crate::{Accumulator, Aggregate, Call, Result, Value};

macro_rules! aggregates {
    ($($($name:literal)|+ => $finish:expr,)*; $($pair_name:literal => $pair_finish:expr,)*) => {&[
        $($(
            Aggregate::new($name, &[Float4], Float8, || start($finish)),
            Aggregate::new($name, &[Float8], Float8, || start($finish)),
        )+)*
        $(Aggregate::new($pair_name, &[Float8, Float8], Float8, || start($pair_finish)),)*
        Aggregate::new("regr_count", &[Float8, Float8], Int8, || Box::new(Count(0))),
    ]};
}

#[rustfmt::skip]
pub(super) const AGGREGATES: &[Aggregate] = aggregates![
    "avg" => |m| Some(m.y / m.n),
    "var_pop" => |m| Some(m.yy / m.n),
    "var_samp" | "variance" => |m| (m.n > 1.0).then(|| m.yy / (m.n - 1.0)),
    "stddev_pop" => |m| Some((m.yy / m.n).sqrt()),
    "stddev_samp" | "stddev" => |m| (m.n > 1.0).then(|| (m.yy / (m.n - 1.0)).sqrt()),
    ;
    "regr_sxx" => |m| Some(m.xx),
    "regr_syy" => |m| Some(m.yy),
    "regr_sxy" => |m| Some(m.xy),
    "regr_avgx" => |m| Some(m.x / m.n),
    "regr_avgy" => |m| Some(m.y / m.n),
    "covar_pop" => |m| Some(m.xy / m.n),
    "covar_samp" => |m| (m.n > 1.0).then(|| m.xy / (m.n - 1.0)),
    "corr" => |m| (m.xx != 0.0 && m.yy != 0.0).then(|| m.xy / (m.xx * m.yy).sqrt()),
    "regr_r2" => |m| (m.xx != 0.0).then(|| if m.yy == 0.0 { 1.0 } else { m.xy * m.xy / (m.xx * m.yy) }),
    "regr_slope" => |m| (m.xx != 0.0).then(|| m.xy / m.xx),
    "regr_intercept" => |m| (m.xx != 0.0).then(|| (m.y - m.x * m.xy / m.xx) / m.n),
];

/// The row count (`n`), the sums (`x`, `y`), and the sums of products of deviations from the means (`xx`, `yy`, `xy`).
/// An aggregate's first argument is `y`.
#[derive(Clone, Copy, Default)]
struct Moments {
    n: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

struct Statistic {
    moments: Moments,
    /// Computes the result. Called only if there is at least one row.
    finish: fn(&Moments) -> Option<f64>,
}

fn start(finish: fn(&Moments) -> Option<f64>) -> Box<dyn Accumulator> {
    let moments = Moments::default();
    Box::new(Statistic { moments, finish })
}

impl Accumulator for Statistic {
    fn add(&mut self, a: &[Value], _: &Call<'_>) -> Result<()> {
        let (y, x) = (a[0].float(), a.get(1).map_or(0.0, Value::float));
        let (old, new) = (self.moments, &mut self.moments);
        (new.n, new.x, new.y) = (old.n + 1.0, old.x + x, old.y + y);
        let (dx, dy, pairs) = (x * new.n - new.x, y * new.n - new.y, new.n * old.n);
        let grow = |sum: f64, product: f64, had_infinity: bool| {
            let sum = match a.len() {
                _ if old.n == 0.0 => product * 0.0 + 0.0,
                1 => sum + product / pairs,
                _ => sum + product * (1.0 / pairs),
            };
            checked(sum, had_infinity, true).map(|it| if it.is_infinite() { f64::NAN } else { it })
        };
        let infinite_x = old.x.is_infinite() || x.is_infinite();
        let infinite_y = old.y.is_infinite() || y.is_infinite();
        checked(new.x, infinite_x, true)?;
        checked(new.y, infinite_y, true)?;
        new.xx = grow(old.xx, dx * dx, infinite_x)?;
        new.yy = grow(old.yy, dy * dy, infinite_y)?;
        new.xy = grow(old.xy, dx * dy, infinite_x || infinite_y)?;
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        let moments = Some(&self.moments).filter(|it| it.n > 0.0);
        Ok(moments.and_then(self.finish).map(normalize_nan).into())
    }
}

struct Count(i64);

impl Accumulator for Count {
    fn add(&mut self, _: &[Value], _: &Call<'_>) -> Result<()> {
        self.0 += 1;
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(self.0.into())
    }
}
