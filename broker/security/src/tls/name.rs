//! Formats distinguished names like Java's `X500Principal.getName()` (RFC 2253), which Kafka's ACLs and mapping rules
//! match against.

use x509_parser::der_parser::oid::Oid;

use super::der::{self, Value};

/// Attributes with a keyword. All others, including the e-mail address, are written as an OID and hex-encoded DER.
const ATTRIBUTE_KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Formats a DER-encoded name, last RDN first.
pub(super) fn to_rfc2253(name: &[u8]) -> Option<String> {
    let part = |part: &Value| {
        let attributes: Option<Vec<_>> = der::parse_all(part.content)?.iter().map(format_attribute).collect();
        Some(attributes?.join("+"))
    };
    let parts: Option<Vec<_>> = der::parse_all(der::parse_first(name)?.content)?
        .iter()
        .rev()
        .map(part)
        .collect();
    Some(parts?.join(","))
}

fn format_attribute(pair: &Value) -> Option<String> {
    let [kind, value] = der::parse_exactly(pair.content)?;
    let oid = Oid::new(kind.content.into()).to_id_string();
    let keyword = ATTRIBUTE_KEYWORDS
        .iter()
        .find(|(known, _)| *known == oid)
        .map(|it| it.1);
    Some(match (keyword, decode_string(&value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        _ => format!("{}=#{}", keyword.unwrap_or(&oid), hex::encode(value.encoded)),
    })
}

/// Returns `None` for invalid encodings, because lossy decoding could make two names equal.
fn decode_string(value: &Value) -> Option<String> {
    match value.tag {
        // UTF8String.
        0x0c => String::from_utf8(value.content.to_vec()).ok(),
        // PrintableString, T61String, IA5String, GeneralString.
        0x13 | 0x14 | 0x16 | 0x1b => Some(value.content.iter().copied().map(char::from).collect()),
        // BMPString.
        0x1e => match value.content.as_chunks() {
            (pairs, []) => String::from_utf16(&pairs.iter().copied().map(u16::from_be_bytes).collect::<Vec<_>>()).ok(),
            _ => None,
        },
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    let blank = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(blank).len()..text.trim_end_matches(blank).len();
    let mut out = String::new();
    for (at, letter) in text.char_indices() {
        if letter == '\0' {
            out.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(letter) || !inner.contains(&at) {
            out.push('\\');
        }
        out.push(letter);
    }
    out
}
