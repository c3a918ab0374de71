//! Which records of a topic can meet the conditions: by their partitions, offsets and times.
//!
//! Producers give records any time. So reading can begin at the first record that is new enough, and cannot end at one that is too new.

use std::fmt;
use std::ops::Range;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;

use super::predicate::{Comparison, Predicate};
use crate::read::RecordPart;

/// Where records may lie.
#[derive(Debug, Default)]
pub(crate) struct Bounds {
    partition: Span,
    offset: Span,
    time: Span,
}

/// Whole numbers from one to another, both included.
#[derive(Debug, Default)]
struct Span {
    least: Option<i64>,
    most: Option<i64>,
    /// Only these, in order.
    among: Option<Vec<i64>>,
}

impl Bounds {
    pub(super) fn of(terms: &[Predicate<'_>]) -> Self {
        let mut bounds = Bounds::default();
        for Predicate { part, ask } in terms {
            match part {
                RecordPart::Partition => bounds.partition.narrow(ask, 1),
                RecordPart::Offset => bounds.offset.narrow(ask, 1),
                // From microseconds to milliseconds.
                RecordPart::Timestamp => bounds.time.narrow(ask, 1_000),
                _ => None,
            };
        }
        bounds
    }

    /// The time before which no record is wanted.
    pub(crate) fn since(&self) -> Option<i64> {
        self.time.least.filter(|since| *since > 0)
    }

    pub(crate) fn has_time(&self, timestamp: i64) -> bool {
        self.time.has(timestamp)
    }

    /// What is to be read of partitions that hold these offsets; `in_time`: where those begin that are new enough.
    pub(crate) fn offsets(&self, held: &[Range<i64>], in_time: &[i64]) -> Vec<(i32, Range<i64>)> {
        let end = self.offset.most.map_or(i64::MAX, |most| most.saturating_add(1));
        let each = held.iter().zip(0..).map(|(held, partition)| {
            let from = self.offset.least.max(in_time.get(partition as usize).copied());
            (partition, held.start.max(from.unwrap_or(0))..held.end.min(end))
        });
        each.filter(|(partition, offsets)| self.partition.has(i64::from(*partition)) && !offsets.is_empty())
            .collect()
    }
}

impl Span {
    /// `unit`: what the condition's values are divided by.
    fn narrow(&mut self, ask: &Comparison, unit: i64) -> Option<()> {
        let number = |value: &ScalarValue| match value {
            ScalarValue::Int64(number) => number.map(|number| number.div_euclid(unit)),
            _ => None,
        };
        // A rounded bound cannot be excluded.
        let step = i64::from(unit == 1);
        let (least, most) = match ask {
            Comparison::Compare(Operator::Eq, value) => (number(value), number(value)),
            Comparison::Compare(Operator::GtEq, value) => (number(value), None),
            Comparison::Compare(Operator::LtEq, value) => (None, number(value)),
            Comparison::Compare(Operator::Gt, value) => (number(value)?.checked_add(step), None),
            Comparison::Compare(Operator::Lt, value) => (None, number(value)?.checked_sub(step)),
            Comparison::OneOf(values) => {
                let mut among = values.iter().map(number).collect::<Option<Vec<_>>>()?;
                among.sort_unstable();
                let among = self.among.insert(among);
                (among.first().copied(), among.last().copied())
            }
            _ => return None,
        };
        self.least = self.least.max(least);
        self.most = self.most.into_iter().chain(most).min();
        Some(())
    }

    fn has(&self, number: i64) -> bool {
        self.least.is_none_or(|least| number >= least)
            && self.most.is_none_or(|most| number <= most)
            && self
                .among
                .as_ref()
                .is_none_or(|among| among.binary_search(&number).is_ok())
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut said = Vec::new();
        for (name, span) in [
            ("partition", &self.partition),
            ("offset", &self.offset),
            ("timestamp", &self.time),
        ] {
            said.extend(span.least.map(|least| format!("{name} >= {least}")));
            said.extend(span.most.map(|most| format!("{name} <= {most}")));
        }
        match said.is_empty() {
            true => f.write_str("all records"),
            false => write!(f, "records with {}", said.join(" and ")),
        }
    }
}
