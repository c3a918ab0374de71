//! Who is at the other end of a connection, and what they may do.
//!
//! Both ends use it: the broker, its tools, and programs that ask a broker for rows. Settings have Kafka's names, and come as
//! [`Properties`]. Invariant: no secret is in an error, a log line, or what `Debug` prints.

// `tls::x509` is the one exception.
#![deny(unsafe_code)]

pub mod acl;
pub mod client;
#[doc(hidden)]
pub mod http_client;
mod identity;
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
