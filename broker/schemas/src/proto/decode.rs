//! Decodes a message to JSON. Fields have their `.proto` names, 64-bit integers are numbers, and a field without presence has its
//! default. Timestamps are strings; wrappers, `Struct` and related types are unwrapped.

use std::collections::BTreeMap;

use prost_reflect::prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::Proto;
use super::item::{self, Item};
use super::validate::is_packed;
use crate::WorkBudget;
use crate::json_writer::{JsonWriter, moment};
use crate::validation_error::{Result, deeper};
use crate::wire::unzigzag;

/// What it costs to keep an item until its field is written.
const ITEM_STEPS: u64 = 16;
/// What a field has that is not written.
const ZERO: Item<'static> = Item {
    wire: WireType::Varint,
    bits: 0,
    bytes: &[],
};

/// The items of a message, by their fields' numbers.
type Items<'b> = BTreeMap<u32, Vec<Item<'b>>>;

struct Writer<'w> {
    budget: &'w mut WorkBudget,
    out: &'w mut JsonWriter,
}

impl Proto {
    pub(crate) fn show(&self, payload: &[u8], budget: &mut WorkBudget, out: &mut JsonWriter) -> Result<()> {
        let (message, bytes) = self.checked(payload, budget)?;
        Writer { budget, out }.message(&message, &[Item { bytes, ..ZERO }], 0)
    }
}

impl Writer<'_> {
    /// A message that comes in several parts is all of them.
    fn message(&mut self, of: &MessageDescriptor, parts: &[Item<'_>], depth: usize) -> Result<()> {
        let (items, depth) = (self.items(of, parts)?, deeper(depth)?);
        let of_field = |number: u32| items.get(&number).map_or(&[][..], Vec::as_slice);
        let bits = |number| of_field(number).last().map_or(0, |item| item.bits);
        let known = of.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
        if known == "Timestamp"
            && let Some(at) = moment(i128::from(bits(1) as i64) * 1_000_000_000 + i128::from(bits(2) as i32))
        {
            self.out.string(&self.out.time(at, 1));
            return Ok(());
        }
        let wrapped = match known {
            "Value" => items.keys().next().copied().or(Some(1)),
            "EnumValue" => None,
            _ => (known == "Struct" || known.ends_with("Value")).then_some(1),
        };
        if let Some(field) = wrapped.and_then(|number| of.get_field(number)) {
            return self.field(&field, of_field(field.number()), depth);
        }
        self.out.raw('{');
        for field in of.fields() {
            self.budget.spend(1)?;
            if items.contains_key(&field.number()) || !field.supports_presence() {
                self.out.member(field.name());
                self.field(&field, of_field(field.number()), depth)?;
            }
        }
        self.out.raw('}');
        Ok(())
    }

    fn items<'b>(&mut self, of: &MessageDescriptor, parts: &[Item<'b>]) -> Result<Items<'b>> {
        let (mut items, mut chosen) = (Items::new(), BTreeMap::new());
        for mut rest in parts.iter().map(|part| part.bytes) {
            while !rest.is_empty() {
                self.budget.spend(ITEM_STEPS)?;
                let (number, item) = item::next(&mut rest, 0)?;
                let Some(field) = of.get_field(number) else { continue };
                // Of a oneof the last one counts.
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

    fn field(&mut self, field: &FieldDescriptor, items: &[Item<'_>], depth: usize) -> Result<()> {
        let kind = field.kind();
        if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
            return self.map(entry, items, depth);
        }
        if !field.is_list() {
            return self.value(&kind, items, depth);
        }
        self.out.raw('[');
        for item in items {
            let mut packed = item.bytes;
            if !is_packed(field, *item) {
                self.out.element();
                self.value(&kind, &[*item], depth)?;
                continue;
            }
            while !packed.is_empty() {
                self.out.element();
                self.value(&kind, &[item::untagged(&mut packed, kind.wire_type())?], depth)?;
            }
        }
        self.out.raw(']');
        Ok(())
    }

    fn map(&mut self, entry: &MessageDescriptor, items: &[Item<'_>], depth: usize) -> Result<()> {
        let (of_keys, of_values) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
        let mut entries = BTreeMap::new();
        for item in items {
            let mut both = self.items(entry, &[*item])?;
            let key = both.get(&1).and_then(|keys| keys.last().copied()).unwrap_or(ZERO);
            let name = match of_keys {
                Kind::String => String::from_utf8_lossy(key.bytes).into_owned(),
                _ => {
                    let mut name = JsonWriter::text();
                    scalar(&of_keys, key, &mut name);
                    name.finish()
                }
            };
            entries.insert(name, both.remove(&2).unwrap_or_default());
        }
        self.out.raw('{');
        for (name, value) in entries {
            self.out.member(&name);
            self.value(&of_values, &value, depth)?;
        }
        self.out.raw('}');
        Ok(())
    }

    fn value(&mut self, kind: &Kind, items: &[Item<'_>], depth: usize) -> Result<()> {
        self.out.check_size()?;
        if let Kind::Message(of) = kind {
            return self.message(of, items, depth);
        }
        let item = items.last().copied().unwrap_or(ZERO);
        self.budget.spend_on(item.bytes.len())?;
        scalar(kind, item, self.out);
        Ok(())
    }
}

fn scalar(kind: &Kind, Item { bits, bytes, .. }: Item<'_>, out: &mut JsonWriter) {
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
        Kind::Enum(of) if of.full_name() == "google.protobuf.NullValue" => out.raw("null"),
        Kind::Enum(of) => match of.get_value(bits as i32) {
            Some(value) => out.string(value.name()),
            None => out.raw(bits as i32),
        },
    }
}
