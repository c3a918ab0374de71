//! Infers the `kv.key` setting, and so the key order, from a row's Rust type.
//!
//! Integers, UUIDs and times are detected by deserializing sample values and serializing them again.

use model::KeyFormat;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Row;
use super::key::field_text;

/// The key format of a table that is created for `T`.
pub(crate) fn key_format<T: Row>() -> KeyFormat {
    let parts: Vec<_> = T::KEY.iter().map(|field| (field.key_type)()).collect();
    match parts[..] {
        // The default, `bytes`, sorts the same way as `string`.
        ["string"] => KeyFormat::default(),
        _ => parts.join("/").parse().unwrap_or_default(),
    }
}

/// The `kv.key` type name for a field of type `T`.
pub(super) fn key_type<T: Serialize + DeserializeOwned>() -> &'static str {
    let is_written_as = |json: &str, key: &str| {
        let read = serde_json::from_str::<T>(json).ok();
        read.and_then(|read| field_text(&read).ok())
            .is_some_and(|written| written == key)
    };
    // A string type accepts every sample, so test for it first. Floats and 128-bit integers have values that are not
    // valid `int` keys.
    if serde_json::from_str::<T>("\"x\"").is_ok() {
        return "string";
    }
    if is_written_as("1", "1")
        && ["1.5", "18446744073709551616"]
            .iter()
            .all(|json| serde_json::from_str::<T>(json).is_err())
    {
        return "int";
    }
    let id = "0f8fad5b-d9cb-469f-a165-70867728950e";
    if is_written_as(&format!("\"{}\"", id.to_uppercase()), id) {
        return "uuid";
    }
    // The type must convert to UTC. Times that keep their offset would not sort chronologically.
    let is_time = is_written_as("\"2026-05-01T11:30:00+02:00\"", "2026-05-01T09:30:00Z");
    match is_time || is_written_as("\"2026-05-01\"", "2026-05-01") {
        true => "time",
        false => "string",
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU16;

    use serde::Deserialize;

    use super::*;

    /// Imitates the serde behavior of a UUID or a UTC timestamp.
    #[derive(Serialize, Deserialize)]
    #[serde(try_from = "String", into = "String")]
    #[derive(Clone)]
    struct UuidOrTime<const TIME: bool>;

    const ID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";

    impl<const TIME: bool> TryFrom<String> for UuidOrTime<TIME> {
        type Error = &'static str;

        fn try_from(text: String) -> Result<Self, Self::Error> {
            let known = if TIME { "2026-05-01T11:30:00+02:00" } else { ID };
            text.eq_ignore_ascii_case(known)
                .then_some(UuidOrTime)
                .ok_or("another text")
        }
    }

    impl<const TIME: bool> From<UuidOrTime<TIME>> for String {
        fn from(_: UuidOrTime<TIME>) -> Self {
            if TIME { "2026-05-01T09:30:00Z" } else { ID }.to_owned()
        }
    }

    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Number(i32);

    #[test]
    fn infers_key_type_from_serde_behavior() {
        assert_eq!(
            (key_type::<String>(), key_type::<char>(), key_type::<bool>()),
            ("string", "string", "string")
        );
        assert_eq!(
            (key_type::<u8>(), key_type::<i64>(), key_type::<u64>()),
            ("int", "int", "int")
        );
        assert_eq!((key_type::<NonZeroU16>(), key_type::<Number>()), ("int", "int"));
        assert_eq!(
            (key_type::<f64>(), key_type::<u128>(), key_type::<i128>()),
            ("string", "string", "string")
        );
        assert_eq!(
            (key_type::<UuidOrTime<false>>(), key_type::<UuidOrTime<true>>()),
            ("uuid", "time")
        );
        assert_eq!(key_type::<std::net::IpAddr>(), "string");
    }
}
