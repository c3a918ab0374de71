//! Decodes a message to JSON. Fields have their `.proto` names, 64-bit integers are numbers, and a field without presence has its
//! default. Timestamps are strings; wrappers, `Struct` and related types are unwrapped.
//!
//! A row is decoded as a consumer with the reader's schema sees it. Stored fields that only the writer's schema has are kept.

use std::collections::BTreeMap;

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Value};

use super::Proto;
use super::encode::MESSAGE_TYPE_MEMBER;
use super::validate::{check_message, is_packed};
use super::wire_value::{self, WireValue};
use crate::calendar::SECOND_NANOSECONDS;
use crate::json_writer::JsonWriter;
use crate::validation_error::{Result, checked_next_depth};
use crate::wire::unzigzag;
use crate::{ValidationError, WorkBudget};

/// Budget cost of buffering a wire value until its field is written.
const WIRE_VALUE_COST: u64 = 16;
/// The value of a field that is absent from the payload.
const DEFAULT_WIRE_VALUE: WireValue<'static> = WireValue {
    wire: WireType::Varint,
    bits: 0,
    bytes: &[],
};

/// A message's wire values by field number.
type WireValuesByField<'b> = BTreeMap<u32, Vec<WireValue<'b>>>;
/// The writer's version of a message, if it is read with another.
pub(super) type Written<'w> = Option<&'w MessageDescriptor>;

pub(super) struct Writer<'w> {
    budget: &'w mut WorkBudget,
    out: &'w mut JsonWriter,
    /// Whether an absent `proto2` field shows its declared default.
    has_defaults: bool,
}

impl Proto {
    pub(crate) fn write_json(&self, payload: &[u8], budget: &mut WorkBudget, out: &mut JsonWriter) -> Result<()> {
        let (message, bytes) = self.validate_payload(payload, budget)?;
        let mut writer = Writer {
            budget,
            out,
            has_defaults: false,
        };
        writer.write_message(&message, None, &[whole(bytes)], 0)
    }

    /// Decodes a payload for `reader`. With `names_type`, a message other than the file's outer one has `@type`.
    pub(crate) fn resolve(
        &self,
        payload: &[u8],
        reader: &Proto,
        names_type: bool,
        budget: &mut WorkBudget,
    ) -> Result<String> {
        let (written, bytes) = self.validate_payload(payload, budget)?;
        let (file, message, older) = match std::ptr::eq(self, reader) {
            false if let Some(newer) = reader.message_that_reads(&written, bytes, budget)? => {
                (reader, newer, Some(&written))
            }
            _ => (self, written.clone(), None),
        };
        let json = row_json(budget, |writer| {
            writer.write_message(&message, older, &[whole(bytes)], 0)
        })?;
        Ok(match json.strip_prefix('{') {
            Some(rest) if names_type && file.1.as_ref() != Some(&message) => {
                let comma = if rest == "}" { "" } else { "," };
                format!(r#"{{"{MESSAGE_TYPE_MEMBER}":"{}"{comma}{rest}"#, message.full_name())
            }
            _ => json,
        })
    }

    /// See [`Schema::supplied_fields`](crate::Schema::supplied_fields).
    pub(crate) fn supplied_fields(&self, writer: &Proto) -> Vec<(String, String)> {
        let mut supplied = Vec::new();
        for message in self.0.parent_pool().all_messages() {
            let Some(written) = writer.0.parent_pool().get_message_by_name(message.full_name()) else {
                continue;
            };
            for field in message.fields() {
                let source = match written.get_field(field.number()) {
                    Some(old) => (old.name() != field.name()).then(|| old.name().to_owned()),
                    None if field.supports_presence() => field.field_descriptor_proto().default_value.clone(),
                    None => Some(String::new()),
                };
                supplied.extend(source.map(|source| (field.name().to_owned(), source)));
            }
        }
        supplied
    }

    /// This file's version of another file's message, if `bytes` are valid for it.
    pub(super) fn message_that_reads(
        &self,
        written: &MessageDescriptor,
        bytes: &[u8],
        budget: &mut WorkBudget,
    ) -> Result<Option<MessageDescriptor>> {
        let Ok(message) = self.message_by_name(written.full_name()) else {
            return Ok(None);
        };
        match check_message(&message, bytes, budget, 0) {
            Err(ValidationError::Wrong { .. }) => Ok(None),
            checked => checked.map(|()| Some(message)),
        }
    }
}

pub(super) fn whole(bytes: &[u8]) -> WireValue<'_> {
    WireValue {
        bytes,
        ..DEFAULT_WIRE_VALUE
    }
}

/// Returns the JSON that `write` produces for a row.
pub(super) fn row_json(budget: &mut WorkBudget, write: impl FnOnce(&mut Writer<'_>) -> Result<()>) -> Result<String> {
    let mut out = JsonWriter::with_sortable_timestamps();
    write(&mut Writer {
        budget,
        out: &mut out,
        has_defaults: true,
    })?;
    Ok(out.finish())
}

/// The writer's version of the message in this field.
pub(super) fn written_type(written: Written<'_>, number: u32) -> Option<MessageDescriptor> {
    written?.get_field(number)?.kind().as_message().cloned()
}

/// Whether a row shows this field of the writer's message, although the reader's lacks it.
pub(super) fn is_removed(field: &FieldDescriptor, reader: &MessageDescriptor) -> bool {
    reader.get_field(field.number()).is_none() && reader.get_field_by_name(field.name()).is_none()
}

pub(super) fn collect_wire_values<'b>(
    desc: &MessageDescriptor,
    parts: &[WireValue<'b>],
    budget: &mut WorkBudget,
) -> Result<WireValuesByField<'b>> {
    let (mut items, mut chosen) = (WireValuesByField::new(), BTreeMap::new());
    for mut rest in parts.iter().map(|part| part.bytes) {
        while !rest.is_empty() {
            budget.spend(WIRE_VALUE_COST)?;
            let (number, item) = wire_value::read_field(&mut rest, 0)?;
            let Some(field) = desc.get_field(number) else { continue };
            // The last field of a oneof wins.
            let before = field
                .field_descriptor_proto()
                .oneof_index
                .and_then(|oneof| chosen.insert(oneof, number));
            if let Some(before) = before.filter(|before| *before != number) {
                items.remove(&before);
            }
            items.entry(number).or_default().push(item);
        }
    }
    Ok(items)
}

impl Writer<'_> {
    /// If a message occurs in several parts, they are merged.
    pub(super) fn write_message(
        &mut self,
        desc: &MessageDescriptor,
        written: Written<'_>,
        parts: &[WireValue<'_>],
        depth: usize,
    ) -> Result<()> {
        let (items, depth) = (
            collect_wire_values(desc, parts, self.budget)?,
            checked_next_depth(depth)?,
        );
        let items_of = |number: u32| items.get(&number).map_or(&[][..], Vec::as_slice);
        let bits = |number| items_of(number).last().map_or(0, |item| item.bits);
        let known = desc.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
        if known == "Timestamp" {
            let at = i128::from(bits(1) as i64) * SECOND_NANOSECONDS + i128::from(bits(2) as i32);
            self.out.string(&self.out.format_time(at, 1));
            return Ok(());
        }
        let wrapped = match known {
            "Value" => items.keys().next().copied().or(Some(1)),
            "EnumValue" => None,
            _ => (known == "Struct" || known.ends_with("Value")).then_some(1),
        };
        if let Some(field) = wrapped.and_then(|number| desc.get_field(number)) {
            return self.write_field(&field, None, items_of(field.number()), depth);
        }
        self.out.raw('{');
        for field in desc.fields() {
            self.budget.spend(1)?;
            if items.contains_key(&field.number()) || !field.supports_presence() {
                self.out.begin_member(field.name());
                let inner = written_type(written, field.number());
                self.write_field(&field, inner.as_ref(), items_of(field.number()), depth)?;
            } else if self.has_defaults
                && field.field_descriptor_proto().default_value.is_some()
                && field.containing_oneof().is_none()
            {
                self.out.begin_member(field.name());
                self.write_default(&field)?;
            }
        }
        if let Some(written) = written {
            self.write_removed_fields(desc, written, parts, depth)?;
        }
        self.out.raw('}');
        Ok(())
    }

    fn write_removed_fields(
        &mut self,
        desc: &MessageDescriptor,
        written: &MessageDescriptor,
        parts: &[WireValue<'_>],
        depth: usize,
    ) -> Result<()> {
        self.budget.spend(written.fields().len() as u64)?;
        if !written.fields().any(|field| is_removed(&field, desc)) {
            return Ok(());
        }
        for (number, items) in collect_wire_values(written, parts, self.budget)? {
            if let Some(field) = written.get_field(number).filter(|field| is_removed(field, desc)) {
                self.out.begin_member(field.name());
                self.write_field(&field, None, &items, depth)?;
            }
        }
        Ok(())
    }

    fn write_default(&mut self, field: &FieldDescriptor) -> Result<()> {
        let before = self.out.len();
        match Value::default_value_for_field(field) {
            Value::Bool(value) => self.out.raw(value),
            Value::I32(number) => self.out.raw(number),
            Value::I64(number) => self.out.raw(number),
            Value::U32(number) => self.out.raw(number),
            Value::U64(number) => self.out.raw(number),
            Value::F32(number) => self.out.float(number),
            Value::F64(number) => self.out.float(number),
            Value::String(text) => self.out.string(&text),
            Value::Bytes(bytes) => self.out.bytes(&bytes),
            Value::EnumNumber(number) => {
                let item = WireValue {
                    bits: number as u64,
                    ..DEFAULT_WIRE_VALUE
                };
                write_scalar(&field.kind(), item, self.out);
            }
            Value::Message(_) | Value::List(_) | Value::Map(_) => self.out.raw("null"),
        }
        self.budget.spend_bytes(self.out.len() - before)?;
        self.out.check_size()
    }

    pub(super) fn write_field(
        &mut self,
        field: &FieldDescriptor,
        written: Written<'_>,
        items: &[WireValue<'_>],
        depth: usize,
    ) -> Result<()> {
        let kind = field.kind();
        if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
            return self.write_map(entry, written_type(written, 2).as_ref(), items, depth);
        }
        if !field.is_list() {
            return self.write_value(&kind, written, items, depth);
        }
        self.out.raw('[');
        for item in items {
            let mut packed = item.bytes;
            if !is_packed(field, *item) {
                self.out.begin_element();
                self.write_value(&kind, written, &[*item], depth)?;
                continue;
            }
            while !packed.is_empty() {
                self.out.begin_element();
                self.write_value(
                    &kind,
                    None,
                    &[wire_value::read_untagged(&mut packed, kind.wire_type())?],
                    depth,
                )?;
            }
        }
        self.out.raw(']');
        Ok(())
    }

    fn write_map(
        &mut self,
        entry: &MessageDescriptor,
        written: Written<'_>,
        items: &[WireValue<'_>],
        depth: usize,
    ) -> Result<()> {
        let (key_kind, value_kind) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
        let mut entries = BTreeMap::new();
        for item in items {
            let mut both = collect_wire_values(entry, &[*item], self.budget)?;
            let key = both
                .get(&1)
                .and_then(|keys| keys.last().copied())
                .unwrap_or(DEFAULT_WIRE_VALUE);
            let name = match key_kind {
                Kind::String => String::from_utf8_lossy(key.bytes).into_owned(),
                _ => {
                    let mut name = JsonWriter::enabled();
                    write_scalar(&key_kind, key, &mut name);
                    name.finish()
                }
            };
            entries.insert(name, both.remove(&2).unwrap_or_default());
        }
        self.out.raw('{');
        for (name, value) in entries {
            self.out.begin_member(&name);
            self.write_value(&value_kind, written, &value, depth)?;
        }
        self.out.raw('}');
        Ok(())
    }

    fn write_value(&mut self, kind: &Kind, written: Written<'_>, items: &[WireValue<'_>], depth: usize) -> Result<()> {
        self.out.check_size()?;
        if let Kind::Message(desc) = kind {
            return self.write_message(desc, written, items, depth);
        }
        let item = items.last().copied().unwrap_or(DEFAULT_WIRE_VALUE);
        self.budget.spend_bytes(item.bytes.len())?;
        write_scalar(kind, item, self.out);
        Ok(())
    }
}

fn write_scalar(kind: &Kind, WireValue { bits, bytes, .. }: WireValue<'_>, out: &mut JsonWriter) {
    match kind {
        Kind::Double => out.float(f64::from_bits(bits)),
        Kind::Float => out.float(f32::from_bits(bits as u32)),
        Kind::Int32 | Kind::Sfixed32 => out.raw(bits as i32),
        Kind::Int64 | Kind::Sfixed64 => out.raw(bits as i64),
        Kind::Uint32 | Kind::Fixed32 => out.raw(bits as u32),
        Kind::Uint64 | Kind::Fixed64 => out.raw(bits),
        Kind::Sint32 => out.raw(unzigzag((bits as u32).into())),
        Kind::Sint64 => out.raw(unzigzag(bits)),
        Kind::Bool => out.raw(bits != 0),
        Kind::String => out.string(&String::from_utf8_lossy(bytes)),
        Kind::Bytes | Kind::Message(_) => out.bytes(bytes),
        Kind::Enum(desc) if desc.full_name() == "google.protobuf.NullValue" => out.raw("null"),
        Kind::Enum(desc) => match desc.get_value(bits as i32) {
            Some(value) => out.string(value.name()),
            None => out.raw(bits as i32),
        },
    }
}
