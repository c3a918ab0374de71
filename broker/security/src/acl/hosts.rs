//! Where a rule holds.

use std::net::IpAddr;

use ipnet::IpNet;

use super::ALL;

/// The addresses that the host of a rule stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hosts {
    /// `*`.
    Any,
    /// One address, or a range as `10.0.0.0/8` (KIP-1276).
    Range(IpNet),
    /// Anything else, such as a name: names are not looked up, so no client is there.
    None,
}

impl Hosts {
    /// What this text stands for.
    pub fn of(host: &str) -> Self {
        if host == ALL {
            return Hosts::Any;
        }
        if let Ok(address) = host.parse::<IpAddr>() {
            return Hosts::Range(address.to_canonical().into());
        }
        match host.parse::<IpNet>() {
            // No client has such an address: it is taken for the one of IPv4.
            Ok(range) if range.addr() != range.addr().to_canonical() => Hosts::None,
            Ok(range) => Hosts::Range(range),
            Err(_) => Hosts::None,
        }
    }

    /// Whether a client at this address is among them.
    pub fn contain(self, address: IpAddr) -> bool {
        match self {
            Hosts::Any => true,
            Hosts::Range(range) => range.contains(&address.to_canonical()),
            Hosts::None => false,
        }
    }
}
