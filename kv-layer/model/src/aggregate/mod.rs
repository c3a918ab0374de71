//! Aggregation: count, sum, average, minimum and maximum per group, and random samples.
//!
//! [`Summary`] describes the aggregation, [`Groups`] computes it row by row, and [`Sample`] keeps a random subset of rows.

mod accumulator;
mod groups;
mod sample;

#[cfg(test)]
mod tests;

use std::fmt;

pub use groups::Groups;
pub use sample::Sample;

use crate::{Column, Value};

/// The most bytes of what is kept of all groups, or of a sample.
const MAX_BYTES: usize = 32 << 20;

/// What is computed of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// The sum of its numbers: exact, if they are whole.
    Sum,
    /// Their mean.
    Avg,
    /// The least value.
    Min,
    /// The greatest value.
    Max,
}

impl Measure {
    /// All, in the order in which answers have them.
    pub const ALL: [Measure; 4] = [Measure::Sum, Measure::Avg, Measure::Min, Measure::Max];

    /// What it is asked for by.
    pub fn word(self) -> &'static str {
        ["sum", "avg", "min", "max"][self as usize]
    }
}

/// What is wanted of the rows that a search finds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Summary {
    /// Rows that are equal in these are one group. Without any all rows are, also if there are none.
    pub group: Vec<Column>,
    measured: [Vec<Column>; 4],
    /// Rows that have something else than is needed at a field are left out instead of reported.
    pub skip_invalid: bool,
}

impl Summary {
    /// The fields of which this is computed.
    pub fn measured(&self, measure: Measure) -> &[Column] {
        &self.measured[measure as usize]
    }

    /// The same, to be changed.
    pub fn measured_mut(&mut self, measure: Measure) -> &mut Vec<Column> {
        &mut self.measured[measure as usize]
    }

    fn measures(&self) -> impl Iterator<Item = (Measure, &Column)> {
        let of = |measure| self.measured(measure).iter().map(move |column| (measure, column));
        Measure::ALL.into_iter().flat_map(of)
    }

    /// What an answer has of each group: `city`, `count`, `sum(age)`.
    pub fn columns(&self) -> Vec<String> {
        let group = self.group.iter().map(|column| column.field.to_string());
        let measures = self.measures();
        let measures = measures.map(|(measure, column)| format!("{}({})", measure.word(), column.field));
        group.chain(["count".to_owned()]).chain(measures).collect()
    }
}

/// The line that explains it.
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

fn json(value: &Value) -> String {
    serde_json::Value::from(value).to_string()
}

fn text_len(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        _ => 0,
    }
}
