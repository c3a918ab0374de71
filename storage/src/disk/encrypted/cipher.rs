//! AES-256 in the mode CFB128 (NIST SP 800-38A), from any byte of a file on.
//!
//! A block is hidden by the encryption of the block before it, as that is stored. So a file grows by any number of bytes without a
//! change to those that it has, and what is written over other bytes after a cut or a crash is hidden by the same bytes only up to
//! the end of the first block in which it differs.
//!
//! Both directions work on a *chain*: the stored block before the one in which the work begins (the file's IV before the first),
//! the stored bytes of that block before the work, and then the bytes themselves.

use std::{fmt, io};

use aws_lc_rs::cipher::{
    AES_256, DecryptingKey, DecryptionContext, EncryptingKey, EncryptionContext, StreamingEncryptingKey,
    UnboundCipherKey,
};
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::hmac;
use zeroize::Zeroizing;

use super::keyring::KEY_LEN;

/// Bytes of one block of AES.
pub(super) const BLOCK: usize = 16;
/// Bytes that are decrypted at once: they stay in the processor's nearest cache.
const STEP: usize = 4096;
/// Up to so many are decrypted block by block, which needs nothing to be set up: batches' headers, and most rows.
const SHORT: usize = 256;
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
            decrypting: decrypting.map_err(failed)?,
            key: Zeroizing::new(*key),
            encrypting: encrypting.map_err(failed)?,
            iv,
        })
    }

    /// Key and IV are the first 48 bytes of HMAC-SHA-512 under the data key, of a label and the salt.
    pub(super) fn of_file(data_key: &[u8; KEY_LEN], salt: &[u8]) -> io::Result<Cipher> {
        let data_key = hmac::Key::new(hmac::HMAC_SHA512, data_key);
        let derived = hmac::sign(&data_key, &[FILE_KEY_LABEL, salt].concat());
        let (key, rest) = derived.as_ref().split_first_chunk().expect("SHA-512 gives 64 bytes");
        Cipher::new(key, *rest.first_chunk().expect("SHA-512 gives 64 bytes"))
    }

    /// Encrypts what a chain has from `lead` on, in place.
    pub(super) fn encrypt(&self, chain: &mut [u8], lead: usize) -> io::Result<()> {
        let (before, bytes) = chain
            .split_first_chunk_mut::<BLOCK>()
            .expect("a chain begins with a block");
        let apply = |bytes: &mut [u8]| {
            let context = EncryptionContext::Iv128((*before).into());
            self.encrypting
                .less_safe_encrypt(bytes, context)
                .map(drop)
                .map_err(failed)
        };
        // Within one block encrypting is decrypting: the stored bytes become plain, and then what they were.
        if lead > BLOCK {
            apply(&mut bytes[..lead - BLOCK])?;
        }
        apply(bytes)
    }

    /// Decrypts the last bytes of a chain, as many as `out` has.
    ///
    /// All stored blocks are at hand, so they go through AES side by side (which is what the library calls ECB): its own CFB takes
    /// one after the other, at a fraction of the speed.
    pub(super) fn decrypt(&self, chain: &[u8], out: &mut [u8]) -> io::Result<()> {
        let (first, stored) = chain.split_first_chunk::<BLOCK>().expect("a chain begins with a block");
        if let Some(bytes) = [0; SHORT].get_mut(..stored.len()) {
            bytes.copy_from_slice(stored);
            let context = DecryptionContext::Iv128((*first).into());
            let plain = self.decrypting.decrypt(bytes, context).map_err(failed)?;
            out.copy_from_slice(&plain[plain.len() - out.len()..]);
            return Ok(());
        }
        let key = UnboundCipherKey::new(&AES_256, &*self.key);
        let mut aes = key.and_then(StreamingEncryptingKey::ecb_pkcs7).map_err(failed)?;
        let mut skipped = stored.len() - out.len();
        let mut done = 0;
        let mut pad = [0; STEP + BLOCK];
        let before = &chain[..stored.len().next_multiple_of(BLOCK)];
        for (before, stored) in before.chunks(STEP).zip(stored.chunks(STEP)) {
            let update = aes.update(before, &mut pad).map_err(failed)?;
            let (stored, pad) = (&stored[skipped..], &update.written()[skipped..stored.len()]);
            for ((out, stored), pad) in out[done..].iter_mut().zip(stored).zip(pad) {
                *out = stored ^ pad;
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

/// The library does not say why: its arguments are right here, so it found no memory.
pub(super) fn failed(_: Unspecified) -> io::Error {
    io::Error::new(io::ErrorKind::OutOfMemory, "cannot initialize the cipher")
}
