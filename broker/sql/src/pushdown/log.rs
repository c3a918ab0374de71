//! Narrows a topic scan using predicates on partition, offset and timestamp.
//!
//! Producers can set arbitrary timestamps. A scan can therefore start at the first record that is new enough, but
//! cannot stop at the first that is too new.

use std::fmt;
use std::ops::Range;

use datafusion::logical_expr::Operator;
use values::Value;

use super::predicate::{Comparison, Predicate};
use crate::read::RecordPart;

/// Bounds on the partition, offset and timestamp of matching records.
#[derive(Debug, Default)]
pub(crate) struct ScanBounds {
    partition: IntBounds,
    offset: IntBounds,
    time: IntBounds,
}

/// An inclusive range of integers.
#[derive(Debug, Default)]
struct IntBounds {
    min: Option<i64>,
    max: Option<i64>,
    /// The sorted values of an `IN` list, which restricts the range further.
    in_list: Option<Vec<i64>>,
}

impl ScanBounds {
    pub(super) fn from_predicates(terms: &[Predicate<'_>]) -> Self {
        let mut bounds = ScanBounds::default();
        for Predicate { part, comparison } in terms {
            match part {
                RecordPart::Partition => bounds.partition.narrow(comparison, 1),
                RecordPart::Offset => bounds.offset.narrow(comparison, 1),
                // From microseconds to milliseconds.
                RecordPart::Timestamp => bounds.time.narrow(comparison, 1_000),
                _ => None,
            };
        }
        bounds
    }

    pub(crate) fn min_timestamp(&self) -> Option<i64> {
        self.time.min.filter(|since| *since > 0)
    }

    pub(crate) fn contains_timestamp(&self, timestamp: i64) -> bool {
        self.time.contains(timestamp)
    }

    /// Returns the part of each partition's `available` range to read. `time_offsets` has each partition's offset for
    /// the minimum timestamp.
    pub(crate) fn offset_ranges_to_read(
        &self,
        available: &[Range<i64>],
        time_offsets: &[i64],
    ) -> Vec<(i32, Range<i64>)> {
        let end = self.offset.max.map_or(i64::MAX, |max| max.saturating_add(1));
        let each = available.iter().zip(0..).map(|(available, partition)| {
            let from = self.offset.min.max(time_offsets.get(partition as usize).copied());
            (
                partition,
                available.start.max(from.unwrap_or(0))..available.end.min(end),
            )
        });
        each.filter(|(partition, offsets)| self.partition.contains(i64::from(*partition)) && !offsets.is_empty())
            .collect()
    }
}

impl IntBounds {
    /// Intersects the range with a comparison, whose values are first divided by `unit`.
    fn narrow(&mut self, comparison: &Comparison, unit: i64) -> Option<()> {
        let number = |value: &Value| match value {
            Value::Int(number) => Some(number.div_euclid(unit)),
            _ => None,
        };
        // A rounded bound must stay inclusive.
        let step = i64::from(unit == 1);
        let (min, max) = match comparison {
            Comparison::Compare(Operator::Eq, value) => (number(value), number(value)),
            Comparison::Compare(Operator::GtEq, value) => (number(value), None),
            Comparison::Compare(Operator::LtEq, value) => (None, number(value)),
            Comparison::Compare(Operator::Gt, value) => (number(value)?.checked_add(step), None),
            Comparison::Compare(Operator::Lt, value) => (None, number(value)?.checked_sub(step)),
            Comparison::OneOf(values) => {
                let mut in_list = values.iter().map(number).collect::<Option<Vec<_>>>()?;
                in_list.sort_unstable();
                let in_list = self.in_list.insert(in_list);
                (in_list.first().copied(), in_list.last().copied())
            }
            _ => return None,
        };
        self.min = self.min.max(min);
        self.max = self.max.into_iter().chain(max).min();
        Some(())
    }

    fn contains(&self, number: i64) -> bool {
        self.min.is_none_or(|min| number >= min)
            && self.max.is_none_or(|max| number <= max)
            && self
                .in_list
                .as_ref()
                .is_none_or(|in_list| in_list.binary_search(&number).is_ok())
    }
}

impl fmt::Display for ScanBounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for (name, span) in [
            ("partition", &self.partition),
            ("offset", &self.offset),
            ("timestamp", &self.time),
        ] {
            parts.extend(span.min.map(|min| format!("{name} >= {min}")));
            parts.extend(span.max.map(|max| format!("{name} <= {max}")));
        }
        match parts.is_empty() {
            true => f.write_str("all records"),
            false => write!(f, "records with {}", parts.join(" and ")),
        }
    }
}
