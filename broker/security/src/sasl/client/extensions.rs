//! The SASL extensions that a client sends with its bearer token (RFC 7628, section 3.1).

use std::collections::BTreeMap;
use std::mem;

use crate::Properties;
use crate::sasl::SaslError;
use crate::sasl::jaas::Jaas;

const EXTENSIONS: &str = "sasl.oauthbearer.extensions";

/// Java's `extension_NAME` options of the login module, overridden by librdkafka's list of `NAME=VALUE`.
pub(super) fn read(properties: &Properties, jaas: &Jaas) -> Result<Vec<(String, String)>, SaslError> {
    let listed = split(properties.get(EXTENSIONS).unwrap_or_default());
    let mut extensions: BTreeMap<_, _> = jaas.options_with_prefix("extension_").collect();
    for entry in listed.iter().map(|it| it.trim()).filter(|it| !it.is_empty()) {
        let pair = entry.split_once('=').filter(|(name, value)| is_valid(name, value));
        let problem = "must be a comma-separated list of NAME=VALUE, with names of letters other than auth, and printable ASCII values";
        extensions.extend([pair.ok_or_else(|| SaslError::invalid_setting(EXTENSIONS, problem))?]);
    }
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    Ok(extensions.into_iter().map(owned).collect())
}

/// Whether a Kafka broker would accept this extension.
fn is_valid(name: &str, value: &str) -> bool {
    let is_name = !name.is_empty() && name != "auth" && name.bytes().all(|it| it.is_ascii_alphabetic());
    is_name
        && !value.is_empty()
        && value
            .bytes()
            .all(|it| it.is_ascii_graphic() || b" \t\r\n".contains(&it))
}

/// Splits at commas. A backslash escapes a comma or another backslash.
fn split(list: &str) -> Vec<String> {
    let (mut entries, mut entry, mut chars) = (Vec::new(), String::new(), list.chars().peekable());
    while let Some(next) = chars.next() {
        match next {
            ',' => entries.push(mem::take(&mut entry)),
            '\\' => entry.push(chars.next_if(|it| matches!(it, ',' | '\\')).unwrap_or(next)),
            _ => entry.push(next),
        }
    }
    entries.push(entry);
    entries
}
