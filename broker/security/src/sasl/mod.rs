//! SASL client and server: PLAIN (RFC 4616), SCRAM (RFC 5802, RFC 7677), OAUTHBEARER (RFC 7628) and GSSAPI (RFC 4752).
//!
//! Independent of the transport. Invariant: an unknown user and a wrong password get the same response after the same
//! time.

mod bearer;
mod client;
mod credentials;
mod endpoint;
mod error;
mod jaas;
pub mod jaas_file;
pub mod kerberos;
mod login;
mod mechanism;
mod passwords;
mod plain;
mod scram;
mod server;

#[cfg(test)]
mod tests;

pub use client::{Client, ClientExchange};
pub use credentials::{Credentials, DelegationToken, token_hmac};
pub use error::SaslError;
pub use login::{Login, Refusal, Step};
pub use mechanism::Mechanism;
pub use scram::{Credential, Hash, ITERATIONS, USUAL_ITERATIONS, new_salt};
pub use server::{Exchange, Server};

/// Compares two secrets in constant time. Only their lengths affect the timing.
pub fn same_secret(one: &[u8], other: &[u8]) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(one, other).is_ok()
}

fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    bytes
}
