//! Maps a source record to a [`Change`]: decode, unwrap, filter, key, partition. The result depends on no other record.

use std::borrow::Cow;

use bytes::Bytes;
use jiff::Timestamp;
use model::{FieldPath, Filter, Found, KeyFormat, KeyPartitioner, Picker, json};
use serde_json::Value;

use crate::definition::{Measure, column_name, parse_fields};
use crate::tally::AggregateInput;
use crate::unwrap::{self, Unwrap, UnwrapError};
use crate::{CHECKPOINT_KEY, Change, ChangeKind, Definition, DefinitionError, Envelope, Format, MappedBatch};

/// Skip reasons are truncated to this length, because checkpoints store several of them.
const MAX_REASON_BYTES: usize = 200;
/// The key of the only row of an aggregate without groups and windows.
pub(crate) const GLOBAL_GROUP_KEY: &str = "all";

/// A compiled view definition.
#[derive(Debug)]
pub struct Mapper {
    definition: Definition,
    keys: KeyFormat,
    partitions: i32,
    filter: Option<Filter>,
    key_fields: Vec<FieldPath>,
    /// The column names of `key_fields` in an aggregate's rows.
    key_columns: Vec<String>,
    pub(crate) measures: Vec<Measure>,
    /// Extracts the key fields, then the aggregated fields, then the time field.
    picker: Picker,
}

/// A committed record of the source.
#[derive(Debug, Clone, Copy)]
pub struct SourceRecord<'r> {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<&'r [u8]>,
    pub value: Option<&'r [u8]>,
}

/// The view partitions that get a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    One(i32),
    All,
}

/// Why a value in the schema registry's format cannot be decoded.
#[derive(Debug)]
pub enum DecodeError {
    Invalid(String),
    /// The registry is unavailable.
    Unavailable(String),
}

/// Why a view cannot continue at the moment. Nothing is skipped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Paused(pub String);

/// Decodes the schema registry's format to JSON.
type SchemaDecoder<'a> = &'a dyn Fn(&[u8]) -> Result<Bytes, DecodeError>;
/// A key or value, borrowed from the source record if possible.
type KeyOrValue<'r> = Cow<'r, [u8]>;
/// A change's kind, key and value.
type MappedChange<'r> = (ChangeKind, KeyOrValue<'r>, KeyOrValue<'r>);

const EMPTY: KeyOrValue<'static> = Cow::Borrowed(&[]);

/// The reason must not quote the record: it is stored in the view's log, whose readers need no permission on the source.
fn invalid(reason: impl Into<String>) -> DecodeError {
    DecodeError::Invalid(reason.into())
}

fn invalid_json<E>(_: E) -> DecodeError {
    invalid("the value is not a valid JSON object")
}

fn invalid_envelope(error: UnwrapError) -> DecodeError {
    match error {
        UnwrapError::Mismatch { expected, .. } => {
            invalid(format!("a field does not match its schema: expected {expected}"))
        }
        other => invalid(other.to_string()),
    }
}

impl Mapper {
    /// Compiles a definition for a view with this `kv.key` and partition count.
    pub fn new(definition: Definition, keys: KeyFormat, partitions: i32) -> Result<Self, DefinitionError> {
        assert!(partitions > 0, "a topic has a partition");
        let key_fields = [parse_fields(&definition.key)?, parse_fields(&definition.group_by)?].concat();
        let (measures, time) = (definition.measures()?, parse_fields(definition.time_field.as_slice())?);
        let picked = key_fields
            .iter()
            .chain(measures.iter().map(|measure| &measure.field))
            .chain(&time);
        Ok(Mapper {
            picker: Picker::new(picked),
            filter: definition.parse_filter()?.as_ref().map(Filter::new),
            definition,
            keys,
            partitions,
            key_columns: key_fields.iter().map(column_name).collect(),
            key_fields,
            measures,
        })
    }

    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// The view partition of a key, given as clients write it. `None` if the key is invalid.
    pub fn partition_of(&self, key: &[u8]) -> Option<i32> {
        Some(self.partition(&self.keys.stored(key).ok()?))
    }

    /// Maps a record, and appends the resulting change, if any, to `batch`.
    pub fn map(
        &self,
        record: &SourceRecord<'_>,
        decode: SchemaDecoder<'_>,
        batch: &mut MappedBatch,
    ) -> Result<(), Paused> {
        let (kind, key, value) = match self.record_to_change(record, decode) {
            Ok(Some(effect)) => effect,
            Ok(None) => return Ok(()),
            Err(DecodeError::Unavailable(reason)) => return Err(Paused(reason)),
            Err(DecodeError::Invalid(mut reason)) => {
                reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
                match self.uses_source_key().then(|| self.record_key(record, decode)) {
                    Some(Ok(key)) => (ChangeKind::InvalidRow, key, reason.into_bytes().into()),
                    Some(Err(DecodeError::Unavailable(reason))) => return Err(Paused(reason)),
                    _ => (ChangeKind::Invalid, EMPTY, reason.into_bytes().into()),
                }
            }
        };
        let target = match kind {
            ChangeKind::Truncate => Target::All,
            // Send it to one partition only, so that it is counted once.
            ChangeKind::Invalid => Target::One(0),
            _ => Target::One(self.partition(&key)),
        };
        let change = Change {
            kind,
            offset: record.offset,
            epoch: batch.epoch,
            timestamp: record.timestamp,
            key: &key,
            value: &value,
        };
        batch.push(target, change);
        Ok(())
    }

    /// Whether a row meets the condition. Fails unless it is a JSON object.
    pub(crate) fn passes_filter(&self, row: &[u8]) -> model::Result<bool> {
        match &self.filter {
            Some(filter) => filter.holds(row),
            None => self.picker.pick(row).map(|_| true),
        }
    }

    fn partition(&self, key: &[u8]) -> i32 {
        KeyPartitioner::Murmur2.partition(key, self.partitions)
    }

    fn uses_source_key(&self) -> bool {
        self.key_fields.is_empty() && !self.definition.is_aggregate()
    }

    fn envelope_format(&self) -> Option<Unwrap> {
        self.definition.unwrap.map(|envelope| match envelope {
            Envelope::Connect => Unwrap::Connect,
            Envelope::Debezium => Unwrap::Debezium,
        })
    }

    fn record_to_change<'r>(
        &self,
        record: &SourceRecord<'r>,
        decode: SchemaDecoder<'_>,
    ) -> Result<Option<MappedChange<'r>>, DecodeError> {
        let keyed = |kind, value| Ok(Some((kind, self.record_key(record, decode)?, value)));
        let delete = || match self.uses_source_key() {
            true => keyed(ChangeKind::Delete, EMPTY),
            false => Err(invalid("the record has no value")),
        };
        let json: KeyOrValue<'r> = match (record.value, self.definition.format) {
            (None, _) => return delete(),
            (Some(value), Format::Bytes) => return keyed(ChangeKind::Put, value.into()),
            (Some(value), Format::Json) => value.into(),
            (Some(value), Format::Schema) => Vec::from(decode(value)?).into(),
        };
        let row = match self
            .envelope_format()
            .map(|envelope| envelope.value(&json))
            .transpose()
            .map_err(invalid_envelope)?
        {
            None => json,
            Some(unwrap::Event::Row { json, has_unavailable }) if has_unavailable && self.uses_source_key() => {
                return keyed(ChangeKind::PutPartial, json.into());
            }
            Some(unwrap::Event::Row { json, .. }) => json.into(),
            Some(unwrap::Event::Delete) => return delete(),
            Some(unwrap::Event::Truncate) => return Ok(Some((ChangeKind::Truncate, EMPTY, EMPTY))),
            Some(unwrap::Event::Ignore) => return Ok(None),
        };
        if self.definition.is_aggregate() {
            let passes = self.filter.is_none() || self.passes_filter(&row).map_err(invalid_json)?;
            return passes.then(|| self.build_aggregate_change(record, &row)).transpose();
        }
        let key = match self.uses_source_key() {
            true => self.record_key(record, decode),
            false => self.key_from_fields(&row),
        };
        match (self.passes_filter(&row).map_err(invalid_json)?, key) {
            (true, key) => Ok(Some((ChangeKind::Put, key?, row))),
            // A record that is filtered out need not have a key.
            (false, Err(DecodeError::Invalid(_))) => Ok(None),
            (false, key) => Ok(Some((ChangeKind::Delete, key?, EMPTY))),
        }
    }

    fn record_key<'r>(
        &self,
        record: &SourceRecord<'r>,
        decode: SchemaDecoder<'_>,
    ) -> Result<KeyOrValue<'r>, DecodeError> {
        let key = record.key.ok_or_else(|| invalid("the record has no key"))?;
        let Some(envelope) = self.envelope_format() else {
            return self.validate_key(key.into());
        };
        let is_framed = self.definition.format == Format::Schema && key.first() == Some(&0);
        let decoded = is_framed.then(|| decode(key)).transpose()?;
        self.stored_key(
            &envelope
                .key(decoded.as_deref().unwrap_or(key))
                .map_err(invalid_envelope)?,
        )
    }

    fn key_from_fields(&self, row: &[u8]) -> Result<KeyOrValue<'static>, DecodeError> {
        let found = self.picker.pick(row).map_err(invalid_json)?;
        let part = |(field, found): (&FieldPath, &Found<'_>)| match scalar_field_value(row, field, found)? {
            Value::Null => Err(invalid(format!("the key field {field} is missing or null"))),
            value => Ok(key_text(&value).into()),
        };
        let parts: Result<Vec<_>, _> = self.key_fields.iter().zip(&found).map(part).collect();
        self.stored_key(join_key_parts(&parts?).as_bytes())
    }

    fn stored_key(&self, key: &[u8]) -> Result<KeyOrValue<'static>, DecodeError> {
        self.validate_key(
            self.keys
                .stored(key)
                .map_err(|_| self.invalid_key())?
                .into_owned()
                .into(),
        )
    }

    fn validate_key<'r>(&self, key: KeyOrValue<'r>) -> Result<KeyOrValue<'r>, DecodeError> {
        self.keys.check(&key).map_err(|_| self.invalid_key())?;
        match *key == *CHECKPOINT_KEY {
            true => Err(invalid("the key __weir_checkpoint is reserved")),
            false => Ok(key),
        }
    }

    fn invalid_key(&self) -> DecodeError {
        invalid(format!("the key is not valid for kv.key={}", self.keys))
    }

    /// The change that adds a record to its group.
    fn build_aggregate_change(
        &self,
        record: &SourceRecord<'_>,
        row: &[u8],
    ) -> Result<MappedChange<'static>, DecodeError> {
        let found = self.picker.pick(row).map_err(invalid_json)?;
        let (groups, rest) = found.split_at(self.key_fields.len());
        let (amounts, time) = rest.split_at(self.measures.len());
        let window = self.window_bounds(record, time.first())?;
        let mut value = Vec::with_capacity(128);
        let number = |found: &Found<'_>| match found {
            Found::Number(number) => Some(*number),
            _ => None,
        };
        AggregateInput::encode(window.map(|(_, end_ms)| end_ms), amounts.iter().map(number), &mut value);

        let (mut parts, group_start) = (Vec::new(), value.len());
        let name = |name: &str, out: &mut Vec<u8>| {
            if out.len() > group_start + 1 {
                out.push(b',');
            }
            json::push_text(name, out);
            out.push(b':');
        };
        value.push(b'{');
        for ((field, column), found) in self.key_fields.iter().zip(&self.key_columns).zip(groups) {
            name(column, &mut value);
            if let Found::Text(text) = found {
                json::push_text(text, &mut value);
                parts.push(Cow::Borrowed(&**text));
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

        let mut measured = self.measures.iter().zip(amounts);
        if let Some((measure, _)) = measured.find(|(_, found)| !matches!(found, Found::Null | Found::Number(_))) {
            return Err(invalid(format!("the field {} is not a number", measure.field)));
        }
        Ok((
            ChangeKind::Add,
            self.stored_key(join_key_parts(&parts).as_bytes())?,
            value.into(),
        ))
    }

    /// The start and end of a record's window, if the view has windows.
    fn window_bounds(
        &self,
        record: &SourceRecord<'_>,
        time: Option<&Found<'_>>,
    ) -> Result<Option<(i64, i64)>, DecodeError> {
        let Some(length) = self.definition.window_ms else {
            return Ok(None);
        };
        let time = event_time(record, time)?.as_millisecond();
        let start_ms = time - time.rem_euclid(length);
        Ok(Some((start_ms, start_ms + length)))
    }
}

fn event_time(record: &SourceRecord<'_>, field: Option<&Found<'_>>) -> Result<Timestamp, DecodeError> {
    let time = match field {
        None if record.timestamp < 0 => return Err(invalid("the record has no timestamp")),
        None => Timestamp::from_millisecond(record.timestamp).ok(),
        Some(Found::Number(ms)) => (ms.to_string().parse().ok()).and_then(|ms| Timestamp::from_millisecond(ms).ok()),
        Some(Found::Text(text)) => text.parse().ok(),
        Some(_) => None,
    };
    time.ok_or_else(|| {
        invalid("the event time must be milliseconds since 1970, or a time such as 2026-01-31T08:00:00Z")
    })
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
    let child = |object: &'r [u8], name: &String| {
        let mut last = None;
        json::each_field(object, |key, value| {
            if key.to_str().as_deref() == Some(name.as_str()) {
                last = Some(value);
            }
        })?;
        last
    };
    let number = json::Number::of(field.names().iter().try_fold(row, child)?)?;
    let is_unsigned = || str::from_utf8(number.text).is_ok_and(|text| text.parse::<u64>().is_ok());
    (number.int().is_none() && !number.fits_float() && !is_unsigned()).then_some(number.text)
}

fn key_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Joins the parts of a key as tables do.
pub(crate) fn join_key_parts<'p>(parts: &'p [Cow<'_, str>]) -> Cow<'p, str> {
    let escaped = |part: &Cow<'_, str>| part.replace('%', "%25").replace('/', "%2F");
    match parts {
        [] => GLOBAL_GROUP_KEY.into(),
        [only] => Cow::Borrowed(only),
        _ => parts.iter().map(escaped).collect::<Vec<_>>().join("/").into(),
    }
}
