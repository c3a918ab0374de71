//! Security checks: listeners, authorization and certificate expiry.

use security::Protocol;

use super::Findings;
use super::Severity::{Advice, Problem, Warning};
use crate::doctor::facts::Broker;
use crate::doctor::listeners::is_loopback;

const DAY_MS: i64 = 86_400_000;
/// Days before its end from which a certificate is a problem, and from which it is worth a warning.
const ENDS_NOW: i64 = 7;
const ENDS_SOON: i64 = 30;

pub(super) fn judge(broker: &Broker, now_ms: i64, notes: &mut Findings) {
    for (name, end) in &broker.certificates {
        let days = end.saturating_sub(now_ms).div_euclid(DAY_MS);
        let (severity, when) = match days {
            ..0 => (Problem, "has expired, so clients reject it".to_owned()),
            0..ENDS_NOW => (Problem, format!("expires within {} days", days + 1)),
            ENDS_NOW..ENDS_SOON => (Warning, format!("expires within {} days", days + 1)),
            _ => continue,
        };
        let step = "replace the certificate in the key store file; no restart is needed";
        let detail = format!("the certificate of listener {name} {when}");
        notes.add(severity, "certificate_ends", detail, step);
    }
    let mut knows_users = false;
    for listener in broker.listeners().iter().filter(|it| !is_loopback(&it.address)) {
        let name = &listener.name;
        let has_users = listener.protocol.has_sasl()
            || (listener.protocol.has_tls() && broker.of_listener(listener, "ssl.client.auth") == "required");
        knows_users |= has_users;
        match listener.protocol {
            Protocol::Plaintext => {
                let detail =
                    format!("listener {name} is reachable from other hosts without encryption or authentication");
                let step = "use SASL_SSL (docs/security/overview.md), or listen on 127.0.0.1";
                notes.add(Problem, "listener_open", detail, step);
            }
            Protocol::SaslPlaintext => {
                let detail = format!(
                    "listener {name} has authentication but no encryption, so records and some passwords can be intercepted"
                );
                let step = "use SASL_SSL (docs/security/overview.md)";
                notes.add(Warning, "listener_unencrypted", detail, step);
            }
            Protocol::Ssl if !has_users => {
                let detail = format!("listener {name} has encryption but no authentication");
                let step = "set ssl.client.auth=required, or use SASL_SSL";
                notes.add(Warning, "listener_anonymous", detail, step);
            }
            Protocol::Ssl | Protocol::SaslSsl => {}
        }
    }
    if broker.has_open_peers() {
        let detail = "traffic between nodes, including records, is not encrypted";
        let step = "enable TLS between nodes (docs/security/tls.md)";
        notes.add(Warning, "nodes_unencrypted", detail, step);
    } else if broker.text("weir.peer.plaintext.allowed") == "true" {
        let detail = "weir.peer.plaintext.allowed permits connections between nodes without TLS";
        let step = "remove it after all nodes have TLS";
        notes.add(Warning, "nodes_unencrypted", detail, step);
    }
    if knows_users && broker.text("authorizer.class.name").is_empty() {
        let detail = "authentication is enabled without an authorizer, so every user can do anything, including changing other users";
        let step = "enable the authorizer (docs/security/overview.md)";
        notes.add(Warning, "no_authorizer", detail, step);
    } else if knows_users && broker.text("allow.everyone.if.no.acl.found") == "true" {
        let detail = "allow.everyone.if.no.acl.found is true, so resources without an ACL are open to every user";
        let step = "remove it after all users have their ACLs";
        notes.add(Advice, "open_by_default", detail, step);
    }
}
