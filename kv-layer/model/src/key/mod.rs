//! Keys: what a table's setting `kv.key` says of the bytes that name a row.
//!
//! - One row has one key: a number or UUID is written in one way only (`42`, never `042`), and every other is refused.
//!   Of times only the zone is fixed; `09:30:00.5Z` and `09:30:00.50Z` are two keys.
//! - Fields that are joined can be split again, whatever is in them.
//! - [`KeyFormat::order`] gives bytes that are in the order of the fields' types, and that do not begin with another
//!   key's.

mod display;
mod part;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use part::Part;

use crate::encode::escape;
use crate::{Error, Result};

/// The longest key, in bytes.
pub const KEY_LIMIT: usize = 16 * 1024;
/// So many characters of a wrong key are shown.
const SHOWN: usize = 40;
const FORMATS: &str =
    "kv.key must be string, int, uuid, time, a combination such as string/int, or integer, long or bytes";

/// What the keys of a table look like. The setting `kv.key`: `string`, `int`, `uuid` or `time`, or several of these as
/// in `string/int`; or `integer`, `long` or `bytes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFormat(Kind);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// Text, with a `/` between fields. One field alone stands as it is; of several, each has `/` as `%2F` and `%` as
    /// `%25`.
    Text(Vec<Part>),
    /// The four bytes of Kafka's IntegerSerializer.
    Integer,
    /// The eight bytes of Kafka's LongSerializer.
    Long,
    /// Anything.
    Bytes,
}

impl KeyFormat {
    /// Refuses a record's key that does not fit, or is too long.
    pub fn check(&self, key: &[u8]) -> Result<()> {
        if key.len() > KEY_LIMIT {
            return Err(Error::TooLarge {
                what: "the key".to_owned(),
                limit: KEY_LIMIT as u64,
            });
        }
        match &self.0 {
            Kind::Text(parts) => self.fields(parts, key).map(drop),
            Kind::Integer | Kind::Long => self.number(key).map(drop),
            Kind::Bytes => Ok(()),
        }
    }

    /// The key of a row with these fields, each as text: `42` is also how an `integer` is given.
    pub fn join(&self, fields: &[&str]) -> Result<Vec<u8>> {
        let (expected, given) = (self.len(), fields.len());
        let [first, ..] = fields else {
            return Err(Error::invalid("a key needs at least one field"));
        };
        if expected != given {
            bail!("kv.key={self} has {expected} fields, but {given} were given");
        }
        let key = match &self.0 {
            Kind::Integer => canonical::<i32>(first).map(|number| number.to_be_bytes().to_vec()),
            Kind::Long => canonical::<i64>(first).map(|number| number.to_be_bytes().to_vec()),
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

    /// The fields of a key, each as text. Only a key of `bytes` that is no text has none.
    pub fn split(&self, key: &[u8]) -> Result<Vec<String>> {
        self.check(key)?;
        Ok(match &self.0 {
            Kind::Text(parts) => self.fields(parts, key)?.into_iter().map(Cow::into_owned).collect(),
            Kind::Integer | Kind::Long => vec![self.number(key)?.to_string()],
            Kind::Bytes => vec![self.text(key)?.to_owned()],
        })
    }

    /// Bytes that are less than another key's if the key comes first by the types of its fields: 9 before 10.
    pub fn order(&self, key: &[u8]) -> Result<Vec<u8>> {
        self.check(key)?;
        let mut bytes = Vec::with_capacity(key.len() + 2);
        match &self.0 {
            Kind::Text(parts) => {
                let fields = self.fields(parts, key)?;
                parts
                    .iter()
                    .zip(&fields)
                    .for_each(|(part, field)| part.order(field, &mut bytes));
            }
            Kind::Integer | Kind::Long => signed_order(key, &mut bytes),
            Kind::Bytes => {
                escape(key, &mut bytes);
                bytes.extend_from_slice(&[0, 1]);
            }
        }
        Ok(bytes)
    }

    /// What the bytes of [`KeyFormat::order`] begin with for every key that begins with `prefix`. Other keys may have
    /// the same, so look at the keys, too.
    pub fn order_of_prefix(&self, prefix: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        match &self.0 {
            Kind::Text(parts) => {
                // A prefix may end in the middle of a character.
                let text = prefix.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                prefix_order(parts, text, &mut bytes);
            }
            Kind::Integer | Kind::Long => signed_order(prefix, &mut bytes),
            Kind::Bytes => escape(prefix, &mut bytes),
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

    /// The fields of a text key, each of which fits its part.
    fn fields<'k>(&self, parts: &[Part], key: &'k [u8]) -> Result<Vec<Cow<'k, str>>> {
        let text = self.text(key)?;
        let fields: Vec<_> = if let [_] = parts {
            vec![Cow::Borrowed(text)]
        } else {
            let fields: Option<_> = text.split('/').map(unescape).collect();
            fields.ok_or_else(|| self.invalid_key(key, "'%' written as %25"))?
        };
        if fields.len() != parts.len() {
            return Err(self.invalid_key(key, &format!("{} fields separated by '/'", parts.len())));
        }
        match parts.iter().zip(&fields).find(|(part, field)| !part.fits(field)) {
            Some((part, _)) => Err(self.invalid_key(key, part.example())),
            None => Ok(fields),
        }
    }

    fn text<'k>(&self, key: &'k [u8]) -> Result<&'k str> {
        std::str::from_utf8(key).map_err(|_| self.invalid_key(key, "valid UTF-8"))
    }

    fn number(&self, key: &[u8]) -> Result<i64> {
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
        let text = String::from_utf8_lossy(&key[..key.len().min(4 * SHOWN)]);
        let shown: String = text.chars().take(SHOWN).collect();
        let more = if shown.len() < key.len() { "…" } else { "" };
        Error::invalid(format!(
            "key '{shown}{more}' does not match kv.key={self}: expected {expected}"
        ))
    }
}

fn canonical<N: FromStr + ToString>(text: &str) -> Option<N> {
    text.parse().ok().filter(|number: &N| number.to_string() == text)
}

/// The bytes of a signed number, or its first ones, with negative numbers before the others.
fn signed_order(number: &[u8], bytes: &mut Vec<u8>) {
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

fn prefix_order(parts: &[Part], prefix: &str, bytes: &mut Vec<u8>) {
    if let [part] = parts {
        return part.order_of_prefix(prefix, bytes);
    }
    let mut fields = prefix.split('/').peekable();
    for part in parts {
        let Some(field) = fields.next() else {
            return;
        };
        if fields.peek().is_none() {
            // The last field may go on, and may have been cut within `%2F`.
            let field = field.strip_suffix("%2").or(field.strip_suffix('%')).unwrap_or(field);
            return part.order_of_prefix(&unescape(field).unwrap_or_default(), bytes);
        }
        match unescape(field).filter(|field| part.fits(field)) {
            Some(field) => part.order(&field, bytes),
            // No key begins so.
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
                let parts: Option<Vec<_>> = text.split('/').map(Part::named).collect();
                Kind::Text(parts.ok_or_else(|| Error::invalid(format!("{FORMATS}, not '{text}'")))?)
            }
        }))
    }
}
