//! TLS by Kafka's `ssl.*` properties, for listeners ([`Server`]) and for who connects ([`client_config`]).
//!
//! Invariant: what is in force is always whole. Stores that cannot be read, or that do not fit, change nothing.

mod certificate;
mod cipher_suites;
mod client;
mod crl;
mod der;
mod diagnostics;
mod error;
mod issuer;
mod jks;
mod name;
mod path;
mod pem;
mod pkcs12;
mod principal_mapping;
mod rejection;
mod server;
mod signature;
mod stores;
mod strength;
#[cfg(test)]
pub(crate) mod tests;
mod trust;
mod x509;

pub use client::{client_config, server_name};
pub use diagnostics::{begins_a_record, explain, refusal};
pub use error::{StoreError, TlsError};
pub use rejection::with_specific_alerts;
pub use server::Server;
