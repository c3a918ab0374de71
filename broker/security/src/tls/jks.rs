//! Stores as JKS, which keytool wrote by default until Java 8.
//!
//! ```text
//! store:       feedfeed, version u32 (1 or 2), count u32, entries, SHA-1 of: password, "Mighty Aphrodite", all before
//! entry:       kind u32, alias text, time u64, then of kind 1: key bytes, count u32, certificates; of kind 2: certificate
//! certificate: type text (version 2 only), bytes
//! text:        length u16, UTF-8          bytes: length u32, bytes          password: UTF-16, big end first
//! key:         EncryptedPrivateKeyInfo around: salt (20), PKCS#8 xor stream, SHA-1 of: password, PKCS#8
//! stream:      blocks of 20, each SHA-1 of: password, the block before (at first the salt)
//! ```

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use rustls::pki_types::PrivateKeyDer;
use zeroize::Zeroizing;

use super::stores::{Entry, Password};
use super::{StoreError, der};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const DIGEST: usize = 20;
const DAMAGED: StoreError = StoreError::Damaged("JKS");

/// An entry as it is stored.
struct Stored<'a> {
    key: Option<&'a [u8]>,
    certificates: Vec<&'a [u8]>,
}

/// The first key, with its chain.
pub(super) fn entry(bytes: &[u8], of_store: Password, of_key: Password) -> Result<Entry, StoreError> {
    let entries = open(bytes, of_store)?;
    let found = entries.iter().find_map(|it| Some((it.key?, &it.certificates)));
    let (key, chain) = found.ok_or(StoreError::NoKey)?;
    let password = of_key
        .text
        .or(of_store.text)
        .ok_or(StoreError::NoPassword(of_store.name))?;
    let key = decrypt(key, &wide(password))?.ok_or(match of_key.text {
        Some(_) => StoreError::WrongPassword(of_key.name),
        None => StoreError::NoPassword(of_key.name),
    })?;
    Ok(Entry {
        key: PrivateKeyDer::Pkcs8(key.into()),
        certificates: chain.iter().map(|it| it.to_vec()).collect(),
    })
}

/// Whom it trusts: as for Java, the first certificate of each entry.
pub(super) fn trusted(bytes: &[u8], password: Password) -> Result<Vec<Vec<u8>>, StoreError> {
    let entries = open(bytes, password)?;
    Ok(entries
        .iter()
        .filter_map(|it| Some(it.certificates.first()?.to_vec()))
        .collect())
}

/// Without a password it is read unchecked, as Java does.
fn open<'a>(bytes: &'a [u8], password: Password) -> Result<Vec<Stored<'a>>, StoreError> {
    let (body, digest) = bytes.split_last_chunk::<DIGEST>().ok_or(DAMAGED)?;
    let entries = Reader(body).entries().ok_or(DAMAGED)?;
    if let Some(text) = password.text {
        let expected = sha1(&[&wide(text), b"Mighty Aphrodite", body]);
        verify_slices_are_equal(&expected, digest).map_err(|_| StoreError::WrongPassword(password.name))?;
    }
    Ok(entries)
}

/// `None` where the password is another.
fn decrypt(info: &[u8], password: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
    let [_, data] = der::first(info)
        .and_then(|it| der::exactly(it.content))
        .ok_or(DAMAGED)?;
    let (salt, rest) = data.content.split_first_chunk::<DIGEST>().ok_or(DAMAGED)?;
    let (encrypted, digest) = rest.split_last_chunk::<DIGEST>().ok_or(DAMAGED)?;
    let (mut key, mut block) = (encrypted.to_vec(), *salt);
    for chunk in key.chunks_mut(DIGEST) {
        block = sha1(&[password, &block]);
        chunk.iter_mut().zip(block).for_each(|(byte, mask)| *byte ^= mask);
    }
    let fits = verify_slices_are_equal(&sha1(&[password, &key]), digest).is_ok();
    Ok(fits.then_some(key))
}

fn wide(password: &str) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(password.encode_utf16().flat_map(u16::to_be_bytes).collect())
}

fn sha1(parts: &[&[u8]]) -> [u8; DIGEST] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("SHA-1 has 20 bytes")
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(mut self) -> Option<Vec<Stored<'a>>> {
        self.take(MAGIC.len())?;
        let version = self.number(4).filter(|version| (1..=2).contains(version))?;
        let entries: Option<_> = (0..self.number(4)?).map(|_| self.entry(version)).collect();
        entries.filter(|_| self.0.is_empty())
    }

    fn entry(&mut self, version: usize) -> Option<Stored<'a>> {
        let kind = self.number(4)?;
        let _alias_and_time = (self.sized(2)?, self.take(8)?);
        let (key, count) = match kind {
            1 => (Some(self.sized(4)?), self.number(4)?),
            2 => (None, 1),
            _ => return None,
        };
        let certificate = |_| {
            if version == 2 {
                self.sized(2)?;
            }
            self.sized(4)
        };
        let certificates = (0..count).map(certificate).collect::<Option<_>>()?;
        Some(Stored { key, certificates })
    }

    fn sized(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn number(&mut self, width: usize) -> Option<usize> {
        Some(self.take(width)?.iter().fold(0, |sum, it| sum << 8 | usize::from(*it)))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}
