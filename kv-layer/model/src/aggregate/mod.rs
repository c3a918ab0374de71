//! Aggregation: count, sum, average, minimum and maximum per group, and random samples.
//!
//! [`Summary`] describes the aggregation, [`Groups`] computes it row by row, and [`Sample`] keeps a random subset of rows.

mod accumulator;
mod sample;

#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use accumulator::Accumulator;
pub use sample::Sample;

use crate::{Column, Error, Found, KvRow, Picker, Result, Value};

/// The most groups, and so the most distinct values.
const MAX_GROUPS: usize = 100_000;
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

/// What the rows of a group are equal in. Groups are sorted as rows are.
#[derive(Debug, PartialEq, Eq)]
struct Key(Vec<Value>);

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        let fields = self.0.iter().zip(&other.0);
        let mut fields = fields.map(|(one, other)| Found::from(one).order(&other.into()));
        fields.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A summary in the making.
#[derive(Debug)]
pub struct Groups<'s> {
    summary: &'s Summary,
    picker: Picker,
    /// Each with the number of its rows.
    groups: BTreeMap<Key, (u64, Vec<Accumulator>)>,
    bytes: usize,
}

impl<'s> Groups<'s> {
    /// That of no rows.
    pub fn new(summary: &'s Summary) -> Self {
        let columns = summary.group.iter().chain(summary.measures().map(|(_, column)| column));
        let whole = summary.group.is_empty().then(|| (Key(Vec::new()), empty(summary)));
        Groups {
            summary,
            picker: Picker::new(columns.map(|column| &column.field)),
            groups: whole.into_iter().collect(),
            bytes: 0,
        }
    }

    /// Counts a row in.
    pub fn add(&mut self, row: &KvRow) -> Result<()> {
        let mut values = match self.values(row) {
            Ok(values) => values,
            Err(_) if self.summary.skip_invalid => return Ok(()),
            Err(error) => return Err(error),
        };
        let measured = values.split_off(self.summary.group.len());
        values.shrink_to_fit();
        let (count, accumulators) = self.groups.entry(Key(values)).or_insert_with_key(|key| {
            let group = empty(self.summary);
            self.bytes += key
                .0
                .iter()
                .map(|value| size_of::<Value>() + text_len(value))
                .sum::<usize>();
            self.bytes += size_of_val(&group.1[..]);
            group
        });
        *count += 1;
        for (accumulator, value) in accumulators.iter_mut().zip(measured) {
            self.bytes -= accumulator.text_len();
            accumulator.add(value);
            self.bytes += accumulator.text_len();
        }
        if self.groups.len() > MAX_GROUPS || self.bytes > MAX_BYTES {
            bail!(
                "the result exceeds {MAX_GROUPS} groups or distinct values, or {} MiB: narrow the condition, or page through the \
                 rows with select",
                MAX_BYTES >> 20
            );
        }
        Ok(())
    }

    /// What a row has at the fields of the group, and behind them at those that are measured.
    fn values(&self, row: &KvRow) -> Result<Vec<Value>> {
        let group = self.summary.group.iter().map(|column| (column, false));
        let measures = self.summary.measures();
        let measures = measures.map(|(measure, column)| (column, matches!(measure, Measure::Sum | Measure::Avg)));
        let value = |((column, is_added), found): ((&Column, bool), Found<'_>)| {
            let unfit = |needed: &str| Error::Invalid {
                field: Some(column.field.to_string()),
                reason: format!(
                    "row '{}' does not have a {needed} in field {}: rewrite the row, or query with skip_invalid",
                    String::from_utf8_lossy(&row.key),
                    column.field
                ),
            };
            let value = match found {
                Found::Null => Ok(column.missing.clone()),
                found => Value::scalar(found),
            };
            match value {
                Ok(Value::Bool(_) | Value::Text(_)) | Err(_) if is_added => Err(unfit("number")),
                value => value.map_err(|_| unfit("scalar value")),
            }
        };
        group
            .chain(measures)
            .zip(self.picker.pick(&row.value)?)
            .map(value)
            .collect()
    }

    /// A JSON list of the groups in their order, each a list of what [`Summary::columns`] names.
    pub fn into_json(self) -> Result<String> {
        let mut text = String::from("[");
        for (place, (key, (count, accumulators))) in self.groups.into_iter().enumerate() {
            let mut columns: Vec<_> = key.0.iter().map(json).collect();
            columns.push(count.to_string());
            for accumulator in &accumulators {
                columns.push(accumulator.json()?);
            }
            text += &format!("{}[{}]", if place > 0 { "," } else { "" }, columns.join(","));
        }
        Ok(text + "]")
    }
}

fn empty(summary: &Summary) -> (u64, Vec<Accumulator>) {
    let mut accumulators: Vec<_> = summary
        .measures()
        .map(|(measure, _)| Accumulator::new(measure))
        .collect();
    accumulators.shrink_to_fit();
    (0, accumulators)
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
