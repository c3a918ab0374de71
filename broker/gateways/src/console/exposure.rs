//! Decides whether the console may show data. No I/O.
//!
//! Operators often open the admin port, for metrics and probes, to a network that must not read records, and the broker
//! cannot see firewalls. So by default the console shows data only to local callers, and to authenticated users with an
//! ACL.

use std::net::IpAddr;

/// The value of the `weir.console` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Auto,
    On,
    Off,
}

impl Mode {
    pub(super) fn from_name(name: &str) -> Self {
        match name {
            "auto" => Mode::Auto,
            "on" => Mode::On,
            _ => Mode::Off,
        }
    }
}

/// The listener and security settings that determine who can reach the console.
#[derive(Debug, Clone, Copy)]
pub(super) struct Exposure {
    pub(super) mode: Mode,
    /// `weir.doors` includes `http`.
    pub(super) has_http: bool,
    /// The admin listener is bound to a loopback address.
    pub(super) is_admin_local: bool,
    /// The client listener whose authentication the admin port uses is bound to a loopback address.
    pub(super) is_listener_local: bool,
    /// At least one listener uses TLS or SASL.
    pub(super) is_any_secured: bool,
    /// An authorizer is configured.
    pub(super) has_acls: bool,
    /// `allow.everyone.if.no.acl.found`.
    pub(super) allow_if_no_acl: bool,
}

/// Why the console shows no data, and how to enable it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Denial {
    pub(super) why: &'static str,
    pub(super) how: &'static str,
}

const CONSOLE_DISABLED: Denial = Denial {
    why: "it is disabled",
    how: "Set `weir.console=auto`.",
};
const NO_HTTP: Denial = Denial {
    why: "this broker does not serve records over HTTP (weir.doors)",
    how: "Add http to `weir.doors`, or set `weir.console=on` to enable only the console.",
};
const NO_LOGIN: Denial = Denial {
    why: "clients need TLS, authentication or ACLs, but the admin port requires no authentication",
    how: "Use the authentication of a client listener: `weir.admin.listener.name=NAME`. With `weir.console=on`, anyone who can reach \
          this port sees what User:ANONYMOUS may see, which without ACLs is everything.",
};
const REMOTELY_REACHABLE: Denial = Denial {
    why: "other machines can reach the admin port, and it requires no authentication",
    how: "If everyone who can reach this port may read all records, set `weir.console=on` (in a container, `KAFKA_WEIR_CONSOLE=on`). \
          Otherwise configure authentication and ACLs: docs/security/overview.md.",
};
const PROXIED: Denial = Denial {
    why: "this request came through a proxy or used a host name other than localhost, and the admin port requires no authentication",
    how: "Open it as localhost, for example through an SSH tunnel. If everyone who comes this way may read all records, set \
          `weir.console=on`.",
};
const ADMIN_MORE_EXPOSED: Denial = Denial {
    why: "other machines can reach the admin port, but not the listener whose authentication it uses",
    how: "If that listener's users may read records from other machines, set `weir.console=on`.",
};
const NO_ACLS: Denial = Denial {
    why: "every authenticated user could read records here, even one that was created only for metrics",
    how: "Enable ACLs (`authorizer.class.name`, without `allow.everyone.if.no.acl.found`), or set `weir.console=on`.",
};

impl Exposure {
    /// Checks whether the console may show data to a caller. ACLs still apply afterwards.
    pub(super) fn check_access(&self, has_logged_in: bool, is_proxied: bool) -> Result<(), Denial> {
        let is_local = self.is_admin_local && !is_proxied;
        match self.mode {
            Mode::On => Ok(()),
            Mode::Off => Err(CONSOLE_DISABLED),
            Mode::Auto if !self.has_http => Err(NO_HTTP),
            Mode::Auto if !has_logged_in && (self.is_any_secured || self.has_acls) => Err(NO_LOGIN),
            Mode::Auto if is_local => Ok(()),
            Mode::Auto if !has_logged_in => Err(if self.is_admin_local {
                PROXIED
            } else {
                REMOTELY_REACHABLE
            }),
            Mode::Auto if self.is_listener_local => Err(ADMIN_MORE_EXPOSED),
            Mode::Auto if !self.has_acls || self.allow_if_no_acl => Err(NO_ACLS),
            Mode::Auto => Ok(()),
        }
    }
}

/// Whether a `Host` header value is `localhost` or a loopback address.
pub(super) fn is_loopback_host(host: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    name.is_some_and(|name| {
        name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All combinations of exposure settings, `has_logged_in` and `is_proxied`.
    fn all_combinations(mode: Mode) -> impl Iterator<Item = (Exposure, bool, bool)> {
        (0..=u8::MAX).map(move |bits| {
            let bit = |place: u8| (bits >> place) & 1 == 1;
            let exposure = Exposure {
                mode,
                has_http: bit(0),
                is_admin_local: bit(1),
                is_listener_local: bit(2),
                is_any_secured: bit(3),
                has_acls: bit(4),
                allow_if_no_acl: bit(5),
            };
            (exposure, bit(6), bit(7))
        })
    }

    #[test]
    fn auto_mode_allows_only_local_callers_and_users_with_acls() {
        for (it, has_logged_in, is_proxied) in all_combinations(Mode::from_name("auto")) {
            let passes_as_clients_do = has_logged_in || !(it.is_any_secured || it.has_acls);
            let is_local = it.is_admin_local && !is_proxied && passes_as_clients_do;
            let needs_a_rule = has_logged_in && it.has_acls && !it.allow_if_no_acl && !it.is_listener_local;
            let is_shown = it.check_access(has_logged_in, is_proxied).is_ok();
            assert_eq!(is_shown, it.has_http && (is_local || needs_a_rule), "{it:?}");
        }
    }

    #[test]
    fn on_and_off_modes_override_all_checks() {
        assert!(
            all_combinations(Mode::from_name("on")).all(|(it, login, proxy)| it.check_access(login, proxy).is_ok())
        );
        assert!(
            all_combinations(Mode::from_name("off")).all(|(it, login, proxy)| it.check_access(login, proxy).is_err())
        );
    }

    #[test]
    fn recognizes_only_loopback_hosts() {
        for host in ["localhost", "LOCALHOST:9644", "127.0.0.1:1", "[::1]:9644", "[::1]"] {
            assert!(is_loopback_host(host), "{host}");
        }
        for host in ["", "weir:9644", "10.0.0.7:9644", "localhost.example.org", "[::2]:1"] {
            assert!(!is_loopback_host(host), "{host}");
        }
    }
}
