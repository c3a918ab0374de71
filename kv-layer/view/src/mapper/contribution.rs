//! Computes what a source row contributes to a view: its key or group, and the inputs of the measures.

use std::borrow::Cow;

use jiff::Timestamp;
use model::{FieldPath, Found, json};
use serde_json::Value;

use super::{
    INCOMPARABLE, KeyOrValue, MappedChange, Mapper, RowTypes, invalid, invalid_json, join_key_parts, shortened,
};
use crate::entry::Member;
use crate::tally::AggregateInput;
use crate::varint::put_bytes;
use crate::{ChangeKind, DecodeError, SourceRecord, typed};

/// An owned [`Member`] with its group. It is empty in a view that keeps the source's keys.
#[derive(Debug, Default)]
pub(crate) struct Contribution {
    pub(crate) key: Vec<u8>,
    pub(crate) window_end_ms: Option<i64>,
    pub(crate) inputs: Vec<u8>,
    /// The fields that identify the group, as a JSON object.
    pub(crate) group: Vec<u8>,
}

impl Contribution {
    pub(crate) fn member(&self) -> Member<'_> {
        Member {
            key: &self.key,
            window_end_ms: self.window_end_ms,
            inputs: &self.inputs,
        }
    }
}

impl Mapper {
    /// Returns `None` if the row does not meet the condition, and the reason if it is invalid.
    pub(crate) fn contribution(
        &self,
        timestamp: i64,
        row: &[u8],
        types: &RowTypes,
    ) -> Result<Option<Contribution>, String> {
        let passes = types.filter.as_ref().map(|_| self.passes_filter(row, types));
        let contribution = match passes {
            Some(Ok(Some(false))) => return Ok(None),
            Some(Ok(None)) => Err(invalid(INCOMPARABLE)),
            Some(Err(error)) => Err(error),
            _ if self.uses_source_key() => Ok(Contribution::default()),
            _ if self.definition().is_aggregate() => self.aggregate(timestamp, row, types),
            _ => self.key_from_fields(row).map(|key| Contribution {
                key: key.into_owned(),
                ..Contribution::default()
            }),
        };
        match contribution {
            Ok(contribution) => Ok(Some(contribution)),
            Err(DecodeError::Invalid(reason) | DecodeError::Unavailable(reason)) => Err(shortened(reason)),
            Err(DecodeError::UnknownSchema(_)) => unreachable!("the row is decoded already"),
        }
    }

    /// The change that adds a record to its group, in a view that never retracts.
    pub(super) fn addition(
        &self,
        timestamp: i64,
        row: &[u8],
        types: &RowTypes,
    ) -> Result<Option<MappedChange<'static>>, DecodeError> {
        let contribution = self.contribution(timestamp, row, types).map_err(invalid)?;
        Ok(contribution.map(|it| {
            let mut value = Vec::with_capacity(it.key.len() + it.inputs.len() + it.group.len() + 16);
            if self.definition().version < 2 {
                value.extend(it.inputs.iter().chain(&it.group));
            } else {
                put_bytes(&mut value, &it.group);
                it.member().encode(&mut value);
            }
            (ChangeKind::Add, it.key.into(), value.into())
        }))
    }

    pub(super) fn key_from_fields(&self, row: &[u8]) -> Result<KeyOrValue<'static>, DecodeError> {
        let found = self.picker.pick(row).map_err(invalid_json)?;
        let part = |(field, found): (&FieldPath, &Found<'_>)| match scalar_field_value(row, field, found)? {
            Value::Null => Err(invalid(format!("the key field {field} is missing or null"))),
            value => Ok(key_text(&value).into()),
        };
        let parts: Result<Vec<_>, _> = self.key_fields.iter().zip(&found).map(part).collect();
        self.stored_key(join_key_parts(&parts?).as_bytes())
    }

    fn aggregate(&self, timestamp: i64, row: &[u8], types: &RowTypes) -> Result<Contribution, DecodeError> {
        let found = self.picker.pick(row).map_err(invalid_json)?;
        let (groups, rest) = found.split_at(self.key_fields.len());
        let (amounts, time) = rest.split_at(self.measures.len());
        let window = self.window_bounds(timestamp, time.first(), types)?;
        let (mut parts, mut value) = (Vec::new(), Vec::with_capacity(64));
        let name = |name: &str, out: &mut Vec<u8>| {
            if out.len() > 1 {
                out.push(b',');
            }
            json::push_text(name, out);
            out.push(b':');
        };
        value.push(b'{');
        for ((field, column), found) in self.key_fields.iter().zip(&self.key_columns).zip(groups) {
            name(column, &mut value);
            let declared = types.of(field);
            if let Some(canonical) = declared.and_then(|ty| typed::canonical(field_json(row, field)?, ty)) {
                value.extend_from_slice(canonical.as_bytes());
                parts.push(canonical.trim_matches('"').to_owned().into());
            } else if let Found::Text(text) = found {
                json::push_text(text, &mut value);
                // Quotes keep this text apart from the group of missing values.
                parts.push(
                    match self.definition().version >= 2 && text.trim_matches('"') == "null" {
                        true => format!("\"{text}\"").into(),
                        false => Cow::Borrowed(&**text),
                    },
                );
            } else {
                let scalar = scalar_field_value(row, field, found)?;
                serde_json::to_writer(&mut value, &scalar).map_err(invalid_json)?;
                parts.push(key_text(&scalar).into());
            }
        }
        if let Some((start_ms, end_ms)) = window {
            let text = |ms| {
                Timestamp::from_millisecond(ms)
                    .map(|time| time.to_string())
                    .map_err(|_| invalid("the event time is out of range"))
            };
            let (start, end) = (text(start_ms)?, text(end_ms)?);
            for (column, text) in [("window_start", &start), ("window_end", &end)] {
                name(column, &mut value);
                json::push_text(text, &mut value);
            }
            parts.push(start.into());
        }
        value.push(b'}');
        let window_end_ms = window.map(|(_, end_ms)| end_ms);
        Ok(Contribution {
            inputs: self.inputs(row, types, amounts, window_end_ms)?,
            key: self.stored_key(join_key_parts(&parts).as_bytes())?.into_owned(),
            window_end_ms,
            group: value,
        })
    }

    /// The inputs of a [`Member`], or in version 1 an [`AggregateInput`] without its group.
    fn inputs(
        &self,
        row: &[u8],
        types: &RowTypes,
        amounts: &[Found<'_>],
        window_end_ms: Option<i64>,
    ) -> Result<Vec<u8>, DecodeError> {
        let not_a_number = |field: &FieldPath| {
            invalid(format!(
                "the field {field} is not a number; to read it from text, declare its type with --columns"
            ))
        };
        let (mut measured, mut inputs) = (self.measures.iter().zip(amounts), Vec::with_capacity(64));
        if self.definition().version < 2 {
            if let Some((measure, _)) = measured.find(|(_, found)| !matches!(found, Found::Null | Found::Number(_))) {
                return Err(not_a_number(&measure.field));
            }
            let number = |found: &Found<'_>| match found {
                Found::Number(number) => Some(number.clone()),
                _ => None,
            };
            AggregateInput::encode(window_end_ms, amounts.iter().map(number), &mut inputs);
            return Ok(inputs);
        }
        for measure in &self.measures {
            let input = match field_json(row, &measure.field) {
                None | Some("null") => Some(Vec::new()),
                Some(json) if measure.is_extreme() => typed::sortable(json, types.of(&measure.field)),
                Some(json) => typed::addend(json, types.of(&measure.field)),
            };
            put_bytes(&mut inputs, &input.ok_or_else(|| not_a_number(&measure.field))?);
        }
        Ok(inputs)
    }

    /// The start and end of a record's window, if the view has windows.
    fn window_bounds(
        &self,
        timestamp: i64,
        time: Option<&Found<'_>>,
        types: &RowTypes,
    ) -> Result<Option<(i64, i64)>, DecodeError> {
        let Some(length) = self.definition().window_ms else {
            return Ok(None);
        };
        let record = SourceRecord {
            offset: 0,
            timestamp,
            key: None,
            value: None,
        };
        let ty = self.time_field.as_ref().and_then(|field| types.of(field));
        let time = self.decoder.event_time(&record, time, ty)?.as_millisecond();
        let start_ms = time - time.rem_euclid(length);
        Ok(Some((start_ms, start_ms + length)))
    }
}

/// A JSON object with only some of its top-level fields. `None` if it is not an object.
pub(crate) fn project(row: &[u8], mut is_kept: impl FnMut(&str) -> bool) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(64);
    out.push(b'{');
    json::each_member(str::from_utf8(row).ok()?, |name, value| {
        if let Some(name) = name.to_str().filter(|name| is_kept(name)) {
            out.extend((out.len() > 1).then_some(b','));
            json::push_text(&name, &mut out);
            out.push(b':');
            out.extend_from_slice(value.as_bytes());
        }
    })?;
    out.push(b'}');
    Some(out)
}

/// A field's value as the source wrote it.
fn field_json<'r>(row: &'r [u8], field: &FieldPath) -> Option<&'r str> {
    let child = |object: &'r [u8], name: &String| {
        let mut last = None;
        json::each_field(object, |key, value| {
            if key.to_str().as_deref() == Some(name.as_str()) {
                last = Some(value);
            }
        })?;
        last
    };
    str::from_utf8(field.names().iter().try_fold(row, child)?).ok()
}

fn scalar_field_value(row: &[u8], field: &FieldPath, found: &Found<'_>) -> Result<Value, DecodeError> {
    match found {
        Found::Null => Ok(Value::Null),
        Found::Bool(bool) => Ok((*bool).into()),
        Found::Number(number) => match high_precision_number_text(row, field) {
            Some(digits) => Ok(String::from_utf8_lossy(digits).into()),
            None => serde_json::from_str(&number.to_string()).map_err(invalid_json),
        },
        Found::Text(text) => Ok(text.as_ref().into()),
        Found::List(_) | Found::Other => Err(invalid(format!("the field {field} is a list or an object"))),
    }
}

/// The text of a number that has more digits than a 64-bit number holds. Rounding it would merge different keys.
fn high_precision_number_text<'r>(row: &'r [u8], field: &FieldPath) -> Option<&'r [u8]> {
    let number = json::Number::of(field_json(row, field)?.as_bytes())?;
    let is_unsigned = || str::from_utf8(number.text).is_ok_and(|text| text.parse::<u64>().is_ok());
    (number.int().is_none() && !number.fits_float() && !is_unsigned()).then_some(number.text)
}

fn key_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
