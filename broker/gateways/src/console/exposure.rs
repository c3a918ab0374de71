//! Whether the console shows data. Pure.
//!
//! Operators have opened the admin port for metrics and health, often to a network that may not read records, and firewalls cannot be
//! seen from here. So unless it is told otherwise, the console shows data only to who is on this machine, or has a login and a rule for it.

use std::net::IpAddr;

/// `weir.console`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Auto,
    On,
    Off,
}

impl Mode {
    pub(super) fn named(name: &str) -> Self {
        match name {
            "auto" => Mode::Auto,
            "on" => Mode::On,
            _ => Mode::Off,
        }
    }
}

/// How the ports of a broker stand.
#[derive(Debug, Clone, Copy)]
pub(super) struct Exposure {
    pub(super) mode: Mode,
    /// `weir.doors` has `http`.
    pub(super) has_http: bool,
    /// Only this machine reaches the admin listener.
    pub(super) is_admin_local: bool,
    /// The same of the listener whose login it has.
    pub(super) is_listener_local: bool,
    /// Some listener has TLS or a login.
    pub(super) is_any_secured: bool,
    /// There is an authorizer.
    pub(super) has_acls: bool,
    /// `allow.everyone.if.no.acl.found`.
    pub(super) is_open_without_rules: bool,
}

/// Why no data is shown, and what changes that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Denial {
    pub(super) why: &'static str,
    pub(super) how: &'static str,
}

const OFF: Denial = Denial {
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
const REACHED: Denial = Denial {
    why: "other machines can reach the admin port, and it requires no authentication",
    how: "If everyone who can reach this port may read all records, set `weir.console=on` (in a container, `KAFKA_WEIR_CONSOLE=on`). \
          Otherwise configure authentication and ACLs: docs/security/overview.md.",
};
const BY_PROXY: Denial = Denial {
    why: "this request came through a proxy or used a host name other than localhost, and the admin port requires no authentication",
    how: "Open it as localhost, for example through an SSH tunnel. If everyone who comes this way may read all records, set \
          `weir.console=on`.",
};
const WIDER: Denial = Denial {
    why: "other machines can reach the admin port, but not the listener whose authentication it uses",
    how: "If that listener's users may read records from other machines, set `weir.console=on`.",
};
const NO_RULES: Denial = Denial {
    why: "every authenticated user could read records here, even one that was created only for metrics",
    how: "Enable ACLs (`authorizer.class.name`, without `allow.everyone.if.no.acl.found`), or set `weir.console=on`.",
};

impl Exposure {
    /// Whether somebody is shown what the rules allow them.
    pub(super) fn check(&self, has_logged_in: bool, is_by_proxy: bool) -> Result<(), Denial> {
        let is_here = self.is_admin_local && !is_by_proxy;
        match self.mode {
            Mode::On => Ok(()),
            Mode::Off => Err(OFF),
            Mode::Auto if !self.has_http => Err(NO_HTTP),
            Mode::Auto if !has_logged_in && (self.is_any_secured || self.has_acls) => Err(NO_LOGIN),
            Mode::Auto if is_here => Ok(()),
            Mode::Auto if !has_logged_in => Err(if self.is_admin_local { BY_PROXY } else { REACHED }),
            Mode::Auto if self.is_listener_local => Err(WIDER),
            Mode::Auto if !self.has_acls || self.is_open_without_rules => Err(NO_RULES),
            Mode::Auto => Ok(()),
        }
    }
}

/// Whether the value of the header `Host` is one by which a machine calls itself.
pub(super) fn names_this_machine(host: &str) -> bool {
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

    /// Every way in which ports can stand, with whether somebody has logged in, and has come by a proxy.
    fn all(mode: Mode) -> impl Iterator<Item = (Exposure, bool, bool)> {
        (0..=u8::MAX).map(move |bits| {
            let bit = |place: u8| (bits >> place) & 1 == 1;
            let exposure = Exposure {
                mode,
                has_http: bit(0),
                is_admin_local: bit(1),
                is_listener_local: bit(2),
                is_any_secured: bit(3),
                has_acls: bit(4),
                is_open_without_rules: bit(5),
            };
            (exposure, bit(6), bit(7))
        })
    }

    #[test]
    fn unasked_it_shows_data_to_this_machine_and_to_users_with_rules_alone() {
        for (it, has_logged_in, is_by_proxy) in all(Mode::named("auto")) {
            let passes_as_clients_do = has_logged_in || !(it.is_any_secured || it.has_acls);
            let is_here = it.is_admin_local && !is_by_proxy && passes_as_clients_do;
            let needs_a_rule = has_logged_in && it.has_acls && !it.is_open_without_rules && !it.is_listener_local;
            let is_shown = it.check(has_logged_in, is_by_proxy).is_ok();
            assert_eq!(is_shown, it.has_http && (is_here || needs_a_rule), "{it:?}");
        }
    }

    #[test]
    fn the_setting_has_the_last_word() {
        assert!(all(Mode::named("on")).all(|(it, login, proxy)| it.check(login, proxy).is_ok()));
        assert!(all(Mode::named("off")).all(|(it, login, proxy)| it.check(login, proxy).is_err()));
    }

    #[test]
    fn a_machine_has_few_names_for_itself() {
        for host in ["localhost", "LOCALHOST:9644", "127.0.0.1:1", "[::1]:9644", "[::1]"] {
            assert!(names_this_machine(host), "{host}");
        }
        for host in ["", "weir:9644", "10.0.0.7:9644", "localhost.example.org", "[::2]:1"] {
            assert!(!names_this_machine(host), "{host}");
        }
    }
}
