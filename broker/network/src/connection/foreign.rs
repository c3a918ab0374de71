//! Detects other protocols by their first bytes, and describes the mismatch.
//!
//! Read as a frame size, each of these prefixes is too large or negative, so detection runs only after a size was
//! rejected. PostgreSQL is the exception: see [`postgres`](super::postgres).

use std::net::SocketAddr;

/// A protocol other than the port's primary one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Foreign {
    /// The ClientHello of a TLS connection.
    Tls,
    /// HTTP/1.
    Http,
    /// HTTP/2 with prior knowledge, as used by gRPC.
    Http2,
    /// The PROXY protocol's header, of this version.
    Proxy(u8),
    /// The Kafka protocol, on a port that expects another one.
    Kafka,
    Ssh,
    Redis,
    Postgres,
    Amqp,
    Mqtt,
    /// ZooKeeper's four-letter commands.
    ZooKeeper,
    /// Printable text of an unknown protocol.
    Text,
}

const PROTOCOL_PREFIXES: &[(&[u8], Foreign)] = &[
    (b"GET ", Foreign::Http),
    (b"POST", Foreign::Http),
    (b"PUT ", Foreign::Http),
    (b"HEAD", Foreign::Http),
    (b"OPTI", Foreign::Http),
    (b"DELE", Foreign::Http),
    (b"PATC", Foreign::Http),
    (b"CONN", Foreign::Http),
    (b"TRAC", Foreign::Http),
    (b"PRI ", Foreign::Http2),
    (b"PROX", Foreign::Proxy(1)),
    (b"\r\n\r\n\0\r\nQUIT\n", Foreign::Proxy(2)),
    (b"SSH-", Foreign::Ssh),
    (b"PING", Foreign::Redis),
    (b"AMQP", Foreign::Amqp),
    (b"ruok", Foreign::ZooKeeper),
    (b"stat", Foreign::ZooKeeper),
    (b"srvr", Foreign::ZooKeeper),
    (b"mntr", Foreign::ZooKeeper),
];

impl Foreign {
    /// Detects the protocol from a connection's first bytes. Needs at least four.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let known = PROTOCOL_PREFIXES.iter().find(|(prefix, _)| bytes.starts_with(prefix));
        if let Some((_, foreign)) = known {
            return Some(*foreign);
        }
        // An MQTT CONNECT has a one- or two-byte length before the protocol name.
        let is_mqtt = || {
            [2, 3]
                .iter()
                .any(|at| bytes.get(*at..).is_some_and(|rest| rest.starts_with(b"\0\x04MQTT")))
        };
        let is_text = || {
            let begin = bytes.first_chunk::<4>();
            begin.is_some_and(|begin| begin.iter().all(|byte| matches!(byte, b' '..=b'~')))
        };
        match bytes {
            [0x16, 3, 0..=4, _, ..] => Some(Foreign::Tls),
            [b'*', b'1'..=b'9', b'\r' | b'0'..=b'9', b'\n' | b'\r' | b'0'..=b'9', ..] => Some(Foreign::Redis),
            [0x10, ..] if is_mqtt() => Some(Foreign::Mqtt),
            _ if is_text() => Some(Foreign::Text),
            _ => None,
        }
    }

    /// The log message, with a suggested fix, for this protocol on a Kafka port.
    pub fn at_kafka_port(self) -> String {
        match self {
            Foreign::Tls => "the client speaks TLS (security.protocol=SSL or SASL_SSL), this listener is PLAINTEXT: \
                             set security.protocol=PLAINTEXT in the client"
                .to_owned(),
            Foreign::Http => "the client speaks HTTP, this listener speaks Kafka's protocol: use the admin listener \
                (weir.admin.listen) for metrics and health, or add http to weir.doors for tables"
                .to_owned(),
            Foreign::Http2 => "the client speaks HTTP/2 with prior knowledge: use HTTP/1.1 for tables, or add grpc to weir.doors for gRPC"
                .to_owned(),
            Foreign::Redis => "the client speaks Redis' protocol, this listener speaks Kafka's protocol: add redis to weir.doors to \
                enable it"
                .to_owned(),
            Foreign::Postgres => "the client speaks PostgreSQL's protocol, this listener speaks Kafka's protocol: add postgres to \
                weir.doors to enable it"
                .to_owned(),
            Foreign::Proxy(version) => format!(
                "received a PROXY protocol header (version {version}), which this listener does not support: disable it in the load \
                 balancer"
            ),
            other => format!(
                "the client speaks {}, this listener speaks Kafka's protocol: correct the port in that client's settings",
                other.name()
            ),
        }
    }

    /// The log message, with a suggested fix, for this protocol on a plain HTTP port.
    pub fn at_http_port(self) -> String {
        match self {
            Foreign::Tls => {
                "the client speaks TLS, the admin listener is plain HTTP: use http:// in place of https://".to_owned()
            }
            Foreign::Kafka => {
                "a Kafka client connected to the admin listener, which serves HTTP: set its bootstrap.servers to the \
                Kafka listener's port"
                    .to_owned()
            }
            Foreign::Proxy(version) => format!(
                "received a PROXY protocol header (version {version}), which the admin listener does not support: disable it in the \
                 load balancer"
            ),
            other => format!(
                "the client speaks {}, the admin listener is for HTTP: correct the port in that client's settings",
                other.name()
            ),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Foreign::Tls => "TLS",
            Foreign::Http => "HTTP",
            Foreign::Http2 => "HTTP/2",
            Foreign::Proxy(_) => "the PROXY protocol",
            Foreign::Kafka => "Kafka's protocol",
            Foreign::Ssh => "SSH",
            Foreign::Redis => "Redis' protocol",
            Foreign::Postgres => "PostgreSQL's protocol",
            Foreign::Amqp => "AMQP",
            Foreign::Mqtt => "MQTT",
            Foreign::ZooKeeper => "ZooKeeper's commands",
            Foreign::Text => "a plain-text protocol",
        }
    }

    /// An error response that points to the admin listener. Only HTTP clients get one.
    pub fn answer(self, admin: Option<SocketAddr>) -> Option<String> {
        if self != Foreign::Http {
            return None;
        }
        let hint = match admin {
            Some(address) if address.ip().is_unspecified() => {
                format!("Metrics and health are served over HTTP at port {}", address.port())
            }
            Some(address) => format!("Metrics and health are served over HTTP at {address}"),
            None => "This broker serves no HTTP".to_owned(),
        };
        let text = format!("This port speaks Kafka's protocol. {hint}.\n");
        let length = text.len();
        Some(format!(
            "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{text}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_protocols_by_first_bytes() {
        let of = |bytes: &[u8]| Foreign::of(bytes);
        // The start of a TLS 1.2 or 1.3 ClientHello.
        assert_eq!(of(&[0x16, 3, 1, 2, 0, 1, 0, 1]), Some(Foreign::Tls));
        assert_eq!(of(b"GET / HTTP/1.1\r\n"), Some(Foreign::Http));
        assert_eq!(of(b"PRI * HTTP/2.0\r\n"), Some(Foreign::Http2));
        assert_eq!(of(b"PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n"), Some(Foreign::Proxy(1)));
        assert_eq!(of(b"\r\n\r\n\0\r\nQUIT\n"), Some(Foreign::Proxy(2)));
        assert_eq!(of(b"SSH-2.0-OpenSSH"), Some(Foreign::Ssh));
        assert_eq!(of(b"*1\r\n$4\r\nPING\r\n"), Some(Foreign::Redis));
        assert_eq!(of(b"*12\r\n"), Some(Foreign::Redis));
        assert_eq!(of(b"*2001\r\n"), Some(Foreign::Redis));
        assert_eq!(of(b"AMQP\0\0\x09\x01"), Some(Foreign::Amqp));
        assert_eq!(of(b"\x10\x2a\0\x04MQTT\x04"), Some(Foreign::Mqtt));
        assert_eq!(of(b"\x10\xaa\x01\0\x04MQTT\x04"), Some(Foreign::Mqtt));
        assert_eq!(of(b"ruok"), Some(Foreign::ZooKeeper));
        assert_eq!(of(b"EHLO mail\r\n"), Some(Foreign::Text));
        assert_eq!(of(b"get / http/1.1\r\n"), Some(Foreign::Text));
        assert_eq!(of(&[0, 0, 0, 20, 0, 18, 0, 3]), None);
        assert_eq!(of(&[0x7f, 0xff, 0xff, 0xff]), None);
        assert_eq!(of(b"GE"), None);
    }

    /// This is why valid frames can skip protocol detection.
    #[test]
    fn prefixes_are_invalid_frame_sizes() {
        let all = PROTOCOL_PREFIXES.iter().map(|(prefix, _)| *prefix);
        let others: [&[u8]; 4] = [&[0x16, 3, 0, 0], b"*1\r\n", &[0x10, 0, 0, 4], b"    "];
        for prefix in all.chain(others) {
            let size = i32::from_be_bytes(*prefix.first_chunk().unwrap());
            assert!(size > 200 << 20, "{prefix:?}");
        }
    }
}
