//! Names for the keys that a view's condition excludes. The view must remember their stamps, and its readers must not learn them.

use siphasher::sip128::SipHasher24;
use twox_hash::XxHash3_128;

use crate::STATE_KEY_PREFIX;

/// The length of a result of [`Pseudonyms::state_key`].
pub(crate) const PSEUDONYM_BYTES: usize = STATE_KEY_PREFIX.len() + 32;

/// A keyed hash. Its key is the source's random topic id, which Read on the view does not reveal, so a reader cannot test guesses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pseudonyms(SipHasher24);

impl Pseudonyms {
    pub(crate) fn new(source_id: &str) -> Self {
        let secret = XxHash3_128::oneshot(source_id.as_bytes());
        Pseudonyms(SipHasher24::new_with_key(&secret.to_le_bytes()))
    }

    /// The key of the tombstone that holds this key's stamp.
    pub(crate) fn state_key(&self, key: &[u8]) -> [u8; PSEUDONYM_BYTES] {
        let (hash, mut name) = (self.0.hash(key).as_u128(), [0; PSEUDONYM_BYTES]);
        let (prefix, digits) = name.split_at_mut(STATE_KEY_PREFIX.len());
        prefix.copy_from_slice(STATE_KEY_PREFIX);
        for (index, digit) in digits.iter_mut().enumerate() {
            *digit = b"0123456789abcdef"[(hash >> (4 * index)) as usize & 15];
        }
        name
    }
}
