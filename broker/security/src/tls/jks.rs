//! Reads JKS stores, keytool's default format until Java 8.
//!
//! ```text
//! store:       feedfeed, version u32 (1 or 2), count u32, entries, SHA-1 of: password, "Mighty Aphrodite", all before
//! entry:       kind u32, alias text, time u64, then of kind 1: key bytes, count u32, certificates; of kind 2: certificate
//! certificate: type text (version 2 only), bytes
//! text:        length u16, UTF-8          bytes: length u32, bytes          password: UTF-16BE
//! key:         EncryptedPrivateKeyInfo around: salt (20), PKCS#8 xor stream, SHA-1 of: password, PKCS#8
//! stream:      blocks of 20, each SHA-1 of: password, the block before (at first the salt)
//! ```

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use rustls::pki_types::PrivateKeyDer;
use zeroize::Zeroizing;

use super::stores::{KeyEntry, Password};
use super::{StoreError, der};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const DIGEST_LEN: usize = 20;
const CORRUPT: StoreError = StoreError::Damaged("JKS");

/// A store entry whose key is still encrypted.
struct RawEntry<'a> {
    key: Option<&'a [u8]>,
    certificates: Vec<&'a [u8]>,
}

/// The first key, with its chain.
pub(super) fn read_key_entry(
    bytes: &[u8],
    store_password: Password,
    key_password: Password,
) -> Result<KeyEntry, StoreError> {
    let entries = open(bytes, store_password)?;
    let found = entries.iter().find_map(|it| Some((it.key?, &it.certificates)));
    let (key, chain) = found.ok_or(StoreError::NoKey)?;
    let password = key_password
        .text
        .or(store_password.text)
        .ok_or(StoreError::NoPassword(store_password.name))?;
    let key = decrypt(key, &utf16_be(password))?.ok_or(match key_password.text {
        Some(_) => StoreError::WrongPassword(key_password.name),
        None => StoreError::NoPassword(key_password.name),
    })?;
    Ok(KeyEntry {
        key: PrivateKeyDer::Pkcs8(key.into()),
        certificates: chain.iter().map(|it| it.to_vec()).collect(),
    })
}

/// The trusted certificates: as in Java, the first one of each entry.
pub(super) fn read_trusted_certificates(bytes: &[u8], password: Password) -> Result<Vec<Vec<u8>>, StoreError> {
    let entries = open(bytes, password)?;
    Ok(entries
        .iter()
        .filter_map(|it| Some(it.certificates.first()?.to_vec()))
        .collect())
}

/// As in Java, the integrity check is skipped if there is no password.
fn open<'a>(bytes: &'a [u8], password: Password) -> Result<Vec<RawEntry<'a>>, StoreError> {
    let (body, digest) = bytes.split_last_chunk::<DIGEST_LEN>().ok_or(CORRUPT)?;
    let entries = Reader(body).entries().ok_or(CORRUPT)?;
    if let Some(text) = password.text {
        let expected = sha1(&[&utf16_be(text), b"Mighty Aphrodite", body]);
        verify_slices_are_equal(&expected, digest).map_err(|_| StoreError::WrongPassword(password.name))?;
    }
    Ok(entries)
}

/// Returns `None` if the password is wrong.
fn decrypt(info: &[u8], password: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
    let [_, data] = der::parse_first(info)
        .and_then(|it| der::parse_exactly(it.content))
        .ok_or(CORRUPT)?;
    let (salt, rest) = data.content.split_first_chunk::<DIGEST_LEN>().ok_or(CORRUPT)?;
    let (encrypted, digest) = rest.split_last_chunk::<DIGEST_LEN>().ok_or(CORRUPT)?;
    let (mut key, mut block) = (encrypted.to_vec(), *salt);
    for chunk in key.chunks_mut(DIGEST_LEN) {
        block = sha1(&[password, &block]);
        chunk.iter_mut().zip(block).for_each(|(byte, mask)| *byte ^= mask);
    }
    let is_valid = verify_slices_are_equal(&sha1(&[password, &key]), digest).is_ok();
    Ok(is_valid.then_some(key))
}

fn utf16_be(password: &str) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(password.encode_utf16().flat_map(u16::to_be_bytes).collect())
}

fn sha1(parts: &[&[u8]]) -> [u8; DIGEST_LEN] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("SHA-1 has 20 bytes")
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(mut self) -> Option<Vec<RawEntry<'a>>> {
        self.take(MAGIC.len())?;
        let version = self.read_uint(4).filter(|version| (1..=2).contains(version))?;
        let entries: Option<_> = (0..self.read_uint(4)?).map(|_| self.entry(version)).collect();
        entries.filter(|_| self.0.is_empty())
    }

    fn entry(&mut self, version: usize) -> Option<RawEntry<'a>> {
        let kind = self.read_uint(4)?;
        let _alias_and_time = (self.length_prefixed(2)?, self.take(8)?);
        let (key, count) = match kind {
            1 => (Some(self.length_prefixed(4)?), self.read_uint(4)?),
            2 => (None, 1),
            _ => return None,
        };
        let certificate = |_| {
            if version == 2 {
                self.length_prefixed(2)?;
            }
            self.length_prefixed(4)
        };
        let certificates = (0..count).map(certificate).collect::<Option<_>>()?;
        Some(RawEntry { key, certificates })
    }

    fn length_prefixed(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.read_uint(width)?;
        self.take(length)
    }

    fn read_uint(&mut self, width: usize) -> Option<usize> {
        Some(self.take(width)?.iter().fold(0, |sum, it| sum << 8 | usize::from(*it)))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}
