//! The SCRAM client. It succeeds only after verifying the server's signature.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::messages::{ServerFirst, escape, parse_server_final};
use super::{Credential, Hash};
use crate::sasl::{SaslError, same_secret};

/// With fewer iterations, a malicious server could cheaply brute-force the password from the proof. With more, it could
/// stall the client.
const ACCEPTED_ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

pub(in crate::sasl) struct ScramClient {
    hash: Hash,
    password: Zeroizing<String>,
    nonce: String,
    /// `client-first-message-bare`, which is part of the signed data.
    bare: String,
    /// The expected signature, computed together with the client's proof.
    server_signature: Option<Vec<u8>>,
}

impl ScramClient {
    /// Returns the client and its first message.
    pub(in crate::sasl) fn new(
        hash: Hash,
        user: &str,
        password: &str,
        is_token: bool,
        nonce: String,
    ) -> (Self, Vec<u8>) {
        let extension = if is_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={},r={nonce}{extension}", escape(user));
        let first = format!("n,,{bare}").into_bytes();
        let client = ScramClient {
            hash,
            password: Zeroizing::new(password.to_owned()),
            nonce,
            bare,
            server_signature: None,
        };
        (client, first)
    }

    /// Returns the next message, or `None` after the server's signature was verified.
    pub(in crate::sasl) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        let Some(expected) = &self.server_signature else {
            return self.build_client_final(message).map(Some);
        };
        match parse_server_final(message) {
            Some(signature) if same_secret(&signature, expected) => Ok(None),
            _ => Err(SaslError::Server(
                "the server did not prove that it knows this user's credential: it may be an impostor",
            )),
        }
    }

    fn build_client_final(&mut self, message: &[u8]) -> Result<Vec<u8>, SaslError> {
        let first =
            ServerFirst::read(message).ok_or(SaslError::Server("the server sent a malformed SCRAM challenge"))?;
        if first.nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(SaslError::Server(
                "the server's nonce does not start with the client's nonce",
            ));
        }
        if !ACCEPTED_ITERATIONS.contains(&first.iterations) {
            return Err(SaslError::Server(
                "the server requested fewer than 4096 iterations, or more than a million",
            ));
        }
        let hash = self.hash;
        let salted = hash.salted_password(&self.password, &first.salt, first.iterations);
        let credential = Credential::of_salted(hash, &salted, &first.salt, first.iterations);
        // `biws` is the header `n,,` in Base64.
        let signed = format!("c=biws,r={}", first.nonce);
        let auth_message = format!("{},{},{signed}", self.bare, first.raw);
        let proof = hash.xor_signature(&hash.client_key(&salted), &credential.stored_key, &auth_message);
        self.server_signature = Some(hash.hmac(&credential.server_key, auth_message.as_bytes()));
        Ok(format!("{signed},p={}", BASE64_STANDARD.encode(&*proof)).into_bytes())
    }
}
