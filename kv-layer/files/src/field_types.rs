//! The JSON types of an existing table's top-level fields, which an import follows.

use std::collections::HashMap;
use std::fmt;

use crate::error::quoted;
use crate::json;

/// At most this many fields are tracked in addition to those passed to [`FieldTypes::wanting`].
const MAX_FIELDS: usize = 10_000;

/// The type of a JSON value other than `null`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldType {
    Text,
    Number,
    Bool,
    Nested,
    /// The field has different types in different rows.
    Mixed,
}

/// The field types of the rows seen so far.
#[derive(Debug, Clone, Default)]
pub struct FieldTypes {
    /// `None` for a wanted field that no row has had yet.
    types: HashMap<String, Option<FieldType>>,
    missing: usize,
}

impl FieldTypes {
    /// An empty collection that is complete once each of these fields has had a value.
    pub fn wanting(fields: Vec<String>) -> Self {
        let types: HashMap<_, _> = fields.into_iter().map(|name| (name, None)).collect();
        let missing = types.len();
        FieldTypes { types, missing }
    }

    /// Records the types of a row's fields.
    pub fn note(&mut self, object: &[u8]) {
        each_typed_field(object, |name, found| {
            let has_capacity = self.types.len() < MAX_FIELDS;
            match self.types.get_mut(name) {
                Some(Some(known)) if *known != found => *known = FieldType::Mixed,
                Some(unknown @ None) => {
                    *unknown = Some(found);
                    self.missing -= 1;
                }
                None if has_capacity => _ = self.types.insert(name.to_owned(), Some(found)),
                _ => {}
            }
        });
    }

    /// Whether the types of all wanted fields are known.
    pub fn is_complete(&self) -> bool {
        self.missing == 0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.types.len() == self.missing
    }

    pub(crate) fn get(&self, field: &str) -> Option<FieldType> {
        *self.types.get(field)?
    }

    /// Describes each field of a row whose type differs from the table's, and forgets that field so that it is reported once.
    pub(crate) fn take_conflicts(&mut self, object: &[u8]) -> Vec<String> {
        let mut conflicts = Vec::new();
        each_typed_field(object, |name, found| {
            if let Some(known) = self.get(name).filter(|it| ![found, FieldType::Mixed].contains(it)) {
                conflicts.push(format!(
                    "field {} has {found} here, but {known} in the table",
                    quoted(name)
                ));
                self.types.remove(name);
            }
        });
        conflicts
    }
}

fn each_typed_field(object: &[u8], mut visit: impl FnMut(&str, FieldType)) {
    if !json::is_utf_8(object) {
        return;
    }
    json::each_field(object, |name, value| {
        let found = match value.first() {
            None | Some(b'n') => return,
            Some(b'"') => FieldType::Text,
            Some(b't' | b'f') => FieldType::Bool,
            Some(b'{' | b'[') => FieldType::Nested,
            Some(_) => FieldType::Number,
        };
        if let Some(name) = name.to_str() {
            visit(&name, found);
        }
    });
}

impl fmt::Display for FieldType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FieldType::Text => "text",
            FieldType::Number => "numbers",
            FieldType::Bool => "booleans",
            FieldType::Nested => "objects or lists",
            FieldType::Mixed => "values of several types",
        })
    }
}
