//! Stored SCRAM credentials and key derivation.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::{digest, hmac, pbkdf2};
use zeroize::Zeroizing;

use crate::sasl::{Credentials, random_bytes, same_secret};

/// The iterations that a stored credential may have.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;
/// The default in Kafka's and Weir's tools.
pub const USUAL_ITERATIONS: u32 = 4096;

/// Kafka's tools usually generate alphanumeric salts of this length. Our real and fake salts look the same.
const SALT_LENGTH: usize = 25;
const SALT_ALPHABET: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// A SCRAM hash function. The discriminant is its id in requests and metadata records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    Sha256 = 1,
    Sha512 = 2,
}

impl Hash {
    pub const ALL: [Hash; 2] = [Hash::Sha256, Hash::Sha512];

    /// Returns the hash with this mechanism id.
    pub fn with_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.id() == id)
    }

    /// The mechanism id in the Kafka protocol.
    pub fn id(self) -> i8 {
        self as i8
    }

    /// The digest length in bytes.
    pub fn length(self) -> usize {
        match self {
            Hash::Sha256 => 32,
            Hash::Sha512 => 64,
        }
    }

    /// Derives `SaltedPassword`, which AlterUserScramCredentials sends instead of the password. Takes a millisecond or
    /// more.
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: u32) -> Zeroizing<Vec<u8>> {
        let algorithm = match self {
            Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Hash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = Zeroizing::new(vec![0; self.length()]);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    pub(in crate::sasl) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), message).as_ref().to_vec()
    }

    pub(super) fn digest(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Hash::Sha256 => &digest::SHA256,
            Hash::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    pub(super) fn client_key(self, salted_password: &[u8]) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.hmac(salted_password, b"Client Key"))
    }

    /// XORs `key` with `ClientSignature`, which converts between `ClientKey` and `ClientProof`.
    pub(super) fn xor_signature(self, key: &[u8], stored_key: &[u8], auth_message: &str) -> Zeroizing<Vec<u8>> {
        let signature = self.hmac(stored_key, auth_message.as_bytes());
        Zeroizing::new(key.iter().zip(signature).map(|(a, b)| a ^ b).collect())
    }
}

/// A stored SCRAM credential: enough to verify a password, but not to log in.
#[derive(Clone)]
pub struct Credential {
    /// Not secret: every client gets the salt and iteration count in its challenge.
    pub salt: Vec<u8>,
    pub iterations: u32,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Proves the server's identity to the client.
    pub server_key: Vec<u8>,
}

impl Credential {
    /// Derives a credential from a password.
    pub fn new(hash: Hash, password: &str, salt: &[u8], iterations: u32) -> Self {
        Self::of_salted(
            hash,
            &hash.salted_password(password, salt, iterations),
            salt,
            iterations,
        )
    }

    /// Derives a credential from the result of [`Hash::salted_password`].
    pub fn of_salted(hash: Hash, salted_password: &[u8], salt: &[u8], iterations: u32) -> Self {
        Credential {
            salt: salt.to_vec(),
            iterations,
            stored_key: hash.digest(&hash.client_key(salted_password)),
            server_key: hash.hmac(salted_password, b"Server Key"),
        }
    }

    /// A fake credential for an unknown user, with a stable salt and a key that matches no password.
    pub(in crate::sasl) fn decoy(stored: &dyn Credentials, hash: Hash, user: &str) -> Self {
        Credential {
            salt: salt_of(&hash.hmac(&stored.decoy_seed(), user.as_bytes())),
            iterations: stored.usual_iterations(hash).unwrap_or(USUAL_ITERATIONS),
            stored_key: vec![0; hash.length()],
            server_key: vec![0; hash.length()],
        }
    }

    pub(in crate::sasl) fn matches(&self, hash: Hash, password: &str) -> bool {
        let given = Self::new(hash, password, &self.salt, self.iterations);
        same_secret(&given.stored_key, &self.stored_key)
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut credential = f.debug_struct("Credential");
        credential.field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// A salt for a new credential.
pub fn new_salt() -> Vec<u8> {
    salt_of(&random_bytes::<SALT_LENGTH>())
}

fn salt_of(bytes: &[u8]) -> Vec<u8> {
    let letter = |byte: &u8| SALT_ALPHABET[usize::from(*byte) % SALT_ALPHABET.len()];
    bytes.iter().take(SALT_LENGTH).map(letter).collect()
}
