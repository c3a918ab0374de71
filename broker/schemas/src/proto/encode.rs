//! Encodes JSON, as [`decode`](super::decode) produces it, as a payload. JSON field names are accepted too, and `null` omits a field.
//!
//! A file can define many message types, but consumers expect a specific one. The encoder uses `@type`, or else the
//! type of the previous value or the file's outer message.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost::encoding::{WireType, encode_varint};
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Syntax};

use super::Proto;
use super::decode::whole;
use crate::calendar::SECOND_NANOSECONDS;
use crate::json_input::{JsonInput, no_such_field};
use crate::json_writer::quoted;
use crate::validation_error::{Result, checked_next_depth, mismatch, truncate_for_error};
use crate::wire::zigzag;
use crate::{ValidationError, WorkBudget};

/// The JSON member that selects the message type.
pub(super) const MESSAGE_TYPE_MEMBER: &str = "@type";

pub(super) type Members<'j> = BTreeMap<String, JsonInput<'j>>;

pub(super) struct Writer<'w>(pub(super) &'w mut WorkBudget);

impl Proto {
    /// An update keeps what the JSON of `previous` does not show. A replacement does so only if it changes nothing.
    pub(crate) fn write(
        &self,
        input: JsonInput<'_>,
        previous: Option<(&Proto, &[u8])>,
        is_update: bool,
        budget: &mut WorkBudget,
    ) -> Result<Vec<u8>> {
        let mut members = input.members(budget)?;
        let stored = previous.map(|(schema, payload)| schema.validate_payload(payload, budget));
        let stored = stored.transpose()?;
        let stored_type = stored
            .as_ref()
            .map(|(written, _)| self.message_by_name(written.full_name()));
        let message = match (members.remove(MESSAGE_TYPE_MEMBER), stored_type) {
            (Some(name), _) => self.message_by_name(&name.text().map_err(|it| it.in_field(MESSAGE_TYPE_MEMBER))?)?,
            (None, Some(message)) if is_update => message?,
            (None, stored_type) => self.implied_message(stored_type.and_then(Result::ok), &members, budget)?,
        };
        let mut out = Vec::new();
        match &self.index_path(&message)[..] {
            [0] => out.push(0),
            indexes => {
                let numbers = std::iter::once(indexes.len()).chain(indexes.iter().copied());
                numbers.for_each(|number| encode_varint(zigzag(number as i64), &mut out));
            }
        }
        if let Some(((written, bytes), (schema, payload))) = stored.zip(previous)
            && self.message_that_reads(&written, bytes, budget)?.as_ref() == Some(&message)
        {
            let updated =
                Writer(budget).update_fields(&message, Some(&written), members.clone(), &[whole(bytes)], 1)?;
            if is_update || updated == bytes {
                // Serializers spell the indexes of a message in several ways.
                let own_indexes = &payload[..payload.len() - bytes.len()];
                let indexes = if std::ptr::eq(self, schema) {
                    own_indexes
                } else {
                    &out[..]
                };
                return Ok([indexes, &updated[..]].concat());
            }
        }
        Writer(budget).encode_fields(&message, members, &mut out, 1)?;
        Ok(out)
    }

    /// The type of a row without `@type` that replaces a message of the type `stored`.
    fn implied_message(
        &self,
        stored: Option<MessageDescriptor>,
        members: &Members<'_>,
        budget: &mut WorkBudget,
    ) -> Result<MessageDescriptor> {
        let ambiguous = || {
            mismatch(format!(
                "the schema has several messages: give the full name of one in \"{MESSAGE_TYPE_MEMBER}\""
            ))
        };
        let (stored, outer) = match (stored, self.1.clone()) {
            (Some(stored), Some(outer)) if stored != outer => (stored, outer),
            (stored, outer) => return stored.or(outer).ok_or_else(ambiguous),
        };
        let mut fits = |message: &MessageDescriptor| match Writer(&mut *budget).encode_fields(
            message,
            members.clone(),
            &mut Vec::new(),
            1,
        ) {
            Err(ValidationError::Wrong { .. }) => Ok(false),
            encoded => encoded.map(|()| true),
        };
        match (fits(&stored)?, fits(&outer)?) {
            (true, true) => Err(ambiguous()),
            (false, true) => Ok(outer),
            (_, false) => Ok(stored),
        }
    }

    pub(super) fn message_by_name(&self, name: &str) -> Result<MessageDescriptor> {
        let found = self.0.parent_pool().get_message_by_name(name);
        let found = found.filter(|message| message.parent_file() == self.0 && !message.is_map_entry());
        found.ok_or_else(|| {
            mismatch(format!(
                "the schema has no message with the full name '{}'",
                truncate_for_error(name)
            ))
        })
    }

    /// Returns the message's index path, from the file down through the enclosing messages.
    fn index_path(&self, message: &MessageDescriptor) -> Vec<usize> {
        let mut indexes = Vec::new();
        for inner in std::iter::successors(Some(message.clone()), MessageDescriptor::parent_message) {
            indexes.extend(match inner.parent_message() {
                Some(outer) => outer.child_messages().position(|it| it == inner),
                None => self.0.messages().position(|it| it == inner),
            });
        }
        indexes.reverse();
        indexes
    }
}

impl Writer<'_> {
    fn encode_message(&mut self, desc: &MessageDescriptor, input: JsonInput<'_>, depth: usize) -> Result<Vec<u8>> {
        let (mut out, depth) = (Vec::new(), checked_next_depth(depth)?);
        let known = desc.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
        if known == "Timestamp" && input.is_text() {
            let at = input.timestamp_nanos()?;
            let seconds = i64::try_from(at.div_euclid(SECOND_NANOSECONDS));
            let seconds = seconds.map_err(|_| input.type_mismatch("a time in the range of its type"))?;
            let parts = [(1, seconds), (2, at.rem_euclid(SECOND_NANOSECONDS) as i64)];
            for (number, part) in parts.into_iter().filter(|(_, part)| *part != 0) {
                write_tag(number, WireType::Varint, &mut out);
                encode_varint(part as u64, &mut out);
            }
            return Ok(out);
        }
        let wrapped = match (known, input.json().bytes().next()) {
            ("Value", Some(b'n')) => Some(1),
            ("Value", Some(b'"')) => Some(3),
            ("Value", Some(b't' | b'f')) => Some(4),
            ("Value", Some(b'{')) => Some(5),
            ("Value", Some(b'[')) => Some(6),
            ("Value", _) => Some(2),
            ("EnumValue", _) => None,
            _ => (known == "Struct" || known.ends_with("Value")).then_some(1),
        };
        match wrapped.and_then(|number| desc.get_field(number)) {
            Some(field) => self.encode_field(&field, input, &mut out, depth)?,
            None => {
                let members = input.members(self.0)?;
                self.encode_fields(desc, members, &mut out, depth)?;
            }
        }
        Ok(out)
    }

    fn encode_fields(
        &mut self,
        desc: &MessageDescriptor,
        members: Members<'_>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<()> {
        for (field, member) in fields_of(desc, members)?.into_values() {
            self.encode_field(&field, member, out, depth)
                .map_err(|it| it.in_field(field.name()))?;
        }
        Ok(())
    }

    pub(super) fn encode_field(
        &mut self,
        field: &FieldDescriptor,
        input: JsonInput<'_>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<()> {
        let kind = field.kind();
        if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
            for (name, member) in input.members(self.0)? {
                let mut both = self.encode_key(entry, &name, depth)?;
                self.encode_tagged_value(&entry.map_entry_value_field(), member, &mut both, depth)
                    .map_err(|it| it.in_field(&name))?;
                write_message(field, &both, out);
            }
            return Ok(());
        }
        if !field.is_list() {
            // Like a serializer, omit the zero value of a field without presence.
            let mut value = Vec::new();
            if !field.supports_presence()
                && encode_scalar(&kind, input, &mut value).is_ok()
                && value.iter().all(|byte| *byte == 0)
            {
                return Ok(());
            }
            return self.encode_tagged_value(field, input, out, depth);
        }
        let mut packed = Vec::new();
        for (index, element) in input.elements(self.0)?.into_iter().enumerate() {
            let written = match field.is_packed() {
                true => encode_scalar(&kind, element, &mut packed),
                false => self.encode_tagged_value(field, element, out, depth),
            };
            written.map_err(|it| it.in_field(&index.to_string()))?;
        }
        if !packed.is_empty() {
            write_tag(field.number(), WireType::LengthDelimited, out);
            write_length_prefixed(&packed, out);
        }
        Ok(())
    }

    /// Encodes the first field of a map entry.
    pub(super) fn encode_key(&mut self, entry: &MessageDescriptor, name: &str, depth: usize) -> Result<Vec<u8>> {
        let (field, mut out) = (entry.map_entry_key_field(), Vec::new());
        let json = match field.kind() {
            Kind::String => quoted(name),
            _ => name.to_owned(),
        };
        let key = JsonInput::parse(json.as_bytes(), self.0);
        key.and_then(|key| self.encode_tagged_value(&field, key, &mut out, depth))
            .map_err(|it| it.in_field(name))?;
        Ok(out)
    }

    /// Encodes one value with its field's tag.
    pub(super) fn encode_tagged_value(
        &mut self,
        field: &FieldDescriptor,
        input: JsonInput<'_>,
        out: &mut Vec<u8>,
        depth: usize,
    ) -> Result<()> {
        self.0.spend_bytes(input.json().len())?;
        match field.kind() {
            Kind::Message(desc) => write_message(field, &self.encode_message(&desc, input, depth)?, out),
            kind => {
                write_tag(field.number(), kind.wire_type(), out);
                encode_scalar(&kind, input, out)?;
            }
        }
        Ok(())
    }
}

/// The only top-level message of a file that no other message uses.
pub(super) fn outer_message(file: &FileDescriptor) -> Option<MessageDescriptor> {
    let mut parts = BTreeSet::new();
    for outer in file.messages() {
        let mut within = vec![outer.clone()];
        while let Some(message) = within.pop() {
            let used = message.fields().filter_map(|field| field.kind().as_message().cloned());
            parts.extend(used.filter(|it| *it != outer).map(|it| it.full_name().to_owned()));
            within.extend(message.child_messages());
        }
    }
    let mut unused = file.messages().filter(|it| !parts.contains(it.full_name()));
    unused.next().filter(|_| unused.next().is_none())
}

/// The fields that these members set, by number.
pub(super) fn fields_of<'j>(
    desc: &MessageDescriptor,
    members: Members<'j>,
) -> Result<BTreeMap<u32, (FieldDescriptor, JsonInput<'j>)>> {
    let (mut fields, mut chosen) = (BTreeMap::new(), BTreeMap::new());
    for (name, member) in members {
        let field = desc
            .get_field_by_name(&name)
            .or_else(|| desc.get_field_by_json_name(&name));
        let field = field.ok_or_else(|| no_such_field(&name))?;
        if member.is_null() && !accepts_null(&field) {
            continue;
        }
        let oneof = field.field_descriptor_proto().oneof_index;
        let other = oneof.and_then(|oneof| chosen.insert(oneof, name.clone()));
        let twice = fields.insert(field.number(), (field, member));
        if let Some(other) = other.or(twice.map(|(field, _)| field.json_name().to_owned())) {
            let reason = format!(
                "conflicts with {}: omit one, or set it to null",
                truncate_for_error(&other)
            );
            return Err(mismatch(reason).in_field(&name));
        }
    }
    Ok(fields)
}

/// Writes an encoded message as the value of a field.
pub(super) fn write_message(field: &FieldDescriptor, bytes: &[u8], out: &mut Vec<u8>) {
    if field.is_group() {
        write_tag(field.number(), WireType::StartGroup, out);
        out.extend_from_slice(bytes);
        write_tag(field.number(), WireType::EndGroup, out);
    } else {
        write_tag(field.number(), WireType::LengthDelimited, out);
        write_length_prefixed(bytes, out);
    }
}

/// Whether `null` is a value of the field.
fn accepts_null(field: &FieldDescriptor) -> bool {
    match field.kind() {
        _ if field.is_list() => false,
        Kind::Message(desc) => desc.full_name() == "google.protobuf.Value",
        Kind::Enum(desc) => desc.full_name() == "google.protobuf.NullValue",
        _ => false,
    }
}

fn encode_scalar(kind: &Kind, input: JsonInput<'_>, out: &mut Vec<u8>) -> Result<()> {
    match kind {
        Kind::Double => out.extend(input.double()?.to_le_bytes()),
        Kind::Float => out.extend(input.float()?.to_le_bytes()),
        Kind::Int32 => encode_varint(i64::from(input.integer::<i32>()?) as u64, out),
        Kind::Int64 => encode_varint(input.integer::<i64>()? as u64, out),
        Kind::Uint32 => encode_varint(input.integer::<u32>()?.into(), out),
        Kind::Uint64 => encode_varint(input.integer()?, out),
        Kind::Sint32 => encode_varint(zigzag(input.integer::<i32>()?.into()), out),
        Kind::Sint64 => encode_varint(zigzag(input.integer()?), out),
        Kind::Fixed32 => out.extend(input.integer::<u32>()?.to_le_bytes()),
        Kind::Fixed64 => out.extend(input.integer::<u64>()?.to_le_bytes()),
        Kind::Sfixed32 => out.extend(input.integer::<i32>()?.to_le_bytes()),
        Kind::Sfixed64 => out.extend(input.integer::<i64>()?.to_le_bytes()),
        Kind::Bool => out.push(input.boolean()?.into()),
        Kind::String => write_length_prefixed(input.text()?.as_bytes(), out),
        Kind::Bytes | Kind::Message(_) => write_length_prefixed(&input.bytes()?, out),
        Kind::Enum(desc) if desc.full_name() == "google.protobuf.NullValue" && input.is_null() => out.push(0),
        Kind::Enum(desc) => {
            // proto3 enums are open: they accept numbers that have no name.
            let is_open = desc.parent_file().syntax() == Syntax::Proto3;
            let number = match input.text() {
                Ok(name) => desc.get_value_by_name(&name).map(|value| value.number()),
                Err(_) => input
                    .integer::<i32>()
                    .ok()
                    .filter(|it| is_open || desc.get_value(*it).is_some()),
            };
            let number = number.ok_or_else(|| input.type_mismatch("a value of the enum"))?;
            encode_varint(i64::from(number) as u64, out);
        }
    }
    Ok(())
}

fn write_length_prefixed(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn write_tag(number: u32, wire: WireType, out: &mut Vec<u8>) {
    encode_varint(u64::from(number) << 3 | wire as u64, out);
}
