//! AES-256 in counter mode, for a file whose blocks are overwritten: the write-ahead ring.

use std::{fmt, io};

use aws_lc_rs::cipher::{AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey};
use aws_lc_rs::hmac;

use super::cipher::cipher_error;
use super::keyring::{KEY_LEN, KeyId};
use crate::disk::StreamCipher;

const KEY_LABEL: &[u8] = b"weir ring key";

pub(super) struct CounterMode {
    key_id: KeyId,
    key: EncryptingKey,
}

impl CounterMode {
    /// The key is HMAC-SHA-256 under the data key, of a label and the salt.
    pub(super) fn new(key_id: KeyId, data_key: &[u8; KEY_LEN], salt: &[u8]) -> io::Result<Self> {
        let data_key = hmac::Key::new(hmac::HMAC_SHA256, data_key);
        let derived = hmac::sign(&data_key, &[KEY_LABEL, salt].concat());
        let key = UnboundCipherKey::new(&AES_256, derived.as_ref()).and_then(EncryptingKey::ctr);
        Ok(CounterMode {
            key_id,
            key: key.map_err(cipher_error)?,
        })
    }
}

impl StreamCipher for CounterMode {
    fn key_id(&self) -> KeyId {
        self.key_id
    }

    fn apply(&self, nonce: u64, bytes: &mut [u8]) -> io::Result<()> {
        let counter = (u128::from(nonce) << 64).to_be_bytes();
        let context = EncryptionContext::Iv128(counter.into());
        self.key
            .less_safe_encrypt(bytes, context)
            .map(drop)
            .map_err(cipher_error)
    }
}

impl fmt::Debug for CounterMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CounterMode")
    }
}
