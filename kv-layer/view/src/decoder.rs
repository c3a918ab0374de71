//! Turns a source record into an event, a key and an event time.
//!
//! Invariant: a version 1 definition gets the keys and rows that it always got. Version 2 also decodes registered keys,
//! the logical types of registered schemas, MongoDB's events, `__deleted`, and more forms of event times. For version 2,
//! the [`SchemaDecoder`] wraps its JSON in Connect's envelope.

use std::borrow::Cow;
use std::sync::Arc;

use jiff::Timestamp;
use model::Found;
use model::columns::bigdecimal::ToPrimitive;
use model::columns::{ColumnType, Columns, Datum, Scalar, parse_decimal};

use crate::debezium::{CHANGE_MARKS, DELETED_FIELD, UnwrapError, Unwrapper};
use crate::mapper::SchemaDecoder;
use crate::{DecodeError, Definition, Format, SourceRecord};

/// A numeric event time has the unit in which it is within this many seconds after 1970: from 1973 to 5138.
const PLAUSIBLE_SECONDS: std::ops::Range<i128> = 100_000_000..100_000_000_000;

/// What a record means for its key.
#[derive(Debug, PartialEq)]
pub(crate) enum SourceEvent<'r> {
    Row {
        json: Cow<'r, [u8]>,
        /// Whether a field is Debezium's placeholder for an unchanged value.
        has_unavailable: bool,
        /// The types in the record's own schema.
        columns: Option<Arc<Columns>>,
        position: SourcePosition,
    },
    Delete,
    Truncate(SourcePosition),
    Ignore,
}

/// Where a change is in its database's history.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SourcePosition {
    pub(crate) log: Option<u64>,
    pub(crate) time_ms: Option<i64>,
    pub(crate) table: Option<u64>,
    /// When the connector processed the change.
    pub(crate) sent_ms: Option<i64>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum SourceKey<'r> {
    /// The record's key, as it is stored.
    Raw(&'r [u8]),
    /// A decoded key, as clients write it.
    Text(Vec<u8>),
}

/// Decodes the records of one view's source.
#[derive(Debug)]
pub(crate) struct Decoder {
    version: u32,
    format: Format,
    has_envelope: bool,
    /// Whether the definition filters or groups by a mark of flattened change events, and so treats them as plain data.
    pub(crate) reads_marks: bool,
    unwrapper: Unwrapper,
}

impl Decoder {
    pub(crate) fn new(definition: &Definition) -> Self {
        let mut unwrapper = Unwrapper::new(definition.unwrap, definition.version);
        let clauses = definition.condition.iter().chain(&definition.group_by);
        let names = |mark: &str| clauses.clone().any(|it| it.contains(mark));
        unwrapper.applies_deleted_field &= !names(DELETED_FIELD);
        Decoder {
            reads_marks: CHANGE_MARKS.into_iter().any(names),
            version: definition.version,
            format: definition.format,
            has_envelope: definition.unwrap.is_some(),
            unwrapper,
        }
    }

    pub(crate) fn event<'r>(
        &self,
        record: &SourceRecord<'r>,
        decode: SchemaDecoder<'_>,
    ) -> Result<SourceEvent<'r>, DecodeError> {
        let json: Cow<'r, [u8]> = match (record.value, self.format) {
            (None, _) => return Ok(SourceEvent::Delete),
            (Some(value), Format::Bytes | Format::Json) => value.into(),
            (Some(value), Format::Schema) => Vec::from(decode(value)?).into(),
        };
        if self.has_envelope || (self.version >= 2 && self.format == Format::Schema) {
            return self.unwrapper.event(&json).map_err(invalid_envelope);
        }
        Ok(SourceEvent::Row {
            json,
            has_unavailable: false,
            columns: None,
            position: SourcePosition::default(),
        })
    }

    /// Call this after [`Self::event`], which finds out whether the key is from MongoDB.
    pub(crate) fn key<'r>(
        &self,
        record: &SourceRecord<'r>,
        decode: SchemaDecoder<'_>,
    ) -> Result<SourceKey<'r>, DecodeError> {
        let key = record.key.ok_or_else(|| invalid("the record has no key"))?;
        let flatten = |json: &[u8]| match self.unwrapper.key(json) {
            Ok(text) => Ok(SourceKey::Text(text.into_owned())),
            Err(error) => Err(invalid_envelope(error)),
        };
        let is_framed = self.format == Format::Schema && key.first() == Some(&0);
        match (is_framed, self.has_envelope) {
            (true, true) => flatten(&decode(key)?),
            (false, true) => flatten(key),
            // Binary integers begin with a zero byte too.
            (true, false) if self.version >= 2 => match decode(key).and_then(|json| flatten(&json)) {
                Err(DecodeError::Invalid(_)) => Ok(SourceKey::Raw(key)),
                decoded => decoded,
            },
            (_, false) => Ok(SourceKey::Raw(key)),
        }
    }

    /// `field` is the value of `--time-field`, if the view has one, and `ty` is its declared type.
    pub(crate) fn event_time(
        &self,
        record: &SourceRecord<'_>,
        field: Option<&Found<'_>>,
        ty: Option<ColumnType>,
    ) -> Result<Timestamp, DecodeError> {
        let time = match (field, self.version) {
            (None, _) if record.timestamp < 0 => return Err(invalid("the record has no timestamp")),
            (None, _) => Timestamp::from_millisecond(record.timestamp).ok(),
            (Some(Found::Number(ms)), ..2) => {
                (ms.to_string().parse().ok()).and_then(|ms| Timestamp::from_millisecond(ms).ok())
            }
            (Some(Found::Text(text)), ..2) => text.parse().ok(),
            (Some(Found::Number(number)), _) => time_of_number(&number.to_string(), ty),
            (Some(Found::Text(text)), _) => {
                (text.parse().ok()).or_else(|| instant(Scalar::TimestampTz(None).read_text(text)?))
            }
            _ => None,
        };
        time.ok_or_else(|| {
            invalid(match self.version {
                ..2 => "the event time must be milliseconds since 1970, or a time such as 2026-01-31T08:00:00Z",
                _ => {
                    "the event time must be a time such as 2026-01-31T08:00:00Z, or a number since 1970; before 1973, \
                     declare its unit, as in --columns 'FIELD timestamptz(3)'"
                }
            })
        })
    }

    /// See [`Unwrapper::columns`].
    pub(crate) fn columns(&self) -> Columns {
        self.unwrapper.columns()
    }
}

/// The unit is the declared one, or else the one that gives a plausible time. Zero needs none.
fn time_of_number(number: &str, ty: Option<ColumnType>) -> Option<Timestamp> {
    if let Some(scalar @ (Scalar::Date | Scalar::Timestamp(Some(_)) | Scalar::TimestampTz(Some(_)))) =
        ty.map(|it| it.scalar)
    {
        return instant(scalar.read(number)?);
    }
    // Seconds often have a fraction.
    let thousandths = match number.parse::<i64>() {
        Ok(whole) => i128::from(whole) * 1000,
        Err(_) => (parse_decimal(number)? * 1000_u32).to_i128()?,
    };
    let mut candidates = [0, 3, 6, 9].into_iter().map(|digits| thousandths / 10_i128.pow(digits));
    let ms = candidates.find(|ms| PLAUSIBLE_SECONDS.contains(&(ms / 1000)));
    Timestamp::from_millisecond(ms.or((thousandths == 0).then_some(0))?.try_into().ok()?).ok()
}

fn instant(datum: Datum<'_>) -> Option<Timestamp> {
    match datum {
        Datum::Timestamp(micros) => Timestamp::from_millisecond(micros.div_euclid(1000)).ok(),
        Datum::Date(days) => Timestamp::from_second(i64::from(days) * 86_400).ok(),
        _ => None,
    }
}

/// The reason must not quote the record: it is stored in the view's log, whose readers need no permission on the source.
fn invalid(reason: &str) -> DecodeError {
    DecodeError::Invalid(reason.to_owned())
}

fn invalid_envelope(error: UnwrapError) -> DecodeError {
    DecodeError::Invalid(match error {
        UnwrapError::Mismatch { expected, .. } => format!("a field does not match its schema: expected {expected}"),
        other => other.to_string(),
    })
}

#[cfg(test)]
mod tests;
