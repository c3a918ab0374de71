//! Security checks: listeners, authorization and certificate expiry.

use security::Protocol;

use super::Findings;
use super::Severity::{Advice, Problem, Warning};
use crate::doctor::facts::Broker;
use crate::doctor::listeners::is_loopback;

const DAY_MS: i64 = 86_400_000;
/// A certificate that expires within this many days is a problem or a warning, respectively.
const CERT_PROBLEM_DAYS: i64 = 7;
const CERT_WARNING_DAYS: i64 = 30;

pub(super) fn check(broker: &Broker, now_ms: i64, out: &mut Findings) {
    for (name, expiry) in &broker.certificates {
        let days = expiry.saturating_sub(now_ms).div_euclid(DAY_MS);
        let (severity, when) = match days {
            ..0 => (Problem, "has expired, so clients reject it".to_owned()),
            0..CERT_PROBLEM_DAYS => (Problem, format!("expires within {} days", days + 1)),
            CERT_PROBLEM_DAYS..CERT_WARNING_DAYS => (Warning, format!("expires within {} days", days + 1)),
            _ => continue,
        };
        let step = "replace the certificate in the key store file; no restart is needed";
        let detail = format!("the certificate of listener {name} {when}");
        out.add(severity, "certificate_ends", detail, step);
    }
    let mut any_auth = false;
    for listener in broker.listeners().iter().filter(|it| !is_loopback(&it.address)) {
        let name = &listener.name;
        let has_auth = listener.protocol.has_sasl()
            || (listener.protocol.has_tls() && broker.listener_setting(listener, "ssl.client.auth") == "required");
        any_auth |= has_auth;
        match listener.protocol {
            Protocol::Plaintext => {
                let detail =
                    format!("listener {name} is reachable from other hosts without encryption or authentication");
                let step = "use SASL_SSL (docs/security/overview.md), or listen on 127.0.0.1";
                out.add(Problem, "listener_open", detail, step);
            }
            Protocol::SaslPlaintext => {
                let detail = format!(
                    "listener {name} has authentication but no encryption, so records and some passwords can be intercepted"
                );
                let step = "use SASL_SSL (docs/security/overview.md)";
                out.add(Warning, "listener_unencrypted", detail, step);
            }
            Protocol::Ssl if !has_auth => {
                let detail = format!("listener {name} has encryption but no authentication");
                let step = "set ssl.client.auth=required, or use SASL_SSL";
                out.add(Warning, "listener_anonymous", detail, step);
            }
            Protocol::Ssl | Protocol::SaslSsl => {}
        }
    }
    if broker.has_plaintext_peers() {
        let detail = "traffic between nodes, including records, is not encrypted";
        let step = "enable TLS between nodes (docs/security/tls.md)";
        out.add(Warning, "nodes_unencrypted", detail, step);
    } else if broker.setting("weir.peer.plaintext.allowed") == "true" {
        let detail = "weir.peer.plaintext.allowed permits connections between nodes without TLS";
        let step = "remove it after all nodes have TLS";
        out.add(Warning, "nodes_unencrypted", detail, step);
    }
    if any_auth && broker.setting("authorizer.class.name").is_empty() {
        let detail = "authentication is enabled without an authorizer, so every user can do anything, including changing other users";
        let step = "enable the authorizer (docs/security/overview.md)";
        out.add(Warning, "no_authorizer", detail, step);
    } else if any_auth && broker.setting("allow.everyone.if.no.acl.found") == "true" {
        let detail = "allow.everyone.if.no.acl.found is true, so resources without an ACL are open to every user";
        let step = "remove it after all users have their ACLs";
        out.add(Advice, "open_by_default", detail, step);
    }
}
