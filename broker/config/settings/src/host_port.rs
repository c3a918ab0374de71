//! Parses and formats `HOST:PORT`.

use std::fmt;
use std::str::FromStr;

use super::error::InvalidValue;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// A name, an IPv4 address, or an IPv6 address without brackets. Empty if omitted.
    pub host: String,
    /// 0 selects any free port.
    pub port: u16,
}

impl HostPort {
    /// Whether the host is a wildcard address, which clients cannot connect to.
    pub fn is_wildcard(&self) -> bool {
        matches!(self.host.as_str(), "" | "0.0.0.0" | "::")
    }

    /// Whether the host is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        let is_loopback = |address: std::net::IpAddr| address.is_loopback();
        self.host == "localhost" || self.host.parse().is_ok_and(is_loopback)
    }
}

/// IPv6 addresses are written in brackets.
impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for HostPort {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        const MALFORMED: InvalidValue = InvalidValue::Malformed {
            expected: "HOST:PORT, with a port from 0 to 65535 and an IPv6 host in brackets",
        };
        let (host, port) = text.rsplit_once(':').ok_or(MALFORMED)?;
        let host = match host.strip_prefix('[') {
            Some(rest) => rest
                .strip_suffix(']')
                .filter(|host| host.contains(':'))
                .ok_or(MALFORMED)?,
            None if host.contains(':') => return Err(MALFORMED),
            None => host,
        };
        let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '%');
        if !host.chars().all(fits) || !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(MALFORMED);
        }
        Ok(HostPort {
            host: host.to_owned(),
            port: port.parse().map_err(|_| MALFORMED)?,
        })
    }
}
