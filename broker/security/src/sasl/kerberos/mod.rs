//! The SASL mechanism GSSAPI (RFC 4752), on top of the system's Kerberos library.
//!
//! The client sends a ticket, the server answers it if the client asked for mutual authentication, and then both agree
//! on a security layer in signed messages. As in Kafka, that layer is always none: TLS protects the connection.
//!
//! An HTTP request has a single token: a 32-bit big-endian length, a signed `HTTP_PURPOSE` of that length, and a ticket.
//! The signature proves that the sender has the session key. Otherwise, a ticket observed on `SASL_PLAINTEXT` would be a
//! valid HTTP login on every broker that shares the service key but not the replay cache. The token itself would be such a
//! login too, so clients send it, and listeners accept it, only over TLS or loopback.
//!
//! GSSAPI is not a [`Mechanism`](super::Mechanism), because that enum cannot grow without breaking its users.

mod client;
mod error;
mod gssapi;
mod rules;
mod server;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io;

use super::SaslError;
use super::jaas::Jaas;
use super::mechanism::ENABLED_MECHANISMS_PROPERTY;
use crate::Properties;
pub(super) use client::{Initiator, KerberosClient, Transport};
pub(super) use server::{Acceptor, KerberosServer};

/// The name in settings and on the wire.
pub const MECHANISM: &str = "GSSAPI";
/// The class of the JAAS login module.
pub const LOGIN_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

const SERVICE_NAME: &str = "sasl.kerberos.service.name";
/// A bit mask of security layers with only "none" set, and a maximum message size of 0.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];
/// Differs from every message that a SASL client signs.
const HTTP_PURPOSE: &[u8] = b"Weir HTTP login";

/// Whether a listener's settings enable GSSAPI.
pub fn is_enabled(properties: &Properties) -> bool {
    properties.list(ENABLED_MECHANISMS_PROPERTY).into_iter().any(is_name)
}

pub(super) fn is_name(mechanism: &str) -> bool {
    mechanism.eq_ignore_ascii_case(MECHANISM)
}

fn allows_no_security_layer(message: &[u8]) -> bool {
    message.len() >= NO_SECURITY_LAYER.len() && message[0] & NO_SECURITY_LAYER[0] != 0
}

fn service_name<'a>(properties: &'a Properties, jaas: &'a Jaas) -> Result<&'a str, SaslError> {
    match (properties.get(SERVICE_NAME), jaas.options.get("serviceName")) {
        (Some(setting), Some(option)) if setting != option => {
            let problem = format!("is {setting}, but the login module's serviceName is {option}: remove one of them");
            Err(SaslError::invalid_setting(SERVICE_NAME, problem))
        }
        // With a separator, the name could select a service on another host.
        (setting, option) => match setting.or(option).unwrap_or("kafka") {
            name if name.contains(['@', '/']) => Err(SaslError::invalid_setting(
                SERVICE_NAME,
                "must be only the first component of the brokers' principals, such as kafka",
            )),
            name => Ok(name),
        },
    }
}

/// The library's name for a keytab file. The library itself would report an unreadable file as a missing key, and would
/// block on a pipe.
fn keytab_name(path: &str) -> io::Result<String> {
    let path = path
        .strip_prefix("FILE:")
        .or(path.strip_prefix("file:"))
        .unwrap_or(path);
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path).map(|_| format!("FILE:{path}"))
}
