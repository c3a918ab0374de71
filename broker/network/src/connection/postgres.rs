//! How a client of PostgreSQL's protocol begins.
//!
//! Its first message has a length before it, as Kafka's have, and version 3.0 reads as a Metadata request of version 0. So it is known only
//! when all of it is there: names and values as text, with a user among them.

/// Of a message before the login, as in PostgreSQL.
pub const MAX_BYTES: usize = 10_000;
// Released name.
pub use MAX_BYTES as MOST_BYTES;

/// A first message.
#[derive(Debug, PartialEq, Eq)]
pub enum Opening {
    /// May it go on with TLS?
    Tls,
    /// Or with GSSAPI?
    Gss,
    /// The query of the session with this key is called off.
    Cancel([u8; 8]),
    /// A session begins.
    Start {
        /// Of version 3.
        minor: u16,
        /// The user, the database, and others.
        settings: Vec<(String, String)>,
    },
}

impl Opening {
    /// The one that these bytes begin with.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let length = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
        match bytes.get(4..length).filter(|_| length <= MAX_BYTES)? {
            [4, 0xd2, 0x16, 0x2f] => Some(Opening::Tls),
            [4, 0xd2, 0x16, 0x30] => Some(Opening::Gss),
            [4, 0xd2, 0x16, 0x2e, key @ ..] => key.try_into().ok().map(Opening::Cancel),
            [0, 3, high, low, texts @ .., 0, 0] if texts.first().is_some_and(u8::is_ascii_graphic) => {
                let texts: Vec<_> = texts.split(|byte| *byte == 0).map(String::from_utf8_lossy).collect();
                let (pairs, rest) = texts.as_chunks::<2>();
                let is_whole = rest.is_empty() && pairs.iter().all(|[name, _]| !name.is_empty());
                (is_whole && pairs.iter().any(|[name, _]| name == "user")).then(|| Opening::Start {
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

/// A message of a server.
pub fn message(letter: u8, fields: &[u8]) -> Vec<u8> {
    [&[letter][..], &(4 + fields.len() as u32).to_be_bytes(), fields].concat()
}

/// The one that says why a connection ends, with this SQLSTATE.
pub fn fatal(code: &str, reason: &str) -> Vec<u8> {
    message(b'E', format!("SFATAL\0VFATAL\0C{code}\0M{reason}\0\0").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_known_when_it_is_whole_and_kafkas_requests_are_none() {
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
