//! Aggregation: count, sum, average, minimum and maximum per group, and random samples.
//!
//! [`Summary`] describes the aggregation, [`Groups`] computes it row by row, and [`Sample`] keeps a random subset of rows.

mod accumulator;
mod groups;
mod input;
mod sample;
mod typed;

#[cfg(test)]
mod tests;

use std::fmt;

pub use groups::Groups;
pub use sample::Sample;

use crate::{Column, Value};

/// Memory limit for all groups of an aggregation, or for a sample.
const MAX_RESULT_BYTES: usize = 32 << 20;

/// An aggregate function over a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// The exact sum.
    Sum,
    /// The arithmetic mean.
    Avg,
    /// The minimum.
    Min,
    /// The maximum.
    Max,
}

impl Measure {
    /// All functions, in the order of their result columns.
    pub const ALL: [Measure; 4] = [Measure::Sum, Measure::Avg, Measure::Min, Measure::Max];

    /// The function's name in requests and result columns.
    pub fn word(self) -> &'static str {
        ["sum", "avg", "min", "max"][self as usize]
    }
}

/// An aggregation over the rows that match a query.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Summary {
    /// The `GROUP BY` columns. If empty, the result is a single group, even if no row matches.
    pub group: Vec<Column>,
    measured: [Vec<Column>; 4],
    /// Skip rows in which a field has the wrong type, instead of failing.
    pub skip_invalid: bool,
}

impl Summary {
    /// The columns that this function aggregates.
    pub fn measured(&self, measure: Measure) -> &[Column] {
        &self.measured[measure as usize]
    }

    /// Mutable version of [`Summary::measured`].
    pub fn measured_mut(&mut self, measure: Measure) -> &mut Vec<Column> {
        &mut self.measured[measure as usize]
    }

    fn measures(&self) -> impl Iterator<Item = (Measure, &Column)> {
        let of = |measure| self.measured(measure).iter().map(move |column| (measure, column));
        Measure::ALL.into_iter().flat_map(of)
    }

    /// The names of the result columns, such as `city`, `count`, `sum(age)`.
    pub fn columns(&self) -> Vec<String> {
        let group = self.group.iter().map(|column| column.field.to_string());
        let measures = self.measures();
        let measures = measures.map(|(measure, column)| format!("{}({})", measure.word(), column.field));
        group.chain(["count".to_owned()]).chain(measures).collect()
    }
}

/// Formats the aggregation step of a query plan.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let computed = self.columns()[self.group.len()..].join(", ");
        write!(f, "computes {computed}")?;
        if !self.group.is_empty() {
            write!(f, " for each {}", Column::text(&self.group))?;
        }
        f.write_str(" where the rows are")
    }
}

fn heap_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Number(number) => number.heap_bytes(),
        _ => 0,
    }
}
