//! TLS by Kafka's `ssl.*` properties, for listeners ([`Server`]) and for who connects ([`client_config`]).
//!
//! Invariant: what is in force is always whole. Stores that cannot be read, or that do not fit, change nothing.

mod certificate;
mod choices;
mod client;
mod der;
mod error;
mod explain;
mod jks;
mod name;
mod pem;
mod pkcs12;
mod revoked;
mod rules;
mod server;
mod stores;
#[cfg(test)]
pub(crate) mod tests;
mod trust;

pub use client::{client_config, server_name};
pub use error::{StoreError, TlsError};
pub use explain::{begins_a_record, explain, refusal};
pub use server::Server;
