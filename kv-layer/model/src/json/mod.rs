//! The JSON scanner that tables, SQL and the file formats share. It validates and splits JSON in place and builds no tree, so numbers
//! and strings keep their original text.

mod number;
mod scanner;
mod text;

pub use number::{DECIMAL_DIGITS, Number};
pub use scanner::Scanner;
pub use text::{Text, push_text};

/// Whether `value` is a valid row of a JSON table.
pub fn is_object(value: &[u8]) -> bool {
    is_utf_8(value) && each_field(value, |_, _| {}).is_some()
}

/// Whether `bytes` are valid UTF-8. Most input is ASCII, which is faster to check.
#[inline]
pub fn is_utf_8(bytes: &[u8]) -> bool {
    bytes.is_ascii() || str::from_utf8(bytes).is_ok()
}

/// Whether `text` is exactly one JSON value. The encoding is not checked.
pub fn is_value(text: &[u8]) -> bool {
    let mut scanner = Scanner::new(text);
    scanner.value().and_then(|_| scanner.end()).is_some()
}

/// Calls `visit` with the name and value of each field of a row. Returns `None` if the row turns out not to be an object. The encoding
/// is not checked.
pub fn each_field<'a>(object: &'a [u8], mut visit: impl FnMut(Text<'a>, &'a [u8])) -> Option<()> {
    let mut scanner = Scanner::new(object);
    let mut has_more = scanner.open(b'{', b'}')?;
    while has_more {
        visit(scanner.name(true)?, scanner.value()?);
        has_more = scanner.has_next(b'}')?;
    }
    scanner.end()
}
