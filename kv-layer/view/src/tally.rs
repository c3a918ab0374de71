//! The state of one group of a version-1 aggregate. It is stored as JSON in a header of the group's row, so integer sums stay exact.

use bytes::{Buf, BufMut};
use model::{Measure as AggregateFunction, Number};
use serde::{Deserialize, Serialize};

use crate::FormatError;
use crate::definition::Measure;
use crate::varint::{get_int, get_optional, put_int, put_optional};

const AMOUNT_BYTES: usize = 17;

/// What one source record adds to its group.
///
/// ```text
/// event   has a window u8 | window end i64 | amount... | group
/// amount  0 and 16 zeros if the field is missing, 1 and an i128, or 2, an f64 and 8 zeros
/// ```
#[derive(Debug)]
pub(crate) struct AggregateInput<'a> {
    pub(crate) window_end_ms: Option<i64>,
    /// The encoded [`Amount`] for each measure.
    amounts: &'a [[u8; AMOUNT_BYTES]],
    /// The fields that identify the group, as a JSON object.
    pub(crate) group: &'a [u8],
}

/// A numeric field value from a source record.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Amount {
    #[serde(rename = "i")]
    Integer(i128),
    #[serde(rename = "f")]
    Float(f64),
}

/// The running aggregates of one group.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tally {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) window_end_ms: Option<i64>,
    count: u64,
    measures: Vec<Accumulator>,
}

/// The state of one measure. Fewer than 2^63 integers of 64 bits cannot overflow the sum.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Accumulator {
    /// The number of records that had the field.
    n: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    integers: i128,
    /// The sum of the non-integers, and its Neumaier compensation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    floats: Option<(f64, f64)>,
    /// The minimum or maximum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    extreme: Option<Amount>,
}

fn is_zero(number: &i128) -> bool {
    *number == 0
}

/// JSON has no infinity.
fn clamp_to_finite(number: f64) -> f64 {
    number.clamp(f64::MIN, f64::MAX)
}

impl<'a> AggregateInput<'a> {
    /// Appends an event without its `group`, which the caller appends next.
    pub(crate) fn encode(window_end_ms: Option<i64>, amounts: impl Iterator<Item = Option<Number>>, out: &mut Vec<u8>) {
        out.put_u8(window_end_ms.is_some().into());
        out.put_i64(window_end_ms.unwrap_or_default());
        for amount in amounts {
            let (kind, bits) = match amount.map(|number| number.as_integer().ok_or(number.as_f64())) {
                None => (0, 0),
                Some(Ok(integer)) => (1, integer),
                Some(Err(float)) => (2, i128::from(float.to_bits()) << 64),
            };
            out.put_u8(kind);
            out.put_i128(bits);
        }
    }

    pub(crate) fn decode(mut bytes: &'a [u8], measures: usize) -> Result<Self, FormatError> {
        let (has_window, window_end_ms) = (bytes.try_get_u8()? != 0, bytes.try_get_i64()?);
        let amounts = bytes.split_off(..measures * AMOUNT_BYTES);
        let amounts = amounts.ok_or_else(|| FormatError("an event lacks some amounts".to_owned()))?;
        Ok(AggregateInput {
            window_end_ms: has_window.then_some(window_end_ms),
            amounts: amounts.as_chunks().0,
            group: bytes,
        })
    }
}

impl Amount {
    fn decode([kind, bits @ ..]: &[u8; AMOUNT_BYTES]) -> Option<Self> {
        let mut bits = &bits[..];
        match kind {
            1 => Some(Amount::Integer(bits.get_i128())),
            2 => Some(Amount::Float(clamp_to_finite(bits.get_f64()))),
            _ => None,
        }
    }

    fn as_f64(self) -> f64 {
        match self {
            Amount::Integer(integer) => integer as f64,
            Amount::Float(float) => float,
        }
    }

    fn is_less(self, other: Amount) -> bool {
        match (self, other) {
            (Amount::Integer(one), Amount::Integer(other)) => one < other,
            _ => self.as_f64() < other.as_f64(),
        }
    }

    fn to_json(self) -> String {
        match self {
            Amount::Integer(integer) => integer.to_string(),
            Amount::Float(float) => serde_json::Value::from(float).to_string(),
        }
    }
}

impl Tally {
    /// The compact form in which a replica keeps the tally in memory. It begins with the window's end.
    pub(crate) fn pack(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        // With its bytes swapped, a float with few digits is a small integer.
        let float = |float: f64| i128::from(float.to_bits().swap_bytes() as i64);
        put_optional(&mut out, self.window_end_ms);
        put_int(&mut out, self.count);
        for it in &self.measures {
            let n = it.n.into();
            let numbers: &[i128] = match (it.extreme, it.floats) {
                (None, None) => &[n, 0, it.integers],
                (None, Some((sum, lost))) => &[n, 1, it.integers, float(sum), float(lost)],
                (Some(Amount::Integer(extreme)), _) => &[n, 2, extreme],
                (Some(Amount::Float(extreme)), _) => &[n, 3, float(extreme)],
            };
            numbers.iter().for_each(|number| put_int(&mut out, *number));
        }
        out
    }

    pub(crate) fn unpack(mut bytes: &[u8]) -> Result<Self, FormatError> {
        let bytes = &mut bytes;
        let float = |bytes: &mut &[u8]| get_int(bytes).map(|bits: i64| f64::from_bits((bits as u64).swap_bytes()));
        let mut tally = Tally {
            window_end_ms: get_optional(bytes)?,
            count: get_int(bytes)?,
            measures: Vec::new(),
        };
        while !bytes.is_empty() {
            let mut it = Accumulator {
                n: get_int(bytes)?,
                ..Accumulator::default()
            };
            match get_int::<u8>(bytes)? {
                0 => it.integers = get_int(bytes)?,
                1 => (it.integers, it.floats) = (get_int(bytes)?, Some((float(bytes)?, float(bytes)?))),
                2 => it.extreme = Some(Amount::Integer(get_int(bytes)?)),
                _ => it.extreme = Some(Amount::Float(float(bytes)?)),
            }
            tally.measures.push(it);
        }
        Ok(tally)
    }

    pub(crate) fn add(&mut self, event: &AggregateInput<'_>, measures: &[Measure]) {
        self.window_end_ms = event.window_end_ms;
        self.count += 1;
        self.measures.resize_with(measures.len(), Accumulator::default);
        for ((accumulator, measure), amount) in self.measures.iter_mut().zip(measures).zip(event.amounts) {
            if let Some(amount) = Amount::decode(amount) {
                accumulator.add(measure.function, amount);
            }
        }
    }

    /// The group's row: the fields of the JSON object `group`, the count, and the measures.
    pub(crate) fn to_row_json(&self, group: &str, measures: &[Measure]) -> String {
        let mut row = group.strip_suffix('}').unwrap_or(group).to_owned();
        let comma = if row.len() > 1 { "," } else { "" };
        row += &format!("{comma}\"count\":{}", self.count);
        for (accumulator, measure) in self.measures.iter().zip(measures) {
            let value = accumulator
                .result(measure.function)
                .map_or("null".to_owned(), Amount::to_json);
            row += &format!(",{}:{value}", serde_json::Value::from(measure.column.as_str()));
        }
        row + "}"
    }
}

impl Accumulator {
    fn add(&mut self, function: AggregateFunction, amount: Amount) {
        self.n += 1;
        match (function, amount) {
            (AggregateFunction::Min, _) if self.extreme.is_none_or(|min| amount.is_less(min)) => {
                self.extreme = Some(amount)
            }
            (AggregateFunction::Max, _) if self.extreme.is_none_or(|max| max.is_less(amount)) => {
                self.extreme = Some(amount)
            }
            (AggregateFunction::Min | AggregateFunction::Max, _) => {}
            (_, Amount::Integer(integer)) => self.integers = self.integers.saturating_add(integer),
            (_, Amount::Float(float)) => {
                let (sum, compensation) = self.floats.unwrap_or_default();
                let total = clamp_to_finite(sum + float);
                let lost = match sum.abs() >= float.abs() {
                    true => (sum - total) + float,
                    false => (float - total) + sum,
                };
                self.floats = Some((total, clamp_to_finite(compensation + lost)));
            }
        }
    }

    fn result(&self, function: AggregateFunction) -> Option<Amount> {
        let sum = match self.floats {
            None => Amount::Integer(self.integers),
            Some((sum, compensation)) => Amount::Float(clamp_to_finite(self.integers as f64 + sum + compensation)),
        };
        match function {
            _ if self.n == 0 => None,
            AggregateFunction::Sum => Some(sum),
            AggregateFunction::Avg => Some(Amount::Float(sum.as_f64() / self.n as f64)),
            AggregateFunction::Min | AggregateFunction::Max => self.extreme,
        }
    }
}
