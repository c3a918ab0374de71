//! The client's steps. It believes in the server only when that has shown that it knows the credential.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::messages::{ServerFirst, escape, server_final};
use super::{Credential, Hash};
use crate::sasl::{SaslError, same_secret};

/// With fewer, a false server would get a proof that is cheap to guess the password from; with more it would hold the client up.
const ACCEPTED_ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

pub(in crate::sasl) struct ScramClient {
    hash: Hash,
    password: Zeroizing<String>,
    nonce: String,
    /// The signed part of the first message.
    bare: String,
    /// Known once the proof is sent.
    server_signature: Option<Vec<u8>>,
}

impl ScramClient {
    /// With its first message.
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

    /// The next message; `None` when the server has proved itself.
    pub(in crate::sasl) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        let Some(expected) = &self.server_signature else {
            return self.prove(message).map(Some);
        };
        match server_final(message) {
            Some(signature) if same_secret(&signature, expected) => Ok(None),
            _ => Err(SaslError::Server(
                "the server did not prove that it knows this user's credential: it may be an impostor",
            )),
        }
    }

    fn prove(&mut self, message: &[u8]) -> Result<Vec<u8>, SaslError> {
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
        let conversation = format!("{},{},{signed}", self.bare, first.whole);
        let proof = hash.masked(&hash.client_key(&salted), &credential.stored_key, &conversation);
        self.server_signature = Some(hash.hmac(&credential.server_key, conversation.as_bytes()));
        Ok(format!("{signed},p={}", BASE64_STANDARD.encode(&*proof)).into_bytes())
    }
}
