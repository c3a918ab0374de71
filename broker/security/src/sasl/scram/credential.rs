//! What is kept of a password, and the arithmetic of SCRAM.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::{digest, hmac, pbkdf2};
use zeroize::Zeroizing;

use crate::sasl::{Credentials, random, same_secret};

/// The iterations that a stored credential may have.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;
/// Those that Kafka's tools choose, and Weir's.
pub const USUAL_ITERATIONS: u32 = 4096;

/// Kafka's tools make salts of so many letters and digits, most often. Ours look the same, and so do decoys.
const SALT_LENGTH: usize = 25;
const SALT_ALPHABET: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// The hash of a SCRAM mechanism, with its number in requests and in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    /// Of SCRAM-SHA-256.
    Sha256 = 1,
    /// Of SCRAM-SHA-512.
    Sha512 = 2,
}

impl Hash {
    /// Both.
    pub const ALL: [Hash; 2] = [Hash::Sha256, Hash::Sha512];

    /// The one of this number.
    pub fn with_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.id() == id)
    }

    /// Its number.
    pub fn id(self) -> i8 {
        self as i8
    }

    /// The bytes of a digest.
    pub fn length(self) -> usize {
        match self {
            Hash::Sha256 => 32,
            Hash::Sha512 => 64,
        }
    }

    /// What AlterUserScramCredentials carries in the place of a password. Takes a millisecond or more.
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

    /// `key`, hidden by the signature of the conversation; or shown again.
    pub(super) fn masked(self, key: &[u8], stored_key: &[u8], conversation: &str) -> Zeroizing<Vec<u8>> {
        let signature = self.hmac(stored_key, conversation.as_bytes());
        Zeroizing::new(key.iter().zip(signature).map(|(a, b)| a ^ b).collect())
    }
}

/// What a server keeps of a password: enough to check it, and not enough to log in with.
#[derive(Clone)]
pub struct Credential {
    /// Told to who asks.
    pub salt: Vec<u8>,
    /// The same.
    pub iterations: u32,
    /// Checks the client.
    pub stored_key: Vec<u8>,
    /// Shows the client that this is the server.
    pub server_key: Vec<u8>,
}

impl Credential {
    /// Of a password.
    pub fn new(hash: Hash, password: &str, salt: &[u8], iterations: u32) -> Self {
        Self::of_salted(
            hash,
            &hash.salted_password(password, salt, iterations),
            salt,
            iterations,
        )
    }

    /// Of what [`Hash::salted_password`] has made of one.
    pub fn of_salted(hash: Hash, salted_password: &[u8], salt: &[u8], iterations: u32) -> Self {
        Credential {
            salt: salt.to_vec(),
            iterations,
            stored_key: hash.digest(&hash.client_key(salted_password)),
            server_key: hash.hmac(salted_password, b"Server Key"),
        }
    }

    /// Stands for a user who does not exist: always the same salt, and a key that no password fits.
    pub(in crate::sasl) fn decoy(stored: &dyn Credentials, hash: Hash, user: &str) -> Self {
        Credential {
            salt: salt_of(&hash.hmac(&stored.decoy_seed(), user.as_bytes())),
            iterations: stored.usual_iterations(hash).unwrap_or(USUAL_ITERATIONS),
            stored_key: vec![0; hash.length()],
            server_key: vec![0; hash.length()],
        }
    }

    pub(in crate::sasl) fn fits(&self, hash: Hash, password: &str) -> bool {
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
    salt_of(&random::<SALT_LENGTH>())
}

fn salt_of(bytes: &[u8]) -> Vec<u8> {
    let letter = |byte: &u8| SALT_ALPHABET[usize::from(*byte) % SALT_ALPHABET.len()];
    bytes.iter().take(SALT_LENGTH).map(letter).collect()
}
