//! Decodes source records by their registered schemas.
//!
//! Invariant: a schema counts as unknown only after the registry was read later than the record.

use std::cell::Cell;

use bytes::Bytes;
use model::json;
use schemas::registry::{State, ValueError, Values};
use weir_view::{DecodeError, Envelope, SourceRecord};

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
        let (state, parsed) = registry.snapshot(must_refresh).map_err(DecodeError::Unavailable)?;
        let (definition, mut values) = (self.view.mapper.definition(), Values::new(&state, parsed, bytes.len()));
        let is_key = record.key.is_some_and(|key| std::ptr::eq(key, bytes));
        Ok(match definition.version {
            ..2 => values.row_of(bytes),
            _ if is_key && definition.unwrap.is_none() && is_binary_long(&state, &definition.source, bytes) => {
                Err(ValueError::NotFramed)
            }
            // A change event has the row as the database had it.
            _ if is_key || definition.unwrap == Some(Envelope::Debezium) => values.envelope_of(bytes),
            _ => values.envelope_of(bytes).map(|envelope| {
                let latest = self.newer_schema(&state, bytes);
                let resolved = latest.and_then(|id| {
                    Values::new(&state, parsed, bytes.len())
                        .resolved_row_of(Some(id), bytes)
                        .ok()
                });
                resolved
                    .and_then(|row| with_defaults(&envelope, &row))
                    .unwrap_or(envelope)
            }),
        })
    }

    /// The latest version of the source's subject, if the value has an earlier one.
    fn newer_schema(&self, state: &State, value: &[u8]) -> Option<i32> {
        let ((id, _), latest) = (schemas::framed(value)?, state.latest_id(&self.value_subject)?);
        (id != latest && state.schema_ids(&self.value_subject).any(|it| it == id)).then_some(latest)
    }
}

/// Adds the fields that only `resolved` has to an envelope's payload. The others stay as the envelope's schema describes them.
fn with_defaults(envelope: &str, resolved: &str) -> Option<String> {
    let parts = json::members(envelope)?;
    let [(_, schema), (_, payload)] = &parts[..] else {
        return None;
    };
    let mut merged = Vec::from(format!(r#"{{"schema":{schema},"payload":"#));
    push_merged(payload, resolved, &mut merged);
    merged.push(b'}');
    String::from_utf8(merged).ok()
}

/// The recursion is as deep as the value, which its decoder has limited.
fn push_merged(written: &str, resolved: &str, out: &mut Vec<u8>) {
    let objects = (written != resolved).then(|| json::members(written).zip(json::members(resolved)));
    let Some((written, resolved)) = objects.flatten() else {
        out.extend_from_slice(written.as_bytes());
        return;
    };
    // Names with `@` are not fields.
    let is_added = |name: &str| !name.starts_with('@') && written.iter().all(|it| it.0 != name);
    out.push(b'{');
    for (index, (name, value)) in written
        .iter()
        .chain(resolved.iter().filter(|it| is_added(&it.0)))
        .enumerate()
    {
        out.extend((index > 0).then_some(b','));
        json::push_text(name, out);
        out.push(b':');
        let is_nested = index < written.len() && value.starts_with('{');
        match is_nested.then(|| resolved.iter().find(|it| it.0 == *name)).flatten() {
            Some((_, other)) => push_merged(value, other, out),
            None => out.extend_from_slice(value.as_bytes()),
        }
    }
    out.push(b'}');
}

/// A key from `LongSerializer` can happen to be a schema id and a valid payload, so the topic's subjects decide.
fn is_binary_long(state: &State, topic: &str, key: &[u8]) -> bool {
    let has_subject = |suffix| state.schema_ids(&format!("{topic}-{suffix}")).next().is_some();
    key.len() == size_of::<i64>() && has_subject("value") && !has_subject("key")
}
