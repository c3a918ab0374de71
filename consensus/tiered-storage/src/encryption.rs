//! AES-256-GCM for the objects of a store.
//!
//! The store has one random data key, which its [`Owner`](crate::Owner) holds sealed with the operator's key, so a rotation rewrites
//! nothing else. An object's key is the HMAC-SHA-256 of its name under the data key, and a part's nonce is its number. No name is used
//! for other bytes, so no nonce repeats.

use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use storage::disk::encrypted::{Entropy, KEY_LEN, MasterKey};
use zeroize::Zeroizing;

use crate::{Cipher, Keys, RemoteError, TAG_LEN};

const DATA_KEY_LABEL: &str = "weir remote data key";

/// The keys of `weir.remote.key.file` or `weir.remote.key.command`.
#[derive(Debug, Clone)]
pub struct MasterKeys {
    current: MasterKey,
    previous: Vec<MasterKey>,
    entropy: Entropy,
}

impl MasterKeys {
    /// `previous` holds the keys that are being rotated out.
    pub fn new(current: MasterKey, previous: Vec<MasterKey>, entropy: Entropy) -> Self {
        MasterKeys {
            current,
            previous,
            entropy,
        }
    }

    fn seal(&self, data_key: &[u8]) -> Result<Vec<u8>, RemoteError> {
        let sealed = self.current.seal(DATA_KEY_LABEL, data_key, &self.entropy);
        sealed.map_err(|error| RemoteError::Misconfigured(format!("cannot seal the remote store's data key: {error}")))
    }

    fn unseal(&self, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, RemoteError> {
        let mut all = std::iter::once(&self.current).chain(&self.previous);
        all.find_map(|key| key.unseal(DATA_KEY_LABEL, sealed)).ok_or_else(|| {
            let wanted = hex::encode(&sealed[..sealed.len().min(8)]);
            RemoteError::Misconfigured(format!(
                "the remote store is encrypted with the key {wanted}, but the configured key is {}: check weir.remote.key.file or \
                 weir.remote.key.command",
                self.current.fingerprint()
            ))
        })
    }
}

impl Keys for MasterKeys {
    fn new_data_key(&self) -> Result<Vec<u8>, RemoteError> {
        let mut key = Zeroizing::new([0; KEY_LEN]);
        let filled = aws_lc_rs::rand::fill(&mut *key);
        filled.map_err(|_| RemoteError::Misconfigured("the system's random number generator failed".to_owned()))?;
        self.seal(&*key)
    }

    fn cipher(&self, sealed: &[u8]) -> Result<Arc<dyn Cipher>, RemoteError> {
        Ok(Arc::new(DataKey(hmac::Key::new(
            hmac::HMAC_SHA256,
            &self.unseal(sealed)?,
        ))))
    }

    fn rotated(&self, sealed: &[u8]) -> Result<Option<Vec<u8>>, RemoteError> {
        match self.current.unseal(DATA_KEY_LABEL, sealed) {
            Some(_) => Ok(None),
            None => self.seal(&self.unseal(sealed)?).map(Some),
        }
    }
}

struct DataKey(hmac::Key);

impl DataKey {
    fn key_and_nonce(&self, name: &str, part: u32) -> (LessSafeKey, Nonce) {
        let key = UnboundKey::new(&AES_256_GCM, hmac::sign(&self.0, name.as_bytes()).as_ref());
        let mut nonce = [0; NONCE_LEN];
        nonce[..4].copy_from_slice(&part.to_be_bytes());
        let key = LessSafeKey::new(key.expect("SHA-256 gives a key of AES-256"));
        (key, Nonce::assume_unique_for_key(nonce))
    }
}

impl Cipher for DataKey {
    fn seal(&self, name: &str, part: u32, bytes: &mut [u8]) -> [u8; TAG_LEN] {
        let (key, nonce) = self.key_and_nonce(name, part);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), bytes);
        let tag = tag.expect("a part is far below the cipher's limit");
        tag.as_ref().try_into().expect("GCM has a tag of 16 bytes")
    }

    fn open(&self, name: &str, part: u32, bytes_and_tag: &mut [u8]) -> bool {
        let (key, nonce) = self.key_and_nonce(name, part);
        key.open_in_place(nonce, Aad::empty(), bytes_and_tag).is_ok()
    }
}
