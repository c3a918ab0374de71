//! TLS configured by Kafka's `ssl.*` properties, for listeners ([`Server`]) and clients ([`client_config`]).
//!
//! Invariant: the active configuration is always complete. A store that is unreadable or invalid is never applied.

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
pub use server::{ClientCertificate, Server};
