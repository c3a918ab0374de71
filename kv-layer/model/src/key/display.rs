//! Converts keys between their stored and displayed forms: integers that Kafka's serializers write as bytes are displayed in decimal.
//!
//! `string` and `bytes` keys are displayed, stored and sorted unchanged.

use std::borrow::Cow;

use bytes::Bytes;

use super::part::Part;
use super::{KeyFormat, Kind, parse_canonical};
use crate::Result;

impl KeyFormat {
    /// Whether a stored key, which any producer may have written, is valid in this format.
    pub fn fits(&self, stored: &[u8]) -> bool {
        match &self.0 {
            Kind::Bytes => true,
            Kind::Text(parts) if parts[..] == [Part::String] => std::str::from_utf8(stored).is_ok(),
            _ => self.check(stored).is_ok(),
        }
    }

    /// Converts a displayed key to its stored form. Fails if the key is invalid.
    pub fn stored<'k>(&self, shown: &'k [u8]) -> Result<Cow<'k, [u8]>> {
        match &self.0 {
            Kind::Integer | Kind::Long => {
                let text = std::str::from_utf8(shown).map_err(|_| self.invalid_key(shown, "an integer such as 42"))?;
                Ok(Cow::Owned(self.join(&[text])?))
            }
            _ if self.fits(shown) => Ok(Cow::Borrowed(shown)),
            _ => self.check(shown).map(|()| Cow::Borrowed(shown)),
        }
    }

    /// Converts a valid stored key to its displayed form.
    pub fn shown(&self, stored: Bytes) -> Bytes {
        match &self.0 {
            Kind::Integer | Kind::Long => self
                .decode_integer(&stored)
                .map_or(stored, |number| number.to_string().into()),
            Kind::Text(_) | Kind::Bytes => stored,
        }
    }

    /// Whether [`KeyFormat::shown`] changes keys: they are stored as binary integers.
    pub fn is_binary_number(&self) -> bool {
        matches!(self.0, Kind::Integer | Kind::Long)
    }

    /// The sort key of a displayed key. It follows the fields' types: 9 sorts before 10.
    pub fn place<'k>(&self, shown: &'k [u8]) -> Cow<'k, [u8]> {
        let sort_key = match &self.0 {
            _ if self.is_plain() => None,
            Kind::Integer | Kind::Long => {
                let number = std::str::from_utf8(shown).ok().and_then(parse_canonical::<i64>);
                number.map(|number| ((number as u64) ^ 1 << 63).to_be_bytes().to_vec())
            }
            _ => self.order(shown).ok(),
        };
        sort_key.map_or(Cow::Borrowed(shown), Cow::Owned)
    }

    /// The common prefix of the sort keys of all displayed keys that start with `prefix`. Other keys may share it.
    pub fn place_of_prefix(&self, prefix: &[u8]) -> Vec<u8> {
        match &self.0 {
            _ if self.is_plain() => prefix.to_vec(),
            // 1, 10 and 100 share a prefix but are not adjacent in numeric order.
            Kind::Integer | Kind::Long => Vec::new(),
            _ => self.order_of_prefix(prefix),
        }
    }

    /// Whether keys sort by their raw bytes.
    pub fn is_plain(&self) -> bool {
        match &self.0 {
            Kind::Text(parts) => parts[..] == [Part::String],
            Kind::Bytes => true,
            Kind::Integer | Kind::Long => false,
        }
    }
}

/// Arbitrary bytes, the format of a table without `kv.key`.
impl Default for KeyFormat {
    fn default() -> Self {
        KeyFormat(Kind::Bytes)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn format(name: &str) -> KeyFormat {
        name.parse().unwrap()
    }

    #[test]
    fn validates_and_converts_keys_by_format() {
        for (name, key, fits) in [
            ("bytes", &b"\xff"[..], true),
            ("string", b"\xff", false),
            ("string", b"a/%", true),
            ("int", b"42", true),
            ("int", b"042", false),
            ("long", b"\0\0\0\0\0\0\0\x2a", true),
            ("long", b"42", false),
            ("string/int", b"a/7", true),
            ("string/int", b"a", false),
        ] {
            assert_eq!(format(name).fits(key), fits, "{name}: {key:?}");
        }
        assert_eq!(&*format("long").stored(b"42").unwrap(), b"\0\0\0\0\0\0\0\x2a");
        assert_eq!(format("integer").shown(Bytes::from_static(&[255; 4])), "-1");
        let refused = format("integer").stored(b"4294967296").unwrap_err();
        assert!(refused.to_string().contains("kv.key=integer"), "{refused}");
        assert!(format("string").stored(b"\xff").is_err());
    }

    proptest! {
        #[test]
        fn numeric_keys_round_trip_and_sort_numerically(one in any::<i64>(), other in any::<i64>(), less in 0u32..60) {
            let (one, other) = (one >> less, other >> less);
            for name in ["long", "int"] {
                let format = format(name);
                let shown = [one.to_string(), other.to_string()];
                let stored = format.stored(shown[0].as_bytes()).unwrap().into_owned();
                prop_assert!(format.fits(&stored));
                prop_assert_eq!(format.shown(stored.into()), shown[0].as_bytes());
                let [a, b] = shown.each_ref().map(|shown| format.place(shown.as_bytes()));
                prop_assert_eq!(a.cmp(&b), one.cmp(&other));
            }
        }

        #[test]
        fn sort_key_starts_with_sort_key_of_prefix(line in "[a/%]{0,3}", number in -200i64..200, cut in 0usize..9) {
            for (name, fields) in [("string/int", &[&*line, &number.to_string()][..]), ("long", &[&number.to_string()])] {
                let format = format(name);
                let shown = format.shown(format.join(fields).unwrap().into());
                let begin = &shown[..cut.min(shown.len())];
                prop_assert!(format.place(&shown).starts_with(&format.place_of_prefix(begin)), "{begin:?}");
            }
        }
    }
}
