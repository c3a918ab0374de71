//! Decodes a message to JSON. Fields have their `.proto` names, 64-bit integers are numbers, and a field without presence has its
//! default. Timestamps are strings; wrappers, `Struct` and related types are unwrapped.

use std::collections::BTreeMap;

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::Proto;
use super::validate::is_packed;
use super::wire_value::{self, WireValue};
use crate::WorkBudget;
use crate::json_writer::{JsonWriter, timestamp_from_nanos};
use crate::validation_error::{Result, checked_next_depth};
use crate::wire::unzigzag;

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

struct Writer<'w> {
    budget: &'w mut WorkBudget,
    out: &'w mut JsonWriter,
}

impl Proto {
    pub(crate) fn write_json(&self, payload: &[u8], budget: &mut WorkBudget, out: &mut JsonWriter) -> Result<()> {
        let (message, bytes) = self.validate_payload(payload, budget)?;
        Writer { budget, out }.write_message(
            &message,
            &[WireValue {
                bytes,
                ..DEFAULT_WIRE_VALUE
            }],
            0,
        )
    }
}

impl Writer<'_> {
    /// If a message occurs in several parts, they are merged.
    fn write_message(&mut self, desc: &MessageDescriptor, parts: &[WireValue<'_>], depth: usize) -> Result<()> {
        let (items, depth) = (self.collect_wire_values(desc, parts)?, checked_next_depth(depth)?);
        let items_of = |number: u32| items.get(&number).map_or(&[][..], Vec::as_slice);
        let bits = |number| items_of(number).last().map_or(0, |item| item.bits);
        let known = desc.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
        if known == "Timestamp"
            && let Some(at) =
                timestamp_from_nanos(i128::from(bits(1) as i64) * 1_000_000_000 + i128::from(bits(2) as i32))
        {
            self.out.string(&self.out.format_time(at, 1));
            return Ok(());
        }
        let wrapped = match known {
            "Value" => items.keys().next().copied().or(Some(1)),
            "EnumValue" => None,
            _ => (known == "Struct" || known.ends_with("Value")).then_some(1),
        };
        if let Some(field) = wrapped.and_then(|number| desc.get_field(number)) {
            return self.write_field(&field, items_of(field.number()), depth);
        }
        self.out.raw('{');
        for field in desc.fields() {
            self.budget.spend(1)?;
            if items.contains_key(&field.number()) || !field.supports_presence() {
                self.out.begin_member(field.name());
                self.write_field(&field, items_of(field.number()), depth)?;
            }
        }
        self.out.raw('}');
        Ok(())
    }

    fn collect_wire_values<'b>(
        &mut self,
        desc: &MessageDescriptor,
        parts: &[WireValue<'b>],
    ) -> Result<WireValuesByField<'b>> {
        let (mut items, mut chosen) = (WireValuesByField::new(), BTreeMap::new());
        for mut rest in parts.iter().map(|part| part.bytes) {
            while !rest.is_empty() {
                self.budget.spend(WIRE_VALUE_COST)?;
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

    fn write_field(&mut self, field: &FieldDescriptor, items: &[WireValue<'_>], depth: usize) -> Result<()> {
        let kind = field.kind();
        if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
            return self.write_map(entry, items, depth);
        }
        if !field.is_list() {
            return self.write_value(&kind, items, depth);
        }
        self.out.raw('[');
        for item in items {
            let mut packed = item.bytes;
            if !is_packed(field, *item) {
                self.out.begin_element();
                self.write_value(&kind, &[*item], depth)?;
                continue;
            }
            while !packed.is_empty() {
                self.out.begin_element();
                self.write_value(
                    &kind,
                    &[wire_value::read_untagged(&mut packed, kind.wire_type())?],
                    depth,
                )?;
            }
        }
        self.out.raw(']');
        Ok(())
    }

    fn write_map(&mut self, entry: &MessageDescriptor, items: &[WireValue<'_>], depth: usize) -> Result<()> {
        let (key_kind, value_kind) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
        let mut entries = BTreeMap::new();
        for item in items {
            let mut both = self.collect_wire_values(entry, &[*item])?;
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
            self.write_value(&value_kind, &value, depth)?;
        }
        self.out.raw('}');
        Ok(())
    }

    fn write_value(&mut self, kind: &Kind, items: &[WireValue<'_>], depth: usize) -> Result<()> {
        self.out.check_size()?;
        if let Kind::Message(desc) = kind {
            return self.write_message(desc, items, depth);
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
