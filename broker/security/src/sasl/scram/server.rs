//! The SCRAM server. Even unknown users get a challenge. The proof is checked against the credential stored when it
//! arrives.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::messages::{ClientFinal, ClientFirst};
use super::{Credential, Hash, USUAL_ITERATIONS};
use crate::Proof;
use crate::sasl::login::Verifier;
use crate::sasl::{Credentials, Login, Mechanism, Refusal, Step, same_secret};

/// The GS2 header without an authorization id.
const DEFAULT_GS2_HEADER: &[u8] = b"n,,";

/// The server's state after sending its challenge.
pub(in crate::sasl) struct ScramServer {
    hash: Hash,
    user: String,
    is_token: bool,
    header: String,
    client_nonce: String,
    /// The client nonce followed by the server nonce.
    nonce: String,
    /// The first two messages, as they appear in `AuthMessage`.
    transcript: String,
}

impl ScramServer {
    /// Processes the client-first message and returns the challenge.
    pub(in crate::sasl) fn new(
        stored: &dyn Credentials,
        hash: Hash,
        message: &[u8],
        server_nonce: &str,
    ) -> Result<(Self, Vec<u8>), Refusal> {
        let first = ClientFirst::read(message).ok_or_else(|| refusal(hash, "malformed SCRAM client-first message"))?;
        if first.authzid.is_some_and(|other| other != first.user) {
            return Err(Refusal::authzid_mismatch(&first.user));
        }
        let decoy = Credential::decoy(stored, hash, &first.user);
        let (salt, iterations) = if first.is_token {
            (decoy.salt, USUAL_ITERATIONS)
        } else {
            let credential = stored.scram(&first.user, hash).unwrap_or(decoy);
            (credential.salt, credential.iterations)
        };
        let nonce = format!("{}{server_nonce}", first.nonce);
        let challenge = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
        let challenged = ScramServer {
            hash,
            user: first.user,
            is_token: first.is_token,
            header: first.header.to_owned(),
            client_nonce: first.nonce.to_owned(),
            nonce,
            transcript: format!("{},{challenge}", first.bare),
        };
        Ok((challenged, challenge.into_bytes()))
    }

    /// Processes the client-final message.
    pub(in crate::sasl) fn finish(
        &self,
        stored: &dyn Credentials,
        message: &[u8],
        now_ms: i64,
    ) -> Result<Step, Refusal> {
        let verified = self.verify(stored, message, now_ms);
        verified.map_err(|reason| refusal(self.hash, reason).with_user(&self.user))
    }

    fn verify(&self, stored: &dyn Credentials, message: &[u8], now_ms: i64) -> Result<Step, &'static str> {
        let last = ClientFinal::read(message).ok_or("malformed SCRAM client-final message")?;
        // librdkafka before 2.6.1 prepends the client nonce a second time.
        if last.nonce != self.nonce && last.nonce.strip_prefix(&self.client_nonce) != Some(&self.nonce) {
            return Err("the nonce does not match this exchange");
        }
        // Some clients always send the default header here. That is safe, because an authorization id must equal the
        // user.
        if last.header != self.header.as_bytes() && last.header != DEFAULT_GS2_HEADER {
            return Err("the GS2 header differs from that of the client-first message");
        }
        let (credential, login) = self.look_up_credential(stored, now_ms);
        let auth_message = format!("{},{}", self.transcript, last.signed);
        let client_key = self
            .hash
            .xor_signature(&last.proof, &credential.stored_key, &auth_message);
        let is_match = same_secret(&self.hash.digest(&client_key), &credential.stored_key);
        let login = login?;
        if !is_match || last.proof.len() != self.hash.length() {
            return Err("wrong password");
        }
        let signature = self.hash.hmac(&credential.server_key, auth_message.as_bytes());
        let reply = format!("v={}", BASE64_STANDARD.encode(signature)).into_bytes();
        Ok(Step::Done { reply, login })
    }

    /// The credential to verify the proof against, and the login result if it matches.
    fn look_up_credential(&self, stored: &dyn Credentials, now_ms: i64) -> (Credential, Result<Login, &'static str>) {
        let decoy = Credential::decoy(stored, self.hash, &self.user);
        if self.is_token {
            let token = stored.delegation_token(&self.user);
            let password = token.as_ref().map(|token| token.password()).unwrap_or_default();
            let credential = Credential::new(self.hash, &password, &decoy.salt, USUAL_ITERATIONS);
            let token = token.ok_or("unknown delegation token");
            return (credential, token.and_then(|token| token.login(&self.user, now_ms)));
        }
        match stored.scram(&self.user, self.hash) {
            Some(credential) => {
                let verifier = Verifier::Stored(self.hash, credential.stored_key.clone());
                (credential, Ok(Login::new(&self.user, Proof::Password, None, verifier)))
            }
            None => (
                decoy,
                Err("unknown user, or the user has no credential for this mechanism"),
            ),
        }
    }
}

fn refusal(hash: Hash, reason: &str) -> Refusal {
    Refusal::invalid_credentials(Mechanism::Scram(hash).name(), reason)
}
