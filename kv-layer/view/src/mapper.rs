//! Maps a source record to a [`Change`]: decode, unwrap, filter, key, partition. The result depends on no other record.

mod contribution;
mod types;

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use model::{FieldPath, KeyFormat, KeyPartitioner, Picker, SkipReason};

use crate::debezium::{is_flattened_change, is_marked_deleted};
use crate::decoder::{Decoder, SourceEvent, SourceKey, SourcePosition};
use crate::definition::{Measure, column_name, parse_fields};
use crate::origin::Origin;
use crate::pseudonym::Pseudonyms;
use crate::varint::put_bytes;
use crate::{
    CHECKPOINT_KEY, Change, ChangeKind, Definition, DefinitionError, Envelope, Format, MappedBatch, STATE_KEY_PREFIX,
};
pub(crate) use contribution::{Contribution, project};
use types::{RowTypes, TypeCache};

/// Skip reasons are truncated to this length, because checkpoints store several of them.
const MAX_REASON_BYTES: usize = 200;
const NEEDS_UPSERT: &str = "the record is a change event, so the view would count a row once for each of its versions: \
                            create the view again with --upsert";
const INCOMPARABLE: &str = "a field has a type that --where cannot compare: declare its type with --columns";
/// The key of the only row of an aggregate without groups and windows.
pub(crate) const GLOBAL_GROUP_KEY: &str = "all";

/// A compiled view definition.
#[derive(Debug)]
pub struct Mapper {
    definition: Definition,
    decoder: Decoder,
    /// Whether the view keeps an entry per source row. Its writer then filters and keys the rows.
    pub(crate) keeps_entries: bool,
    /// Whether an entry needs its row: to show it, or to fill the placeholders of the next one.
    pub(crate) keeps_rows: bool,
    /// Set if the view's log would otherwise name the keys that its condition excludes.
    pub(crate) pseudonyms: Option<Pseudonyms>,
    /// The top-level fields that the definition names.
    pub(crate) used_fields: Vec<String>,
    keys: KeyFormat,
    partitions: i32,
    pub(crate) types: TypeCache,
    key_fields: Vec<FieldPath>,
    /// The column names of `key_fields` in an aggregate's rows.
    key_columns: Vec<String>,
    pub(crate) measures: Vec<Measure>,
    /// Extracts the key fields, then the aggregated fields, then the time field.
    picker: Picker,
    time_field: Option<FieldPath>,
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
    /// No schema has this id yet.
    UnknownSchema(i32),
}

/// Why a view cannot continue at the moment. Nothing is skipped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Paused(pub String);

/// Decodes the schema registry's format to JSON.
pub(crate) type SchemaDecoder<'a> = &'a dyn Fn(&[u8]) -> Result<Bytes, DecodeError>;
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

fn shortened(mut reason: String) -> String {
    reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
    reason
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
        let condition = definition.parse_filter()?;
        let used = picked.clone().chain(condition.iter().flat_map(|it| it.fields()));
        let used: BTreeSet<_> = used.filter_map(|field| field.names().first().cloned()).collect();
        let can_truncate = definition.is_upsert && definition.unwrap == Some(Envelope::Debezium);
        let hides_keys = condition.is_some() && !definition.is_aggregate() && !definition.has_state_records();
        Ok(Mapper {
            pseudonyms: hides_keys.then(|| Pseudonyms::new(&definition.source_id)),
            used_fields: Vec::from_iter(used),
            picker: Picker::new(picked),
            types: TypeCache::new(condition, definition.columns.clone().unwrap_or_default()),
            decoder: Decoder::new(&definition),
            time_field: time.first().cloned(),
            keeps_entries: definition.has_state_records() || can_truncate,
            keeps_rows: !definition.is_aggregate() || definition.unwrap.is_some(),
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

    pub(crate) fn decoder(&self) -> &Decoder {
        &self.decoder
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
        self.map_record(record, decode, false, batch)
    }

    /// Like [`Self::map`], if the source is a table. There, an undecodable value removes its key's row, and `__deleted` is data.
    pub fn map_from_table(
        &self,
        record: &SourceRecord<'_>,
        decode: SchemaDecoder<'_>,
        batch: &mut MappedBatch,
    ) -> Result<(), Paused> {
        self.map_record(record, decode, true, batch)
    }

    fn map_record(
        &self,
        record: &SourceRecord<'_>,
        decode: SchemaDecoder<'_>,
        is_table: bool,
        batch: &mut MappedBatch,
    ) -> Result<(), Paused> {
        let message = |reason: String| KeyOrValue::from(shortened(reason).into_bytes());
        let change = match self.record_to_change(record, decode, is_table) {
            Err(DecodeError::Invalid(reason)) if is_table && self.is_by_source_key() => {
                match self.record_key(record, decode) {
                    Ok(key) => Ok(Some((ChangeKind::InvalidRow, key, message(reason)))),
                    Err(DecodeError::Invalid(_)) => Err(DecodeError::Invalid(reason)),
                    Err(other) => Err(other),
                }
            }
            change => change,
        };
        let change = match change {
            Ok(Some(change)) => change,
            Ok(None) => return Ok(()),
            Err(DecodeError::Unavailable(reason)) => return Err(Paused(reason)),
            Err(DecodeError::Invalid(reason)) => (ChangeKind::Invalid, EMPTY, message(reason)),
            Err(DecodeError::UnknownSchema(id)) => (ChangeKind::UnknownSchema, EMPTY, id.to_be_bytes().to_vec().into()),
        };
        self.push(record, change, batch);
        Ok(())
    }

    /// Reports a record whose key its table skips. It leaves alone the row that this key may have in another partition.
    pub fn skip(&self, record: &SourceRecord<'_>, reason: SkipReason, batch: &mut MappedBatch) {
        if record.value.is_some() && !record.key.is_some_and(crate::is_reserved_key) {
            let reason = format!("the source table skips it: {}", reason.problem());
            self.push(record, (ChangeKind::Invalid, EMPTY, reason.into_bytes().into()), batch);
        }
    }

    fn push(&self, record: &SourceRecord<'_>, (kind, key, value): MappedChange<'_>, batch: &mut MappedBatch) {
        let target = match kind {
            // The record may belong to any partition, so none may pass it.
            ChangeKind::Truncate | ChangeKind::Invalid | ChangeKind::Incompatible | ChangeKind::UnknownSchema => {
                Target::All
            }
            // Any partition may have the row that this one replaces.
            _ if self.definition.retracts() => Target::All,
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
    }

    /// Whether a row meets the condition, or `None` if a field has the wrong type for it. Fails unless it is a JSON object.
    fn passes_filter(&self, row: &[u8], types: &RowTypes) -> Result<Option<bool>, DecodeError> {
        let passes = match &types.filter {
            Some(filter) if self.definition().version < 2 => filter.holds(row).map(Some),
            Some(filter) => filter.decide(row),
            None => self.picker.pick(row).map(|_| Some(true)),
        };
        passes.map_err(invalid_json)
    }

    pub(crate) fn partition(&self, key: &[u8]) -> i32 {
        KeyPartitioner::Murmur2.partition(key, self.partitions)
    }

    fn uses_source_key(&self) -> bool {
        self.key_fields.is_empty() && !self.definition().is_aggregate()
    }

    /// Whether changes have the source's keys.
    fn is_by_source_key(&self) -> bool {
        self.definition.is_upsert || self.uses_source_key()
    }

    fn record_to_change<'r>(
        &self,
        record: &SourceRecord<'r>,
        decode: SchemaDecoder<'_>,
        is_table: bool,
    ) -> Result<Option<MappedChange<'r>>, DecodeError> {
        let keyed = |kind, value| Ok(Some((kind, self.record_key(record, decode)?, value)));
        // The checkpoints and state records of a source that is a view, or a copy of one.
        let is_internal =
            |key: &[u8]| key.starts_with(STATE_KEY_PREFIX) || (key == CHECKPOINT_KEY && record.value.is_none());
        if self.definition.is_upsert && record.key.is_some_and(is_internal) {
            return Ok(None);
        }
        let (row, has_unavailable, position, columns) = match self.decoder.event(record, decode)? {
            SourceEvent::Row {
                json,
                has_unavailable,
                position,
                columns,
            } => (json, has_unavailable, position, columns),
            SourceEvent::Delete if self.is_by_source_key() => return keyed(ChangeKind::Delete, EMPTY),
            SourceEvent::Delete => return Err(invalid("the record is a delete, which needs a view with --upsert")),
            SourceEvent::Truncate(position) => {
                return Ok(Some((
                    ChangeKind::Truncate,
                    EMPTY,
                    with_origin(record, position, "", &[]),
                )));
            }
            SourceEvent::Ignore => return Ok(None),
        };
        let may_be_flattened = self.definition().version >= 2 && !self.decoder.reads_marks && !is_table;
        if may_be_flattened && !self.uses_source_key() {
            match self.definition.is_upsert {
                false if has_unavailable || is_flattened_change(&row) => {
                    return Ok(Some((ChangeKind::Incompatible, EMPTY, NEEDS_UPSERT.as_bytes().into())));
                }
                true if self.definition().unwrap.is_none() && is_marked_deleted(&row) => {
                    return keyed(ChangeKind::Delete, EMPTY);
                }
                _ => {}
            }
        }
        let schema = self.types.describe(columns.as_deref(), &self.used_fields);
        let types = || {
            self.types
                .get(schema.as_bytes())
                .map_err(|error| invalid(error.to_string()))
        };
        let put = if has_unavailable {
            ChangeKind::PutPartial
        } else {
            ChangeKind::Put
        };
        match (self.keeps_entries, self.definition().is_aggregate()) {
            (true, true) => {
                let used = project(&row, |name| self.used_fields.iter().any(|used| used == name));
                return keyed(
                    put,
                    with_origin(record, position, &schema, &used.ok_or_else(|| invalid_json(()))?),
                );
            }
            // Unwrapping has already checked this.
            (true, false) if self.definition().unwrap.is_none() && !model::json::is_object(&row) => {
                return Err(invalid_json(()));
            }
            (true, false) => return keyed(put, with_origin(record, position, &schema, &row)),
            (false, true) => return self.addition(record.timestamp, &row, &*types()?),
            _ if self.definition().format == Format::Bytes => return keyed(put, row),
            _ if has_unavailable && self.uses_source_key() => {
                return keyed(put, with_origin(record, position, &schema, &row));
            }
            _ => {}
        }
        let key = match self.uses_source_key() {
            true => self.record_key(record, decode),
            false => self.key_from_fields(&row),
        };
        match (self.passes_filter(&row, &*types()?)?, key) {
            (None, key) => Ok(Some((ChangeKind::InvalidRow, key?, INCOMPARABLE.as_bytes().into()))),
            (Some(true), key) => Ok(Some((ChangeKind::Put, key?, row))),
            // A record that is filtered out need not have a key.
            (Some(false), Err(DecodeError::Invalid(_))) => Ok(None),
            (Some(false), key) => Ok(Some((ChangeKind::Delete, key?, EMPTY))),
        }
    }

    fn record_key<'r>(
        &self,
        record: &SourceRecord<'r>,
        decode: SchemaDecoder<'_>,
    ) -> Result<KeyOrValue<'r>, DecodeError> {
        match (self.decoder.key(record, decode)?, self.definition.retracts()) {
            (SourceKey::Raw(key), true) => Ok(key.into()),
            (SourceKey::Text(key), true) => Ok(key.into()),
            (SourceKey::Raw(key), false) => self.validate_key(key.into()),
            (SourceKey::Text(key), false) => self.stored_key(&key),
        }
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
            false if self.definition().version >= 2 && key.starts_with(STATE_KEY_PREFIX) => {
                Err(invalid("keys that begin with __weir_view_state/ are reserved"))
            }
            false => Ok(key),
        }
    }

    fn invalid_key(&self) -> DecodeError {
        invalid(format!("the key is not valid for kv.key={}", self.keys))
    }
}

/// Prefixes a row with its origin and types. The writer fills in the partition.
fn with_origin(record: &SourceRecord<'_>, position: SourcePosition, schema: &str, row: &[u8]) -> KeyOrValue<'static> {
    let origin = Origin {
        log: position.log,
        time_ms: position.time_ms.unwrap_or(record.timestamp),
        partition: 0,
        offset: record.offset,
        table: position.table,
        sent_ms: position.time_ms.map(|_| position.sent_ms.unwrap_or(record.timestamp)),
    };
    let mut value = Vec::with_capacity(size_of::<Origin>() + schema.len() + row.len());
    origin.encode(&mut value);
    put_bytes(&mut value, schema.as_bytes());
    value.extend_from_slice(row);
    value.into()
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
