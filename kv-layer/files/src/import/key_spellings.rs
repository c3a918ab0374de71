//! Gives equal values the same key: `1` and `1.0`, a UUID in either case, one instant in two time zones.
//!
//! Invariant: a stored row keeps its key, however it is spelled. An imported row takes the key of the row it replaces.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::path::Path;

use model::columns::{Datum, Scalar, parse_decimal};
use twox_hash::XxHash3_128;

use crate::json::Number;
use crate::{Result, Row, Rows, Spool};

/// Which texts of a key's field mean the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyPart {
    Verbatim,
    /// Equal whole numbers. In a CSV column without a declared type, `1.1` and `1.10` may be two versions.
    WholeNumber,
    Number,
    /// Equal values of a declared type.
    Declared(Scalar),
}

impl KeyPart {
    /// The text that all spellings of a value share. It is their usual spelling, except for times.
    pub(super) fn canonical(self, text: &str) -> Cow<'_, str> {
        let canonical = match self {
            KeyPart::Verbatim => None,
            KeyPart::Declared(scalar) if !scalar.is_number() => scalar.read_text(text).map(|datum| match datum {
                Datum::Uuid(_) => text.to_ascii_lowercase(),
                time => format!("\0{time:?}"),
            }),
            _ => Number::of(text.as_bytes())
                .filter(|number| !number.is_whole())
                .and_then(|_| parse_decimal(text))
                .filter(|number| self != KeyPart::WholeNumber || number.is_integer())
                .map(|number| number.normalized().to_plain_string()),
        };
        canonical.map_or(Cow::Borrowed(text), Cow::Owned)
    }
}

/// The known keys of a table.
#[derive(Debug, Default)]
pub struct KeySpellings {
    parts: Vec<KeyPart>,
    hashes: HashSet<u128>,
    /// The keys that are not canonical, by the hash of their canonical form.
    variants: HashMap<u128, Box<str>>,
    has_fractions: bool,
}

impl KeySpellings {
    /// Returns `None` if each key of these imported rows has only one spelling.
    pub fn for_rows(rows: &Rows) -> Option<Self> {
        let can_vary = rows.count() > 0 && rows.key_parts.iter().any(|part| *part != KeyPart::Verbatim);
        can_vary.then(|| KeySpellings {
            parts: rows.key_parts.clone(),
            ..KeySpellings::default()
        })
    }

    /// Whether both compare keys in the same way.
    pub fn is_like(&self, other: &Self) -> bool {
        self.parts == other.parts
    }

    /// Adds a key that the table has.
    pub fn add(&mut self, key: &str) {
        self.hashes.insert(hash(key));
        let canonical = self.map_parts(key, KeyPart::canonical);
        if canonical != key {
            self.variants.entry(hash(&canonical)).or_insert_with(|| key.into());
        }
        let mut parts = self.parts.iter().zip(key.split('/'));
        self.has_fractions |= parts.any(|(part, text)| *part != KeyPart::Verbatim && text.contains('.'));
    }

    /// Whether an added key is not canonical.
    pub fn has_variants(&self) -> bool {
        !self.variants.is_empty()
    }

    /// Whether all keys of these rows are canonical.
    pub fn are_canonical(&self, rows: &mut Rows) -> Result<bool> {
        let mut are_canonical = true;
        rows.each(|row| {
            let key = String::from_utf8_lossy(row.key);
            are_canonical = are_canonical && self.map_parts(&key, KeyPart::canonical) == key;
            Ok(())
        })?;
        Ok(are_canonical)
    }

    /// Gives each row the known key of equal value, and adds the others. Of rows with equal keys, the last one wins.
    pub fn respell(&mut self, mut rows: Rows, folder: &Path) -> Result<Rows> {
        let (mut spool, has_only_integers) = (Spool::new(folder, 0)?, !self.hashes.is_empty() && !self.has_fractions);
        rows.each(|row| {
            let key = self.key_for(&String::from_utf8_lossy(row.key), has_only_integers);
            spool
                .put(Row {
                    key: key.as_bytes(),
                    ..row
                })
                .map(drop)
        })?;
        spool.finish()
    }

    fn key_for(&mut self, key: &str, has_only_integers: bool) -> String {
        let canonical = self.map_parts(key, KeyPart::canonical);
        let known = [key, &canonical].into_iter().find(|it| self.hashes.contains(&hash(it)));
        if let Some(known) = known.or_else(|| self.variants.get(&hash(&canonical)).map(|it| &**it)) {
            return known.to_owned();
        }
        // A new key keeps its spelling, unless lookups by the declared type or by the table's convention would miss it.
        let new = self.map_parts(key, |part, text| match part {
            KeyPart::Declared(scalar) if scalar.is_integer() || scalar == Scalar::Uuid => part.canonical(text),
            KeyPart::Number | KeyPart::WholeNumber if has_only_integers => KeyPart::WholeNumber.canonical(text),
            _ => text.into(),
        });
        self.add(&new);
        new.into_owned()
    }

    fn map_parts<'k>(&self, key: &'k str, map: impl Fn(KeyPart, &'k str) -> Cow<'k, str>) -> Cow<'k, str> {
        if let [part] = self.parts[..] {
            return map(part, key);
        }
        let parts = self.parts.iter().zip(key.splitn(self.parts.len(), '/'));
        let parts: Vec<_> = parts.map(|(part, text)| map(*part, text)).collect();
        parts.join("/").into()
    }
}

fn hash(key: &str) -> u128 {
    XxHash3_128::oneshot(key.as_bytes())
}
