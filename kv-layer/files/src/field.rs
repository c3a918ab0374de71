//! The fields of a row, for who takes them to columns elsewhere.

use std::borrow::Cow;

use crate::json::{self, Text};

/// A field of a JSON object.
#[derive(Clone, Copy)]
pub struct Field<'a> {
    name: Text<'a>,
    /// Its value, as it is written.
    pub value: &'a str,
}

impl<'a> Field<'a> {
    /// Those of an object, in their order. Nothing if it is none.
    pub fn all(object: &'a [u8]) -> Option<Vec<Self>> {
        let mut fields = Vec::new();
        model::json::each_member(str::from_utf8(object).ok()?, |name, value| {
            fields.push(Field { name, value })
        })?;
        Some(fields)
    }

    /// Its name, unless that has half of a character.
    pub fn name(&self) -> Option<Cow<'a, str>> {
        self.name.to_str()
    }

    /// An object of these.
    pub fn object(fields: &[Self]) -> String {
        let mut object = json::Object::default();
        for field in fields {
            object.push(field.name, field.value.as_bytes());
        }
        String::from_utf8_lossy(object.close()).into_owned()
    }
}
