//! Host matching for ACLs.

use std::net::IpAddr;

use ipnet::IpNet;

use super::ALL;

/// The addresses that an ACL's host matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hosts {
    /// The wildcard `*`.
    Any,
    /// One address, or a range as `10.0.0.0/8` (KIP-1276).
    Range(IpNet),
    /// Anything else, such as a host name. Names are not resolved, so it matches no client.
    None,
}

impl Hosts {
    /// Parses an ACL's host.
    pub fn of(host: &str) -> Self {
        if host == ALL {
            return Hosts::Any;
        }
        if let Ok(address) = host.parse::<IpAddr>() {
            return Hosts::Range(address.to_canonical().into());
        }
        match host.parse::<IpNet>() {
            // An IPv4-mapped range never matches, because client addresses are converted to IPv4.
            Ok(range) if range.addr() != range.addr().to_canonical() => Hosts::None,
            Ok(range) => Hosts::Range(range),
            Err(_) => Hosts::None,
        }
    }

    /// Whether a client address matches.
    pub fn contain(self, address: IpAddr) -> bool {
        match self {
            Hosts::Any => true,
            Hosts::Range(range) => range.contains(&address.to_canonical()),
            Hosts::None => false,
        }
    }
}
