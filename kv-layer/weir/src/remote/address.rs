//! Broker addresses and connection settings.

use model::{Error, Result};
use security::client::{PROTOCOL, Settings};
use security::{Properties, Protocol};

const DEFAULT_PORT: u16 = 9092;

/// The address prefix that enables TLS.
const HTTPS: &str = "https://";

/// The security settings for these addresses. An `https://` on any of them enables TLS for all.
pub(super) fn security_settings(addresses: &str, mut properties: Properties) -> Result<Settings> {
    let is_https = addresses.contains(HTTPS);
    if is_https && properties.get(PROTOCOL).is_none() {
        let has_sasl = properties.iter().any(|(name, _)| name.starts_with("sasl."));
        properties.set(
            PROTOCOL,
            if has_sasl { Protocol::SaslSsl } else { Protocol::Ssl }.name(),
        );
    }
    let settings = Settings::new(&properties).map_err(|error| Error::invalid(error.to_string()))?;
    match is_https && !settings.has_tls() {
        true => Err(Error::invalid(format!(
            "an {HTTPS} address requires {PROTOCOL}=SSL or SASL_SSL"
        ))),
        false => Ok(settings),
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    /// Parses comma-separated addresses such as `localhost`, `10.0.0.7:9092` or `[::1]:9092`.
    pub(super) fn parse_list(text: &str) -> Result<Vec<Self>> {
        text.split(',').map(|address| Self::parse(address.trim())).collect()
    }

    fn parse(text: &str) -> Result<Self> {
        let invalid = || {
            Error::invalid(format!(
                "invalid address '{text}': expected HOST:PORT, such as localhost:9092"
            ))
        };
        let text = text.strip_prefix(HTTPS).map_or(text, |rest| rest.trim_end_matches('/'));
        let (host, port) = match text.rsplit_once(':') {
            // An IPv6 address contains colons even without a port.
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                (host, port.parse().map_err(|_| invalid())?)
            }
            _ => (text, DEFAULT_PORT),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let is_host = |letter: char| letter.is_alphanumeric() || "-._:%".contains(letter);
        match !host.is_empty() && host.chars().all(is_host) {
            true => Ok(Address {
                host: host.to_owned(),
                port,
            }),
            false => Err(invalid()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses_and_rejects_malformed_ones() {
        let read = |text| {
            let show = |it: Address| format!("{} {}", it.host, it.port);
            Address::parse_list(text).map(|list| list.into_iter().map(show).collect::<Vec<_>>())
        };
        for (text, expected) in [
            ("localhost", vec!["localhost 9092"]),
            ("a:1, b.example.org:2", vec!["a 1", "b.example.org 2"]),
            ("[::1]:7", vec!["::1 7"]),
            ("https://a:1/,https://b", vec!["a 1", "b 9092"]),
            ("::1", vec!["::1 9092"]),
        ] {
            assert_eq!(read(text), Ok(expected.into_iter().map(str::to_owned).collect()));
        }
        for text in ["", "a:", "a:b", "http://a", "a,,b", ":7", "a b"] {
            assert!(matches!(read(text), Err(Error::Invalid { .. })), "{text}");
        }
    }
}
