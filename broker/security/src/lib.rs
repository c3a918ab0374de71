//! Authentication and authorization: TLS, SASL, ACLs and quotas.
//!
//! Used by the broker, its tools and table clients. Settings have Kafka's names and are passed as [`Properties`].
//! Invariant: secrets never appear in errors, logs or `Debug` output.

// `tls::x509` and `sasl::kerberos::gssapi` are the exceptions.
#![deny(unsafe_code)]

pub mod acl;
pub mod client;
pub mod http_client;
pub mod http_pool;
mod identity;
mod java_regex;
mod properties;
mod protocol;
pub mod quota;
pub mod sasl;
pub mod tls;

use std::io::{self, Read};

pub use identity::{Identity, Principal, Proof};
pub use properties::{Properties, ValueSource};
pub use protocol::Protocol;

/// Reads a whole file, unless it is larger than `max_bytes`.
fn read_file(path: impl AsRef<std::path::Path>, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match std::fs::File::open(path)?
        .take(max_bytes as u64 + 1)
        .read_to_end(&mut bytes)?
    {
        length if length <= max_bytes => Ok(bytes),
        _ => Err(io::Error::other(format!("the file is larger than {max_bytes} bytes"))),
    }
}
