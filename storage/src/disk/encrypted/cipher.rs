//! AES-256-CFB128 (NIST SP 800-38A), starting at any byte of a file.
//!
//! A block's keystream is the encryption of the previous ciphertext block. Appends of any length therefore leave
//! existing bytes unchanged, and a rewrite after a truncation or crash reuses keystream only up to the end of the first
//! block that differs.
//!
//! Both directions operate on a *chain*: the previous ciphertext block (or the file's IV), the ciphertext that precedes
//! the data in its first block, and then the data.

use std::{fmt, io};

use aws_lc_rs::cipher::{
    AES_256, DecryptingKey, DecryptionContext, EncryptingKey, EncryptionContext, StreamingEncryptingKey,
    UnboundCipherKey,
};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hmac;
use zeroize::Zeroizing;

use super::keyring::KEY_LEN;

/// AES block size in bytes.
pub(super) const BLOCK: usize = 16;
/// Decryption proceeds in chunks that fit in the L1 cache.
const CHUNK_BYTES: usize = 4096;
/// Inputs up to this size, such as batch headers and most rows, are decrypted serially to avoid the parallel path's
/// setup cost.
const MAX_SERIAL_BYTES: usize = 256;
const FILE_KEY_LABEL: &[u8] = b"weir file key";

/// The key of one file.
pub(super) struct Cipher {
    key: Zeroizing<[u8; KEY_LEN]>,
    encrypting: EncryptingKey,
    decrypting: DecryptingKey,
    pub(super) iv: [u8; BLOCK],
}

impl Cipher {
    pub(super) fn new(key: &[u8; KEY_LEN], iv: [u8; BLOCK]) -> io::Result<Cipher> {
        let encrypting = UnboundCipherKey::new(&AES_256, key).and_then(EncryptingKey::cfb128);
        let decrypting = UnboundCipherKey::new(&AES_256, key).and_then(DecryptingKey::cfb128);
        Ok(Cipher {
            decrypting: decrypting.map_err(cipher_error)?,
            key: Zeroizing::new(*key),
            encrypting: encrypting.map_err(cipher_error)?,
            iv,
        })
    }

    /// Derives a file's key and IV from the first 48 bytes of HMAC-SHA-512(data key, label and salt).
    pub(super) fn for_file(data_key: &[u8; KEY_LEN], salt: &[u8]) -> io::Result<Cipher> {
        let data_key = hmac::Key::new(hmac::HMAC_SHA512, data_key);
        let derived = hmac::sign(&data_key, &[FILE_KEY_LABEL, salt].concat());
        let (key, rest) = derived.as_ref().split_first_chunk().expect("SHA-512 gives 64 bytes");
        Cipher::new(key, *rest.first_chunk().expect("SHA-512 gives 64 bytes"))
    }

    /// Encrypts `chain[prefix_len..]` in place.
    pub(super) fn encrypt(&self, chain: &mut [u8], prefix_len: usize) -> io::Result<()> {
        let (iv, bytes) = chain
            .split_first_chunk_mut::<BLOCK>()
            .expect("a chain begins with a block");
        let apply = |bytes: &mut [u8]| {
            let context = EncryptionContext::Iv128((*iv).into());
            self.encrypting
                .less_safe_encrypt(bytes, context)
                .map(drop)
                .map_err(cipher_error)
        };
        // Within a block, CFB encryption is its own inverse. This decrypts the existing bytes, so the next call
        // restores their ciphertext.
        if prefix_len > BLOCK {
            apply(&mut bytes[..prefix_len - BLOCK])?;
        }
        apply(bytes)
    }

    /// Decrypts the last `out.len()` bytes of `chain`.
    ///
    /// All ciphertext blocks are known, so the keystream is computed in parallel with ECB. The library's CFB is serial
    /// and much slower.
    pub(super) fn decrypt(&self, chain: &[u8], out: &mut [u8]) -> io::Result<()> {
        let (first, stored) = chain.split_first_chunk::<BLOCK>().expect("a chain begins with a block");
        if let Some(bytes) = [0; MAX_SERIAL_BYTES].get_mut(..stored.len()) {
            bytes.copy_from_slice(stored);
            let context = DecryptionContext::Iv128((*first).into());
            let plain = self.decrypting.decrypt(bytes, context).map_err(cipher_error)?;
            out.copy_from_slice(&plain[plain.len() - out.len()..]);
            return Ok(());
        }
        let key = UnboundCipherKey::new(&AES_256, &*self.key);
        let mut aes = key.and_then(StreamingEncryptingKey::ecb_pkcs7).map_err(cipher_error)?;
        let mut skipped = stored.len() - out.len();
        let mut done = 0;
        let mut keystream = [0; CHUNK_BYTES + BLOCK];
        let before = &chain[..stored.len().next_multiple_of(BLOCK)];
        for (before, stored) in before.chunks(CHUNK_BYTES).zip(stored.chunks(CHUNK_BYTES)) {
            let update = aes.update(before, &mut keystream).map_err(cipher_error)?;
            let (stored, keystream) = (&stored[skipped..], &update.written()[skipped..stored.len()]);
            for ((out, stored), keystream) in out[done..].iter_mut().zip(stored).zip(keystream) {
                *out = stored ^ keystream;
            }
            done += stored.len();
            skipped = 0;
        }
        Ok(())
    }
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher")
    }
}

/// The library's errors have no detail. The arguments are valid, so the cause must be a failed allocation.
pub(super) fn cipher_error(_: Unspecified) -> io::Error {
    io::Error::new(io::ErrorKind::OutOfMemory, "cannot initialize the cipher")
}
