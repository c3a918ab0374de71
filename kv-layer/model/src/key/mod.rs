//! Key formats, as configured by a table's `kv.key` setting.
//!
//! - Keys are canonical: a number or UUID has one spelling (`42`, never `042`), and others are rejected. For times only
//!   the zone is fixed, so `09:30:00.5Z` and `09:30:00.50Z` are different keys.
//! - A composite key can always be split into its fields again.
//! - [`KeyFormat::order`] returns a prefix-free encoding that sorts by the fields' types.

mod display;
mod part;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use part::Part;

use crate::encode::escape_zero_bytes;
use crate::{Error, Result};

/// Maximum key size in bytes.
pub const KEY_LIMIT: usize = 16 * 1024;
/// How much of an invalid key an error message quotes.
const EXCERPT_CHARS: usize = 40;
const VALID_FORMATS_MESSAGE: &str =
    "kv.key must be string, int, uuid, time, a combination such as string/int, or integer, long or bytes";

/// The format of a table's keys, set by `kv.key`: `string`, `int`, `uuid` or `time`, a combination such as
/// `string/int`, or `integer`, `long` or `bytes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFormat(Kind);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// Text fields separated by `/`. Composite keys escape `/` as `%2F` and `%` as `%25`; a single field is not
    /// escaped.
    Text(Vec<Part>),
    /// The four bytes of Kafka's IntegerSerializer.
    Integer,
    /// The eight bytes of Kafka's LongSerializer.
    Long,
    Bytes,
}

impl KeyFormat {
    /// Fails if a stored key is too long or does not match the format.
    pub fn check(&self, key: &[u8]) -> Result<()> {
        if key.len() > KEY_LIMIT {
            return Err(Error::TooLarge {
                what: "the key".to_owned(),
                limit: KEY_LIMIT as u64,
            });
        }
        match &self.0 {
            Kind::Text(parts) => self.split_fields(parts, key).map(drop),
            Kind::Integer | Kind::Long => self.decode_integer(key).map(drop),
            Kind::Bytes => Ok(()),
        }
    }

    /// Builds a stored key from its fields. Each is given as text, even for the binary format `integer`.
    pub fn join(&self, fields: &[&str]) -> Result<Vec<u8>> {
        let (expected, given) = (self.len(), fields.len());
        let [first, ..] = fields else {
            bail!("a key needs at least one field");
        };
        if expected != given {
            bail!("kv.key={self} has {expected} fields, but {given} were given");
        }
        let key = match &self.0 {
            Kind::Integer => parse_canonical::<i32>(first).map(|number| number.to_be_bytes().to_vec()),
            Kind::Long => parse_canonical::<i64>(first).map(|number| number.to_be_bytes().to_vec()),
            Kind::Text(_) if given > 1 => {
                let fields: Vec<_> = fields
                    .iter()
                    .map(|field| field.replace('%', "%25").replace('/', "%2F"))
                    .collect();
                Some(fields.join("/").into_bytes())
            }
            Kind::Text(_) | Kind::Bytes => Some(first.as_bytes().to_vec()),
        };
        let key = key.ok_or_else(|| self.invalid_key(first.as_bytes(), "an integer such as 42"))?;
        self.check(&key)?;
        Ok(key)
    }

    /// Splits a stored key into its fields as text. Fails if the key is invalid, or is a `bytes` key that is not UTF-8.
    pub fn split(&self, key: &[u8]) -> Result<Vec<String>> {
        self.check(key)?;
        Ok(match &self.0 {
            Kind::Text(parts) => self
                .split_fields(parts, key)?
                .into_iter()
                .map(Cow::into_owned)
                .collect(),
            Kind::Integer | Kind::Long => vec![self.decode_integer(key)?.to_string()],
            Kind::Bytes => vec![self.decode_utf8(key)?.to_owned()],
        })
    }

    /// Encodes a stored key so that byte order follows the fields' types: 9 sorts before 10.
    pub fn order(&self, key: &[u8]) -> Result<Vec<u8>> {
        self.check(key)?;
        let mut bytes = Vec::with_capacity(key.len() + 2);
        match &self.0 {
            Kind::Text(parts) => {
                let fields = self.split_fields(parts, key)?;
                parts
                    .iter()
                    .zip(&fields)
                    .for_each(|(part, field)| part.encode(field, &mut bytes));
            }
            Kind::Integer | Kind::Long => encode_signed(key, &mut bytes),
            Kind::Bytes => {
                escape_zero_bytes(key, &mut bytes);
                bytes.extend_from_slice(&[0, 1]);
            }
        }
        Ok(bytes)
    }

    /// The common prefix of [`KeyFormat::order`] for all keys that start with `prefix`. Other keys may share it, so the
    /// caller must still check each key.
    pub fn order_of_prefix(&self, prefix: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        match &self.0 {
            Kind::Text(parts) => {
                // A prefix may end in the middle of a character.
                let text = prefix.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                encode_prefix(parts, text, &mut bytes);
            }
            Kind::Integer | Kind::Long => encode_signed(prefix, &mut bytes),
            Kind::Bytes => escape_zero_bytes(prefix, &mut bytes),
        }
        bytes
    }

    /// How many fields a key has.
    #[expect(clippy::len_without_is_empty, reason = "a key needs at least one field")]
    pub fn len(&self) -> usize {
        match &self.0 {
            Kind::Text(parts) => parts.len(),
            Kind::Integer | Kind::Long | Kind::Bytes => 1,
        }
    }

    /// Splits a text key and validates each field.
    fn split_fields<'k>(&self, parts: &[Part], key: &'k [u8]) -> Result<Vec<Cow<'k, str>>> {
        let text = self.decode_utf8(key)?;
        let fields: Vec<_> = if let [_] = parts {
            vec![Cow::Borrowed(text)]
        } else {
            let fields: Option<_> = text.split('/').map(unescape).collect();
            fields.ok_or_else(|| self.invalid_key(key, "'%' written as %25"))?
        };
        if fields.len() != parts.len() {
            return Err(self.invalid_key(key, &format!("{} fields separated by '/'", parts.len())));
        }
        match parts.iter().zip(&fields).find(|(part, field)| !part.is_valid(field)) {
            Some((part, _)) => Err(self.invalid_key(key, part.expected_format())),
            None => Ok(fields),
        }
    }

    fn decode_utf8<'k>(&self, key: &'k [u8]) -> Result<&'k str> {
        std::str::from_utf8(key).map_err(|_| self.invalid_key(key, "valid UTF-8"))
    }

    fn decode_integer(&self, key: &[u8]) -> Result<i64> {
        let length = if self.0 == Kind::Integer { 4 } else { 8 };
        if key.len() != length {
            return Err(self.invalid_key(key, &format!("{length} bytes, big-endian")));
        }
        let negative = key[0] >= 0x80;
        Ok(key.iter().fold(if negative { -1 } else { 0 }, |number, byte| {
            number << 8 | i64::from(*byte)
        }))
    }

    fn invalid_key(&self, key: &[u8], expected: &str) -> Error {
        let text = String::from_utf8_lossy(&key[..key.len().min(4 * EXCERPT_CHARS)]);
        let shown: String = text.chars().take(EXCERPT_CHARS).collect();
        let more = if shown.len() < key.len() { "…" } else { "" };
        Error::invalid(format!(
            "key '{shown}{more}' does not match kv.key={self}: expected {expected}"
        ))
    }
}

fn parse_canonical<N: FromStr + ToString>(text: &str) -> Option<N> {
    text.parse().ok().filter(|number: &N| number.to_string() == text)
}

/// Appends a big-endian signed integer, or a prefix of one, with the sign bit flipped so that negative numbers sort
/// first.
fn encode_signed(number: &[u8], bytes: &mut Vec<u8>) {
    if let [first, rest @ ..] = number {
        bytes.push(first ^ 0x80);
        bytes.extend_from_slice(rest);
    }
}

fn unescape(field: &str) -> Option<Cow<'_, str>> {
    let Some((begin, rest)) = field.split_once('%') else {
        return Some(Cow::Borrowed(field));
    };
    let mut text = begin.to_owned();
    for piece in rest.split('%') {
        let (sign, rest) = match piece.strip_prefix("2F") {
            Some(rest) => ('/', rest),
            None => ('%', piece.strip_prefix("25")?),
        };
        text.push(sign);
        text.push_str(rest);
    }
    Some(Cow::Owned(text))
}

fn encode_prefix(parts: &[Part], prefix: &str, bytes: &mut Vec<u8>) {
    if let [part] = parts {
        return part.encode_prefix(prefix, bytes);
    }
    let mut fields = prefix.split('/').peekable();
    for part in parts {
        let Some(field) = fields.next() else {
            return;
        };
        if fields.peek().is_none() {
            // The last field may be incomplete, and may end in the middle of `%2F`.
            let field = field.strip_suffix("%2").or(field.strip_suffix('%')).unwrap_or(field);
            return part.encode_prefix(&unescape(field).unwrap_or_default(), bytes);
        }
        match unescape(field).filter(|field| part.is_valid(field)) {
            Some(field) => part.encode(&field, bytes),
            // No valid key has this prefix.
            None => return,
        }
    }
}

impl fmt::Display for KeyFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Text(parts) => {
                let names: Vec<_> = parts.iter().map(|part| part.name()).collect();
                f.write_str(&names.join("/"))
            }
            Kind::Integer => f.write_str("integer"),
            Kind::Long => f.write_str("long"),
            Kind::Bytes => f.write_str("bytes"),
        }
    }
}

impl FromStr for KeyFormat {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        Ok(KeyFormat(match text {
            "integer" => Kind::Integer,
            "long" => Kind::Long,
            "bytes" => Kind::Bytes,
            _ => {
                let parts: Option<Vec<_>> = text.split('/').map(Part::from_name).collect();
                Kind::Text(parts.ok_or_else(|| Error::invalid(format!("{VALID_FORMATS_MESSAGE}, not '{text}'")))?)
            }
        }))
    }
}
