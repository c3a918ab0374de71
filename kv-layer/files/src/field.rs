//! Access to a row's fields, for exporters in other crates.

use std::borrow::Cow;

use crate::json::{self, Text};

/// A field of a JSON object.
#[derive(Clone, Copy)]
pub struct Field<'a> {
    name: Text<'a>,
    /// The value as raw JSON.
    pub value: &'a str,
}

impl<'a> Field<'a> {
    /// Returns an object's fields in order, or `None` if the input is not a JSON object.
    pub fn all(object: &'a [u8]) -> Option<Vec<Self>> {
        let mut fields = Vec::new();
        model::json::each_member(str::from_utf8(object).ok()?, |name, value| {
            fields.push(Field { name, value })
        })?;
        Some(fields)
    }

    /// Returns `None` if the name contains a lone surrogate.
    pub fn name(&self) -> Option<Cow<'a, str>> {
        self.name.to_str()
    }

    /// Serializes `fields` as a JSON object.
    pub fn object(fields: &[Self]) -> String {
        let mut object = json::ObjectBuilder::default();
        for field in fields {
            object.push(field.name, field.value.as_bytes());
        }
        String::from_utf8_lossy(object.close()).into_owned()
    }
}
