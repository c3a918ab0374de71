//! The reserved columns that a file has in addition to the rows' fields.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};

/// The record key.
pub const KEY: &str = "_key";
/// The key in base64, for binary keys in text formats.
pub const KEY_BASE64: &str = "_key_base64";
/// The value, if the table stores raw bytes.
pub const VALUE: &str = "_value";
/// The value in base64, for binary values in text formats.
pub const VALUE_BASE64: &str = "_value_base64";
/// The row's expiry time.
pub const EXPIRES: &str = "_expires";
/// A JSON object with the fields that have no column, or that would not round-trip through their column.
pub const REST: &str = "_rest";
/// The row's [`crate::Details`].
pub const DETAILS: &str = "_kafka_record";

/// The record's partition. This and the following columns appear only in topic exports.
pub(crate) const PARTITION: &str = "_partition";
pub(crate) const OFFSET: &str = "_offset";
pub(crate) const TIMESTAMP: &str = "_timestamp";
/// The record's headers, as a list.
pub(crate) const HEADERS: &str = "_headers";
/// `true` if the record's value is null.
pub(crate) const TOMBSTONE: &str = "_tombstone";

/// Maximum number of field columns.
pub(crate) const MAX_FIELD_COLUMNS: usize = 1000;
const MAX_NAME_BYTES: usize = 256;

/// Whether a name is reserved in the export of a table.
pub fn is_own(name: &str) -> bool {
    name.starts_with('_') && [KEY, KEY_BASE64, VALUE, VALUE_BASE64, EXPIRES, REST, DETAILS].contains(&name)
}

/// Whether other programs accept this as a column name.
pub(crate) fn is_valid_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

/// Encodes empty input as `=`, because an empty cell means that the value is absent.
pub(crate) fn to_base64(bytes: &[u8]) -> String {
    match bytes {
        [] => "=".to_owned(),
        _ => BASE64_STANDARD.encode(bytes),
    }
}

/// The inverse of [`to_base64`].
pub(crate) fn from_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
