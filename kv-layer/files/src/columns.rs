//! The columns that a file has beside the fields of its rows.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};

/// The key, as everybody sees it.
pub const KEY: &str = "_key";
/// The same in a text, where it is none.
pub const KEY_BASE64: &str = "_key_base64";
/// The value, in a table of bytes.
pub const VALUE: &str = "_value";
/// The same in a text, where it is none.
pub const VALUE_BASE64: &str = "_value_base64";
/// When the row ends.
pub const EXPIRES: &str = "_expires";
/// A JSON object of the fields that have no column, or that theirs would not give back as they are.
pub const REST: &str = "_rest";

/// In the export of a topic: the record's partition.
pub(crate) const PARTITION: &str = "_partition";
/// Its offset.
pub(crate) const OFFSET: &str = "_offset";
/// Its timestamp.
pub(crate) const TIMESTAMP: &str = "_timestamp";
/// Its headers, as a list.
pub(crate) const HEADERS: &str = "_headers";
/// `true` if its value is null.
pub(crate) const TOMBSTONE: &str = "_tombstone";

/// The most columns that fields get.
pub(crate) const MAX: usize = 1000;
/// The most bytes of a column's name.
const LONGEST_NAME: usize = 256;

/// Whether a name is reserved in the export of a table.
pub fn is_own(name: &str) -> bool {
    name.starts_with('_') && [KEY, KEY_BASE64, VALUE, VALUE_BASE64, EXPIRES, REST].contains(&name)
}

/// Whether other programs take a column of this name.
pub(crate) fn is_usable(name: &str) -> bool {
    (1..=LONGEST_NAME).contains(&name.len()) && !name.contains(char::is_control)
}

/// Bytes as text. No bytes are `=`, since an empty cell says that there is nothing.
pub(crate) fn to_base64(bytes: &[u8]) -> String {
    match bytes {
        [] => "=".to_owned(),
        _ => BASE64_STANDARD.encode(bytes),
    }
}

/// The way back.
pub(crate) fn from_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
