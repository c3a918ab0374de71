//! Decodes source records by their registered schemas.
//!
//! Invariant: a schema counts as unknown only after the registry was read later than the record.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use schemas::registry::{State, ValueError, Values};
use weir_view::{DecodeError, Envelope, Format, SourceRecord, Writer};

use super::{View, Views};

/// Registries count their ids from 1, or from 100,001. Other ids come from bytes that only begin with a zero.
const PLAUSIBLE_IDS: std::ops::Range<i32> = 1..1 << 24;

/// Decodes the records that one pull reads from one partition.
pub(super) struct SchemaReader<'a> {
    views: &'a Views,
    view: &'a View,
    value_subject: String,
    has_refreshed: Cell<bool>,
    has_unknown_schema: Cell<bool>,
}

impl<'a> SchemaReader<'a> {
    pub(super) fn new(views: &'a Views, view: &'a View) -> Self {
        SchemaReader {
            views,
            view,
            value_subject: format!("{}-value", view.mapper.definition().source),
            has_refreshed: Cell::new(false),
            has_unknown_schema: Cell::new(false),
        }
    }

    /// Whether a record so far has a schema that may still be registered.
    pub(super) fn has_unknown_schema(&self) -> bool {
        self.has_unknown_schema.get()
    }

    /// `bytes` is the key or the value of `record`. Errors omit the registry's message, because it can quote the record.
    pub(super) fn decode(&self, record: &SourceRecord<'_>, bytes: &[u8]) -> Result<Bytes, DecodeError> {
        let mut decoded = self.try_decode(record, bytes, false)?;
        let may_be_outdated = match decoded {
            Err(ValueError::Unknown { .. }) => true,
            // The key was taken for a number, but its subject may be new.
            Err(ValueError::NotFramed) => schemas::framed(bytes).is_some_and(|(id, _)| PLAUSIBLE_IDS.contains(&id)),
            _ => false,
        };
        if may_be_outdated && !self.has_refreshed.replace(true) {
            decoded = self.try_decode(record, bytes, true)?;
        }
        decoded.map(Bytes::from).map_err(|error| match error {
            ValueError::Unknown { id, .. } if PLAUSIBLE_IDS.contains(&id) => {
                self.has_unknown_schema.set(true);
                DecodeError::UnknownSchema(id)
            }
            ValueError::Unparsed(id, _) => DecodeError::Invalid(format!("the record's schema {id} cannot be parsed")),
            _ => DecodeError::Invalid("the record does not match a registered schema".to_owned()),
        })
    }

    fn try_decode(
        &self,
        record: &SourceRecord<'_>,
        bytes: &[u8],
        must_refresh: bool,
    ) -> Result<Result<String, ValueError>, DecodeError> {
        let registry = self.views.context.registry.get();
        let registry =
            registry.ok_or_else(|| DecodeError::Unavailable("the schema registry is starting".to_owned()))?;
        let must_refresh = must_refresh || !self.view.has_read_registry.load(Ordering::Acquire);
        let (state, parsed) = registry.snapshot(must_refresh).map_err(DecodeError::Unavailable)?;
        if must_refresh {
            self.view.has_read_registry.store(true, Ordering::Release);
        }
        let (definition, mut values) = (self.view.mapper.definition(), Values::new(&state, parsed, bytes.len()));
        let is_key = record.key.is_some_and(|key| std::ptr::eq(key, bytes));
        Ok(match definition.version {
            ..2 => values.row_of(bytes),
            _ if is_key && definition.unwrap.is_none() && is_binary_long(&state, &definition.source, bytes) => {
                Err(ValueError::NotFramed)
            }
            // A change event has the row as the database had it.
            _ if is_key || definition.unwrap == Some(Envelope::Debezium) => values.envelope_of(bytes),
            _ => match self.newer_schema(&state, bytes) {
                None => values.envelope_of(bytes),
                // A version that cannot read the value has no defaults for it.
                reader => values
                    .resolved_envelope_of(reader, bytes)
                    .or_else(|_| Values::new(&state, parsed, bytes.len()).envelope_of(bytes)),
            },
        })
    }

    /// The latest version of the source's subject, if the value has an earlier one.
    fn newer_schema(&self, state: &State, value: &[u8]) -> Option<i32> {
        let ((id, _), latest) = (schemas::framed(value)?, state.latest_id(&self.value_subject)?);
        (id != latest && state.schema_ids(&self.value_subject).any(|it| it == id)).then_some(latest)
    }
}

impl Views {
    /// Tells the writer which schema supplies the defaults of the view's records. May block.
    pub(super) fn update_reader_schema(&self, view: &View, writer: &mut Writer) -> Option<()> {
        let definition = view.mapper.definition();
        let resolves = definition.format == Format::Schema
            && definition.version >= 2
            && definition.unwrap != Some(Envelope::Debezium);
        let registry = self.context.registry.get().filter(|_| resolves)?;
        let (state, parsed) = registry
            .snapshot(!view.has_read_registry.load(Ordering::Acquire))
            .ok()?;
        view.has_read_registry.store(true, Ordering::Release);
        let subject = format!("{}-value", definition.source);
        let latest = state.latest_id(&subject)?;
        writer.set_reader_schema(definition, latest, |previous| {
            Values::new(&state, parsed, 0).newly_supplied_fields(&subject, previous, latest)
        });
        Some(())
    }
}

/// A key from `LongSerializer` can happen to be a schema id and a valid payload, so the topic's subjects decide.
fn is_binary_long(state: &State, topic: &str, key: &[u8]) -> bool {
    let has_subject = |suffix| state.schema_ids(&format!("{topic}-{suffix}")).next().is_some();
    key.len() == size_of::<i64>() && has_subject("value") && !has_subject("key")
}
