//! PostgreSQL's startup messages.
//!
//! They are length-prefixed like Kafka frames, and protocol 3.0 looks like a Metadata v0 request. So a StartupMessage
//! is recognized only when complete: text parameters that include `user`.

/// Maximum message size before authentication, as in PostgreSQL.
pub const MAX_BYTES: usize = 10_000;

/// A PostgreSQL client's first message.
#[derive(Debug, PartialEq, Eq)]
pub enum Opening {
    /// SSLRequest.
    Tls,
    /// GSSENCRequest.
    Gss,
    /// CancelRequest, with the key of the target session.
    Cancel([u8; 8]),
    /// StartupMessage.
    Start {
        /// Minor version of protocol 3.
        minor: u16,
        /// Startup parameters such as `user` and `database`.
        settings: Vec<(String, String)>,
    },
}

impl Opening {
    /// Parses the message at the start of `bytes`.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let length = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
        match bytes.get(4..length).filter(|_| length <= MAX_BYTES)? {
            [4, 0xd2, 0x16, 0x2f] => Some(Opening::Tls),
            [4, 0xd2, 0x16, 0x30] => Some(Opening::Gss),
            [4, 0xd2, 0x16, 0x2e, key @ ..] => key.try_into().ok().map(Opening::Cancel),
            [0, 3, high, low, texts @ .., 0, 0] if texts.first().is_some_and(u8::is_ascii_graphic) => {
                let texts: Vec<_> = texts.split(|byte| *byte == 0).map(String::from_utf8_lossy).collect();
                let (pairs, rest) = texts.as_chunks::<2>();
                let is_valid = rest.is_empty() && pairs.iter().all(|[name, _]| !name.is_empty());
                (is_valid && pairs.iter().any(|[name, _]| name == "user")).then(|| Opening::Start {
                    minor: u16::from_be_bytes([*high, *low]),
                    settings: pairs
                        .iter()
                        .map(|[name, it]| (name.to_string(), it.to_string()))
                        .collect(),
                })
            }
            _ => None,
        }
    }
}

/// Encodes a backend message.
pub fn message(tag: u8, fields: &[u8]) -> Vec<u8> {
    [&[tag][..], &(4 + fields.len() as u32).to_be_bytes(), fields].concat()
}

/// Encodes a FATAL ErrorResponse with this SQLSTATE.
pub fn fatal(code: &str, reason: &str) -> Vec<u8> {
    message(b'E', format!("SFATAL\0VFATAL\0C{code}\0M{reason}\0\0").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_complete_startup_message_but_not_kafka_requests() {
        let start = &message(0, b"\0\x03\0\0user\0ana\0options\0\0\0")[1..];
        let settings = vec![("user".into(), "ana".into()), ("options".into(), String::new())];
        assert_eq!(Opening::of(start), Some(Opening::Start { minor: 0, settings }));
        assert!((0..start.len()).all(|end| Opening::of(&start[..end]).is_none()));
        assert_eq!(Opening::of(&[0, 0, 0, 8, 4, 0xd2, 0x16, 0x2f]), Some(Opening::Tls));
        // Metadata, version 0, for all topics, from the client `user`.
        assert_eq!(Opening::of(b"\0\0\0\x12\0\x03\0\0\0\0\0\x01\0\x04user\0\0\0\0"), None);
        assert_eq!(Opening::of(&[0, 0, 0, 0, 0]), None);
    }
}
