//! JSON for the file formats: the scanner of `model`, a cache of field names, and an object writer.

mod names;

pub(crate) use model::json::{
    DECIMAL_DIGITS, Number, Scanner, Text, each_field, is_object, is_utf_8, is_value, push_text,
};
pub(crate) use names::{FieldName, FieldNameTable};

/// A builder for a JSON object.
#[derive(Debug, Default)]
pub(crate) struct ObjectBuilder(Vec<u8>);

impl ObjectBuilder {
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Starts a field, and returns the buffer to write its value to.
    pub(crate) fn begin_field(&mut self, name: &str) -> &mut Vec<u8> {
        self.write_separator();
        push_text(name, &mut self.0);
        self.0.push(b':');
        &mut self.0
    }

    /// Adds a field of another object.
    pub(crate) fn push(&mut self, name: Text<'_>, value: &[u8]) {
        self.write_separator();
        name.push_to(&mut self.0);
        self.0.push(b':');
        self.0.extend_from_slice(value);
    }

    /// Adds all fields of another object.
    pub(crate) fn push_all(&mut self, object: &[u8]) {
        if let [b'{', fields @ .., b'}'] = object.trim_ascii()
            && !fields.trim_ascii().is_empty()
        {
            self.write_separator();
            self.0.extend_from_slice(fields);
        }
    }

    /// Closes the object and returns its text. Call `clear` before reusing the builder.
    pub(crate) fn close(&mut self) -> &mut [u8] {
        if self.0.is_empty() {
            self.0.push(b'{');
        }
        self.0.push(b'}');
        &mut self.0
    }

    fn write_separator(&mut self) {
        self.0.push(if self.0.is_empty() { b'{' } else { b',' });
    }
}
