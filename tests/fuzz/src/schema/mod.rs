//! Kafka's message schemas, used to build requests and parse responses.
//!
//! The schemas are the broker's own, from `broker/wire/validation/src/messages.txt`. Invariant: [`write`] produces a valid
//! message from any values.

mod parse;
mod read;
#[cfg(test)]
mod tests;
mod write;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

pub use read::read;
pub use write::{Values, put_varint, write, write_with_counts};

/// A message's field.
#[derive(Debug, Clone)]
pub struct Field {
    /// The field's name in Kafka's schemas.
    pub name: &'static str,
    /// A normalized name, shared by all fields with the same meaning.
    pub meaning: String,
    /// Whether the field is an array of `kind`.
    pub is_array: bool,
    /// The field's type, or its element type.
    pub kind: Kind,
    /// The versions that have the field.
    pub versions: RangeInclusive<i16>,
    /// The versions in which the field is nullable.
    pub nullable: Option<RangeInclusive<i16>>,
    /// The tag, and the versions in which the field is tagged.
    pub tag: Option<(u32, RangeInclusive<i16>)>,
    /// The default value, if numeric.
    pub default: Option<i64>,
    /// The nested fields of a struct.
    pub fields: Vec<Field>,
}

/// A field's wire type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    Int64,
    Float64,
    Uuid,
    String,
    Bytes,
    /// Record batches.
    Records,
    Struct,
}

/// A request or a response.
#[derive(Debug, Clone)]
pub struct Message {
    /// Kafka's name of the API.
    pub name: &'static str,
    /// The valid versions.
    pub versions: RangeInclusive<i16>,
    /// The first flexible version.
    pub flexible_from: i16,
    pub fields: Vec<Field>,
}

/// A value that was read, or is to be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// Any numeric type.
    Number(i64),
    Uuid(uuid::Uuid),
    Text(String),
    /// Bytes or records.
    Bytes(Vec<u8>),
}

/// Requests and responses by API key.
#[derive(Debug)]
pub struct Messages {
    requests: BTreeMap<i16, Message>,
    responses: BTreeMap<i16, Message>,
}

impl Messages {
    /// The request of an API.
    pub fn request(&self, key: i16) -> Option<&Message> {
        self.requests.get(&key)
    }

    /// The response of an API.
    pub fn response(&self, key: i16) -> Option<&Message> {
        self.responses.get(&key)
    }
}

/// The schemas of all client APIs.
pub static MESSAGES: LazyLock<Messages> = LazyLock::new(|| parse::messages(weir_wire::validation::MESSAGES));

impl Message {
    /// Returns one encoded message per array, in which that array's length is replaced by the maximum encodable value.
    pub fn claims(&self, version: i16, values: &mut impl Values) -> Vec<Vec<u8>> {
        let (bytes, counts) = write_with_counts(self, version, values);
        let claim = |at: usize| {
            // The compact length of a short array takes one byte.
            let (huge, len): (&[u8], _) = match self.is_flexible(version) {
                true => (&[0xff, 0xff, 0xff, 0xff, 0x0f], 1),
                false => (&[0x7f, 0xff, 0xff, 0xff], 4),
            };
            [&bytes[..at], huge, &bytes[at + len..]].concat()
        };
        counts.into_iter().map(claim).collect()
    }

    /// Whether this version has compact types and tagged fields.
    pub fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }
}

impl Field {
    fn is_nullable(&self, version: i16) -> bool {
        self.nullable
            .as_ref()
            .is_some_and(|versions| versions.contains(&version))
    }

    fn tag_at(&self, version: i16) -> Option<u32> {
        let (tag, versions) = self.tag.as_ref()?;
        versions.contains(&version).then_some(*tag)
    }
}

/// Splits a version's fields into regular and tagged fields.
fn split(fields: &[Field], version: i16) -> (impl Iterator<Item = &Field>, impl Iterator<Item = (u32, &Field)>) {
    let there = move |field: &&Field| field.versions.contains(&version);
    let plain = fields
        .iter()
        .filter(there)
        .filter(move |field| field.tag_at(version).is_none());
    let tagged = (fields.iter().filter(there)).filter_map(move |field| Some((field.tag_at(version)?, field)));
    (plain, tagged)
}
