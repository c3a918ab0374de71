//! Tries a definition on some of the source's records, with the same mapper and writer that would maintain the view.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::columns::Columns;
use model::{FieldPath, KeyFormat, json};

use crate::debezium::{is_flattened_change, split_envelope};
use crate::decoder::{Decoder, SourceEvent};
use crate::mapper::SchemaDecoder;
use crate::{
    Checkpoint, Definition, Envelope, FoldContext, Format, MappedBatch, Mapper, OnError, Position, ShareBuilder,
    SourceBounds, SourceRecord, State, ViewRecord, Writer, is_reserved_key,
};

/// Records of a source, oldest first.
pub struct Sample<'a> {
    pub records: Vec<SourceRecord<'a>>,
    /// Decodes the registry's format to Connect's envelope.
    pub decode: SchemaDecoder<'a>,
}

/// The view of a sample.
#[derive(Debug)]
pub struct Preview {
    pub rows: BTreeMap<Bytes, Bytes>,
    /// Has the numbers of skipped and late records.
    pub checkpoint: Checkpoint,
    /// See [`Mapper::seen_columns`].
    pub seen_columns: Columns,
}

impl Sample<'_> {
    /// Whether most values are in the registry's format, and none is a JSON object.
    pub fn has_registered_values(&self) -> bool {
        let framed = self.values().filter(|it| matches!(it, [0, _, _, _, _, ..])).count();
        2 * framed > self.values().count() && !self.values().any(json::is_object)
    }

    /// The envelope that most values have.
    pub fn envelope(&self, format: Format) -> Option<Envelope> {
        let of_value = |value| match format {
            Format::Json => envelope_of(value, format),
            Format::Schema => envelope_of(&(self.decode)(value).ok()?, format),
            Format::Bytes => None,
        };
        let found: Vec<_> = self.values().map(of_value).collect();
        let is_common =
            |envelope: &Envelope| 2 * found.iter().flatten().filter(|it| *it == envelope).count() > found.len();
        [Envelope::Debezium, Envelope::Connect].into_iter().find(is_common)
    }

    /// Whether the rows are flattened change events, and the definition does not treat their marks as data.
    pub fn has_flattened_changes(&self, definition: &Definition) -> bool {
        let unwrapped = Definition {
            unwrap: Some(Envelope::Connect),
            ..definition.clone()
        };
        let is_change = |it: &SourceEvent<'_>| matches!(it, SourceEvent::Row { json, .. } if is_flattened_change(json));
        !Decoder::new(definition).reads_marks && self.events(&unwrapped).iter().any(is_change)
    }

    /// The fields of the definition that no row has, each with the paths that exist where it ends. Empty without rows.
    pub fn missing_fields(&self, definition: &Definition) -> BTreeMap<String, BTreeSet<String>> {
        let events = self.events(definition);
        let rows = Vec::from_iter(events.iter().filter_map(|event| match event {
            SourceEvent::Row { json, .. } if json::is_object(json) => str::from_utf8(json).ok(),
            _ => None,
        }));
        let missing = definition
            .fields()
            .into_iter()
            .filter(|_| !rows.is_empty())
            .filter_map(|field| {
                let others: Option<Vec<_>> = rows.iter().map(|row| alternatives(row, &field)).collect();
                Some((field.to_string(), others?.into_iter().flatten().collect()))
            });
        missing.collect()
    }

    /// Builds the view, as if the records were one partition. Invalid records are counted even with `--on-error stop`.
    pub fn preview(
        &self,
        definition: &Definition,
        keys: &KeyFormat,
        now_ms: i64,
    ) -> Result<Preview, Box<dyn std::error::Error>> {
        let mut definition = definition.clone();
        definition.on_error = OnError::Skip;
        let (mapper, end) = (Mapper::new(definition, keys.clone(), 1)?, self.records.len() as i64);
        let mut batch = MappedBatch::new(0..end, 0, false);
        for (record, offset) in self.records.iter().zip(0..) {
            mapper.map(&SourceRecord { offset, ..*record }, self.decode, &mut batch)?;
        }
        let bounds = SourceBounds {
            start: 0,
            last_stable: end,
            high_watermark: end,
            end,
            epoch_end: None,
        };
        let mut share = ShareBuilder::new(0, Position::EARLIEST, bounds, 0, usize::MAX);
        if end > 0 {
            share.push(&batch);
        }
        let (mut writer, mut state) = (Writer::new(None, 1, now_ms), State::for_view(&mapper, 0));
        writer.receive(share.finish(), now_ms);
        let mut rows = BTreeMap::<Bytes, Bytes>::new();
        loop {
            let context = FoldContext {
                mapper: &mapper,
                state: &state,
                read_row: &|key| Ok(rows.get(key).cloned()),
                now_ms,
                source_partitions: 1,
                source_tombstone_ms: None,
                resume: 0,
                max_bytes: i32::MAX as usize,
                is_awaited: true,
            };
            let (mut written, copy) = (Vec::new(), Bytes::copy_from_slice);
            let mut emit = |it: ViewRecord<'_>| written.push((copy(it.key), it.value.map(copy), it.header.map(copy)));
            if writer.fold(context, &mut emit)?.is_none() {
                break;
            }
            for (key, value, header) in written {
                state.apply(
                    ViewRecord {
                        key: &key,
                        value: value.as_deref(),
                        header: header.as_deref(),
                    },
                    now_ms,
                )?;
                match value {
                    Some(value) => rows.insert(key, value),
                    None => rows.remove(&key),
                };
            }
        }
        rows.retain(|key, _| !is_reserved_key(key));
        Ok(Preview {
            rows,
            checkpoint: state.checkpoint()?.ok_or("the view wrote no checkpoint")?.clone(),
            seen_columns: mapper.seen_columns(),
        })
    }

    fn values(&self) -> impl Iterator<Item = &[u8]> {
        self.records.iter().filter_map(|record| record.value)
    }

    fn events(&self, definition: &Definition) -> Vec<SourceEvent<'_>> {
        let decoder = Decoder::new(definition);
        self.records
            .iter()
            .filter_map(|it| decoder.event(it, self.decode).ok())
            .collect()
    }
}

impl Definition {
    /// The source's fields that a valid definition reads.
    pub fn fields(&self) -> Vec<FieldPath> {
        let lists = [&self.key, &self.group_by, &self.sum, &self.avg, &self.min, &self.max];
        let named = lists.into_iter().flatten().chain(&self.time_field);
        let condition = self.parse_filter().ok().flatten();
        let tested = condition.iter().flat_map(|it| it.fields()).cloned();
        named.filter_map(|name| name.parse().ok()).chain(tested).collect()
    }
}

fn envelope_of(value: &[u8], format: Format) -> Option<Envelope> {
    let text = str::from_utf8(value).ok()?.trim_ascii();
    let (_, payload) = split_envelope(text)?;
    let fields = json::members(payload)?;
    let has = |name| fields.iter().any(|field| field.0 == name);
    if has("op") && (has("after") || has("before")) {
        return Some(Envelope::Debezium);
    }
    (is_flattened_change(payload.as_bytes()) || (format == Format::Json && payload != text))
        .then_some(Envelope::Connect)
}

/// If a row lacks a field, returns the paths next to its first missing name. Arrays are not searched.
fn alternatives(mut value: &str, field: &FieldPath) -> Option<Vec<String>> {
    let mut prefix = String::new();
    for name in field.names() {
        if value.starts_with('[') {
            return None;
        }
        let members = json::members(value).unwrap_or_default();
        let Some(found) = members.iter().rfind(|member| member.0 == *name) else {
            return Some(members.iter().map(|(name, _)| format!("{prefix}{name}")).collect());
        };
        (value, prefix) = (found.1, format!("{prefix}{name}."));
    }
    None
}
