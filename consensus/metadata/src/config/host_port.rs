//! A host and a port, in the one form in which they are read and written.

use std::fmt;
use std::str::FromStr;

use super::error::InvalidValue;

/// A host, by name or number, and a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// A name, an IPv4 address, or an IPv6 address without brackets. Empty where none was given.
    pub host: String,
    /// The port; 0 is a free one.
    pub port: u16,
}

impl HostPort {
    /// Whether it stands for every address of the host, so that no client can connect to it by this name.
    pub fn is_wildcard(&self) -> bool {
        matches!(self.host.as_str(), "" | "0.0.0.0" | "::")
    }

    /// Whether it leads to the machine where it is used.
    pub fn is_loopback(&self) -> bool {
        let is_so = |address: std::net::IpAddr| address.is_loopback();
        self.host == "localhost" || self.host.parse().is_ok_and(is_so)
    }
}

/// As it is written: an IPv6 address stands in brackets.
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
