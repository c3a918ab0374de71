//! Encodes the new JSON of a stored message.
//!
//! Invariant: unknown fields, and fields whose value is unchanged, keep their bytes and their order.

use std::collections::{BTreeMap, HashMap, VecDeque};

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::decode::{Written, collect_wire_values, is_removed, row_json, written_type};
use super::encode::{Members, Writer, fields_of, write_message};
use super::wire_value::{self, WireValue};
use crate::ValidationError;
use crate::json_input::JsonInput;
use crate::validation_error::{Result, checked_next_depth};

/// The stored values of one field, and the writer's version of their message type.
#[derive(Clone, Copy)]
struct Stored<'s> {
    items: &'s [WireValue<'s>],
    written: Written<'s>,
}

impl Writer<'_> {
    /// `parts` must be valid for both `desc` and `written`.
    pub(super) fn update_fields(
        &mut self,
        desc: &MessageDescriptor,
        written: Written<'_>,
        members: Members<'_>,
        parts: &[WireValue<'_>],
        depth: usize,
    ) -> Result<Vec<u8>> {
        let json = row_json(self.0, |writer| writer.write_message(desc, written, parts, 0))?;
        let before = JsonInput::parse(json.as_bytes(), self.0)?.members(self.0)?;
        let (after, items) = (fields_of(desc, members)?, collect_wire_values(desc, parts, self.0)?);
        let mut changed = BTreeMap::new();
        for field in desc.fields() {
            let number = field.number();
            let (old, new) = (before.get(field.name()).copied(), after.get(&number).map(|it| it.1));
            if self.is_same(&field, old, new, depth)? {
                continue;
            }
            let (inner, out) = (
                written_type(written, number),
                changed.entry(number).or_insert_with(Vec::new),
            );
            let stored = Stored {
                items: items.get(&number).map_or(&[][..], Vec::as_slice),
                written: inner.as_ref(),
            };
            if let Some(new) = new {
                self.update_field(&field, old, new, stored, out, depth)
                    .map_err(|it| it.in_field(field.name()))?;
            }
        }
        let mut out = Vec::new();
        for mut rest in parts.iter().map(|part| part.bytes) {
            while !rest.is_empty() {
                let (entry, (number, _)) = (rest, wire_value::read_field(&mut rest, 0)?);
                let is_dropped = match desc.get_field(number) {
                    // An overridden field of a oneof must not come back.
                    Some(_) => !changed.is_empty() && !items.contains_key(&number),
                    // The row showed this field, and no longer has it.
                    None => (written.and_then(|it| it.get_field(number))).is_some_and(|it| is_removed(&it, desc)),
                };
                match changed.get_mut(&number) {
                    Some(bytes) => out.append(bytes),
                    None if is_dropped => {}
                    None => out.extend_from_slice(&entry[..entry.len() - rest.len()]),
                }
            }
        }
        out.extend(changed.into_values().flatten());
        Ok(out)
    }

    /// Compares values rather than their spelling.
    fn is_same(
        &mut self,
        field: &FieldDescriptor,
        old: Option<JsonInput<'_>>,
        new: Option<JsonInput<'_>>,
        depth: usize,
    ) -> Result<bool> {
        if old.map(JsonInput::json) == new.map(JsonInput::json) {
            return Ok(true);
        }
        let mut encode = |input: Option<JsonInput<'_>>| {
            encoded(|out| input.map_or(Ok(()), |input| self.encode_field(field, input, out, depth)))
        };
        let (old, new) = (encode(old)?, encode(new)?);
        Ok(old.is_some() && old == new)
    }

    fn update_field(
        &mut self,
        field: &FieldDescriptor,
        old: Option<JsonInput<'_>>,
        new: JsonInput<'_>,
        stored: Stored<'_>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<()> {
        match (field.kind(), old) {
            (Kind::Message(entry), _) if field.is_map() => self.update_map(field, &entry, new, stored, out, depth),
            (Kind::Message(_), Some(old)) if field.is_list() => self.update_list(field, old, new, stored, out, depth),
            (Kind::Message(_), Some(_)) => self.update_value(field, new, stored, out, depth),
            _ => self.encode_field(field, new, out, depth),
        }
    }

    fn update_value(
        &mut self,
        field: &FieldDescriptor,
        new: JsonInput<'_>,
        stored: Stored<'_>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<()> {
        match field.kind() {
            // The JSON of a well-known type may have another shape than its fields.
            Kind::Message(desc) if !desc.full_name().starts_with("google.protobuf.") => {
                let (members, depth) = (new.members(self.0)?, checked_next_depth(depth)?);
                let bytes = self.update_fields(&desc, stored.written, members, stored.items, depth)?;
                write_message(field, &bytes, out);
                Ok(())
            }
            _ => self.encode_tagged_value(field, new, out, depth),
        }
    }

    /// An element keeps its bytes even if it has moved.
    fn update_list(
        &mut self,
        field: &FieldDescriptor,
        old: JsonInput<'_>,
        new: JsonInput<'_>,
        stored: Stored<'_>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<()> {
        let mut by_value: HashMap<Vec<u8>, VecDeque<&[u8]>> = HashMap::new();
        for (element, item) in old.elements(self.0)?.into_iter().zip(stored.items) {
            if let Some(value) = encoded(|out| self.encode_tagged_value(field, element, out, depth))? {
                by_value.entry(value).or_default().push_back(item.bytes);
            }
        }
        for (index, element) in new.elements(self.0)?.into_iter().enumerate() {
            let mut value = Vec::new();
            self.encode_tagged_value(field, element, &mut value, depth)
                .map_err(|it| it.in_field(&index.to_string()))?;
            match by_value.get_mut(&value).and_then(VecDeque::pop_front) {
                Some(bytes) => write_message(field, bytes, out),
                None => out.extend(value),
            }
        }
        Ok(())
    }

    fn update_map(
        &mut self,
        field: &FieldDescriptor,
        entry: &MessageDescriptor,
        new: JsonInput<'_>,
        stored: Stored<'_>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<()> {
        let mut positions = HashMap::new();
        for (position, item) in stored.items.iter().enumerate() {
            let json = row_json(self.0, |writer| writer.write_field(field, stored.written, &[*item], 0))?;
            for (name, value) in JsonInput::parse(json.as_bytes(), self.0)?.members(self.0)? {
                positions.insert(name, (position, value.json().to_owned()));
            }
        }
        let mut members = Vec::from_iter(new.members(self.0)?);
        members.sort_by_key(|(name, _)| positions.get(name).map_or(usize::MAX, |it| it.0));
        let written = written_type(stored.written, 2);
        for (name, member) in members {
            let items = match positions.get(&name) {
                Some((position, json)) if json == member.json() => {
                    write_message(field, stored.items[*position].bytes, out);
                    continue;
                }
                Some((position, _)) => collect_wire_values(entry, &[stored.items[*position]], self.0)?.remove(&2),
                None => None,
            };
            let value = Stored {
                items: items.as_deref().unwrap_or_default(),
                written: written.as_ref(),
            };
            let mut both = self.encode_key(entry, &name, depth)?;
            self.update_value(&entry.map_entry_value_field(), member, value, &mut both, depth)
                .map_err(|it| it.in_field(&name))?;
            write_message(field, &both, out);
        }
        Ok(())
    }
}

/// The bytes that `encode` writes, or `None` if the value does not match its type.
fn encoded(encode: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    match encode(&mut out) {
        Err(ValidationError::Wrong { .. }) => Ok(None),
        done => done.map(|()| Some(out)),
    }
}
