//! SCRAM (RFC 5802) with SHA-256 (RFC 7677) and SHA-512, without channel binding.
//!
//! As in Kafka, names and passwords are taken as their UTF-8 bytes, without SASLprep, and the extension `tokenauth=true` says that
//! they are a delegation token's id and secret.

mod client;
mod credential;
mod messages;
mod server;

pub(super) use client::ScramClient;
pub use credential::{Credential, Hash, ITERATIONS, USUAL_ITERATIONS, new_salt};
pub(super) use messages::{new_nonce, parse_gs2_header};
pub(super) use server::ScramServer;
