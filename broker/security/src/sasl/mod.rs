//! Logging in: PLAIN (RFC 4616), SCRAM (RFC 5802, RFC 7677) and OAUTHBEARER (RFC 7628), for both ends.
//!
//! Bytes come in and go out; who carries them is not known here. Invariant: what a client is told, and how long that takes, is
//! the same for a user who does not exist and for a wrong password.

mod bearer;
mod client;
mod credentials;
mod endpoint;
mod error;
mod jaas;
pub mod jaas_file;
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

/// Whether two secrets are the same, in a time that depends on their lengths alone.
pub fn same_secret(one: &[u8], other: &[u8]) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(one, other).is_ok()
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    bytes
}
