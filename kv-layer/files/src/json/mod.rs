//! JSON as it stands in rows, read in place: nothing is built of it, and numbers and texts keep their spelling.

mod names;
mod number;
mod scanner;
mod text;

pub(crate) use names::{Named, Names};
pub(crate) use number::{DECIMAL_DIGITS, Number};
pub(crate) use scanner::Scanner;
pub(crate) use text::{Text, push_text};

/// Whether a value is a row of a table of JSON.
pub(crate) fn is_object(value: &[u8]) -> bool {
    is_utf_8(value) && each_field(value, |_, _| {}).is_some()
}

/// Most texts are ASCII, which is told faster.
#[inline]
pub(crate) fn is_utf_8(bytes: &[u8]) -> bool {
    bytes.is_ascii() || str::from_utf8(bytes).is_ok()
}

/// Whether UTF-8 is one JSON value.
pub(crate) fn is_value(text: &[u8]) -> bool {
    let mut scanner = Scanner::new(text);
    scanner.value().and_then(|_| scanner.end()).is_some()
}

/// Shows the names and values of an object in UTF-8. Nothing where it turns out to be none.
pub(crate) fn each_field<'a>(object: &'a [u8], mut take: impl FnMut(Text<'a>, &'a [u8])) -> Option<()> {
    let mut scanner = Scanner::new(object);
    let mut has_more = scanner.open(b'{', b'}')?;
    while has_more {
        take(scanner.name(true)?, scanner.value()?);
        has_more = scanner.go_on(b'}')?;
    }
    scanner.end()
}

/// An object that is being written.
#[derive(Debug, Default)]
pub(crate) struct Object(Vec<u8>);

impl Object {
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Begins a field; its value is to be written to what is returned.
    pub(crate) fn named(&mut self, name: &str) -> &mut Vec<u8> {
        self.separate();
        push_text(name, &mut self.0);
        self.0.push(b':');
        &mut self.0
    }

    /// Adds a field of another object.
    pub(crate) fn push(&mut self, name: Text<'_>, value: &[u8]) {
        self.separate();
        name.push_to(&mut self.0);
        self.0.push(b':');
        self.0.extend_from_slice(value);
    }

    /// Adds all fields of another object.
    pub(crate) fn push_all(&mut self, object: &[u8]) {
        if let [b'{', fields @ .., b'}'] = object.trim_ascii()
            && !fields.trim_ascii().is_empty()
        {
            self.separate();
            self.0.extend_from_slice(fields);
        }
    }

    /// Its text. It has to be cleared before it gets fields again.
    pub(crate) fn close(&mut self) -> &mut [u8] {
        if self.0.is_empty() {
            self.0.push(b'{');
        }
        self.0.push(b'}');
        &mut self.0
    }

    fn separate(&mut self) {
        self.0.push(if self.0.is_empty() { b'{' } else { b',' });
    }
}
