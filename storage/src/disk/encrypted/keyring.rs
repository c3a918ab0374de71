//! The data keys of a directory, sealed with the operator's key.
//!
//! ```text
//! weir.keyring:  record | 4,096 zeroes | the same record
//! record:        "WEIRKEYS" | version u8 = 1 | half done u8 | fingerprint of the master key 8 | nonce 12
//!                | sealed: (id 8 | data key 32), oldest first | tag 16 | CRC32C of all before u32
//! ```
//!
//! Sealed by AES-256-GCM-SIV, which also vouches for the 18 bytes before the nonce. The CRC tells damage from a wrong key. All data
//! depends on the record, so it stands twice, in different blocks of the disk.
//!
//! Invariant: the file is replaced as a whole, no data key ever leaves it, and a data key is durable before a file is under it.

use std::path::Path;
use std::{fmt, io};

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use crc32c::crc32c;
use zeroize::Zeroizing;

use super::cipher::failed;
use super::{EncryptionError, Entropy};
use crate::disk::{Disk, read_exact_at, replace_file};
use crate::planted::{Bug, is_planted};

/// The keyring's file in the data directory.
pub const KEYRING: &str = "weir.keyring";
/// Bytes of a key.
pub const KEY_LEN: usize = 32;

const MAGIC: &[u8; 8] = b"WEIRKEYS";
const VERSION: u8 = 1;
const HEAD_LEN: usize = MAGIC.len() + 2 + 8;
const ENTRY_LEN: usize = size_of::<KeyId>() + KEY_LEN;
const TAG_LEN: usize = 16;
/// One for each change of the master key: one a day for 27 years.
const MAX_DATA_KEYS: usize = 10_000;
const MAX_FILE_LEN: u64 = 1 << 20;
/// Between the two records.
pub(super) const GAP: usize = 4096;

/// Names a data key. Random, so that a file of another directory is known as that.
pub(super) type KeyId = [u8; 8];

/// The operator's key. It seals the keyring or other small secrets, never a log.
#[derive(Clone)]
pub struct MasterKey(Zeroizing<[u8; KEY_LEN]>);

impl MasterKey {
    /// Of random bytes: a password is no key.
    pub fn new(bytes: &[u8; KEY_LEN]) -> Self {
        MasterKey(Zeroizing::new(*bytes))
    }

    /// Tells keys apart, and tells nothing of them.
    pub fn fingerprint(&self) -> String {
        hex(&self.print())
    }

    /// Encrypts and authenticates a secret with AES-256-GCM-SIV, under a key that is derived for `purpose`. The result is this key's
    /// fingerprint, a random nonce, and the ciphertext with its tag.
    pub fn seal(&self, purpose: &str, secret: &[u8], entropy: &Entropy) -> io::Result<Vec<u8>> {
        let (print, mut nonce) = (self.print(), [0; NONCE_LEN]);
        entropy.fill(&mut nonce)?;
        let mut sealed = Zeroizing::new(Vec::with_capacity(secret.len() + TAG_LEN));
        sealed.extend_from_slice(secret);
        self.key_for(purpose.as_bytes())?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(print), &mut *sealed)
            .map_err(failed)?;
        Ok([&print[..], &nonce[..], &sealed[..]].concat())
    }

    /// Decrypts what [`Self::seal`] returned. `None` if it has another key or purpose, or was changed.
    pub fn unseal(&self, purpose: &str, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let print = self.print();
        let (nonce, ciphertext) = sealed.strip_prefix(&print)?.split_first_chunk::<NONCE_LEN>()?;
        let (key, mut secret) = (
            self.key_for(purpose.as_bytes()).ok()?,
            Zeroizing::new(ciphertext.to_vec()),
        );
        let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(print), &mut secret);
        let len = opened.ok()?.len();
        secret.truncate(len);
        Some(secret)
    }

    fn print(&self) -> [u8; 8] {
        let derived = self.derive(b"weir key fingerprint");
        *derived.as_ref().first_chunk().expect("SHA-256 gives 32 bytes")
    }

    fn sealing(&self) -> io::Result<LessSafeKey> {
        self.key_for(b"weir keyring")
    }

    fn key_for(&self, label: &[u8]) -> io::Result<LessSafeKey> {
        let key = UnboundKey::new(&AES_256_GCM_SIV, self.derive(label).as_ref());
        key.map(LessSafeKey::new).map_err(failed)
    }

    fn derive(&self, label: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &*self.0), label)
    }
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MasterKey({})", self.fingerprint())
    }
}

/// The data keys of one directory; at least one. New files are under the newest.
#[derive(Clone)]
pub struct Keyring {
    /// Id and key of each, as they are sealed.
    entries: Zeroizing<Vec<u8>>,
    /// The fingerprint of the key that it was last sealed with.
    master: [u8; 8],
    /// A conversion has begun: a file without a header is a plain one.
    pub(super) is_half_done: bool,
    /// One of the two records that it was read from is damaged.
    is_worn: bool,
}

impl Keyring {
    /// With one new data key.
    pub fn new(entropy: &Entropy) -> io::Result<Keyring> {
        let none = Keyring {
            entries: Zeroizing::default(),
            master: [0; 8],
            is_half_done: false,
            is_worn: false,
        };
        none.with_new_key(entropy)
    }

    /// With one more data key, which is the newest.
    pub fn with_new_key(&self, entropy: &Entropy) -> io::Result<Keyring> {
        let mut entries = Zeroizing::new(vec![0; self.entries.len() + ENTRY_LEN]);
        let (old, new) = entries.split_at_mut(self.entries.len());
        old.copy_from_slice(&self.entries);
        entropy.fill(new)?;
        Ok(Keyring { entries, ..*self })
    }

    fn keys(&self) -> &[[u8; ENTRY_LEN]] {
        self.entries.as_chunks().0
    }

    pub(super) fn newest(&self) -> KeyId {
        let newest = self.keys().last().and_then(|entry| entry.first_chunk());
        *newest.expect("a keyring has a key")
    }

    pub(super) fn find(&self, id: KeyId) -> Option<&[u8; KEY_LEN]> {
        self.keys().iter().rfind(|entry| entry.starts_with(&id))?.last_chunk()
    }

    pub(super) fn check_whole(&self, dir: &Path) -> Result<(), EncryptionError> {
        match self.is_half_done {
            true => Err(EncryptionError::HalfDone(dir.to_owned())),
            false => Ok(()),
        }
    }

    /// The keyring of a directory, opened with whichever of the keys has sealed it; `None` where there is none.
    pub(super) fn read(disk: &dyn Disk, dir: &Path, masters: &[MasterKey]) -> Result<Option<Keyring>, EncryptionError> {
        let path = dir.join(KEYRING);
        let (file, len) = match disk.open(&path).and_then(|file| Ok((file.len()?, file))) {
            Ok((len, file)) => (file, len.min(MAX_FILE_LEN).saturating_sub(GAP as u64) / 2),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(EncryptionError::io("read", &path)(error)),
        };
        let records = [0, len + GAP as u64].map(|position| {
            let mut bytes = vec![0; len as usize];
            read_exact_at(&*file, &mut bytes, position).map_err(EncryptionError::io("read", &path))?;
            Self::decode(&bytes, dir, masters)
        });
        match records {
            [Ok(ring), Ok(_)] => Ok(Some(ring)),
            [Ok(ring), Err(error)] | [Err(error), Ok(ring)] => {
                tracing::warn!(%error, "one of the keyring's two records is lost; startup restores it from the other");
                Ok(Some(Keyring { is_worn: true, ..ring }))
            }
            [Err(EncryptionError::Damaged(_)), Err(error)] | [Err(error), Err(_)] => Err(error),
        }
    }

    fn decode(bytes: &[u8], dir: &Path, masters: &[MasterKey]) -> Result<Keyring, EncryptionError> {
        let path = dir.join(KEYRING);
        let damaged = || EncryptionError::Damaged(path.clone());
        let (bytes, crc) = bytes.split_last_chunk().ok_or_else(damaged)?;
        let (head, rest) = bytes.split_first_chunk::<HEAD_LEN>().ok_or_else(damaged)?;
        if crc32c(bytes).to_be_bytes() != *crc || !head.starts_with(MAGIC) {
            return Err(damaged());
        }
        let [_, _, _, _, _, _, _, _, version, half_done, master @ ..] = *head;
        if version != VERSION {
            return Err(EncryptionError::Future(path));
        }
        let Some(key) = masters.iter().find(|key| key.print() == master) else {
            let given: Vec<String> = masters.iter().map(MasterKey::fingerprint).collect();
            return Err(EncryptionError::WrongKey {
                dir: dir.to_owned(),
                needed: hex(&master),
                given: given.join(", "),
            });
        };
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_LEN>().ok_or_else(damaged)?;
        let mut entries = Zeroizing::new(sealed.to_vec());
        let key = key.sealing().map_err(EncryptionError::io("open", &path))?;
        let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(head), &mut entries);
        let len = opened.map_err(|_| damaged())?.len();
        if len == 0 || !len.is_multiple_of(ENTRY_LEN) {
            return Err(damaged());
        }
        entries.truncate(len);
        Ok(Keyring {
            entries,
            master,
            is_half_done: half_done != 0,
            is_worn: false,
        })
    }

    fn encode(&self, master: &MasterKey, entropy: &Entropy) -> io::Result<Vec<u8>> {
        let head = [&MAGIC[..], &[VERSION, u8::from(self.is_half_done)], &master.print()].concat();
        let mut nonce = [0; NONCE_LEN];
        entropy.fill(&mut nonce)?;
        let mut sealed = Zeroizing::new(Vec::with_capacity(self.entries.len() + TAG_LEN));
        sealed.extend_from_slice(&self.entries);
        master
            .sealing()?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&head), &mut *sealed)
            .map_err(failed)?;
        let mut bytes = [&head[..], &nonce, &sealed].concat();
        bytes.extend(crc32c(&bytes).to_be_bytes());
        Ok([&bytes[..], &[0; GAP], &bytes].concat())
    }

    /// Makes the directory's keyring, of the one that was `found` there, one that the first of the `masters` opens, and durable.
    ///
    /// With another master key comes a new data key: who has the old one, and a copy of the old keyring, reads no file made since.
    pub(super) fn settle(
        found: Option<Keyring>,
        disk: &dyn Disk,
        dir: &Path,
        masters: &[MasterKey],
        is_half_done: bool,
        entropy: &Entropy,
    ) -> Result<Keyring, EncryptionError> {
        let path = dir.join(KEYRING);
        let master = masters.first().ok_or(EncryptionError::NoKey)?;
        let ring = match found {
            Some(ring) if ring.master == master.print() && ring.is_half_done == is_half_done && !ring.is_worn => {
                // The life before may have been killed between the rename and this.
                if !is_planted(Bug::KeyringUsedUnsynced) {
                    disk.sync_dir(dir).map_err(EncryptionError::io("sync", dir))?;
                }
                return Ok(ring);
            }
            Some(ring) if ring.master == master.print() => Ok(ring),
            Some(ring) if ring.keys().len() >= MAX_DATA_KEYS => {
                return Err(EncryptionError::TooManyKeys(dir.to_owned()));
            }
            Some(ring) => {
                let (old, new) = (hex(&ring.master), master.fingerprint());
                tracing::info!(old, new, "rotating the encryption key of the data directory");
                ring.with_new_key(entropy)
            }
            None => Keyring::new(entropy),
        };
        let written = ring.and_then(|mut ring| {
            (ring.master, ring.is_half_done, ring.is_worn) = (master.print(), is_half_done, false);
            replace_file(disk, &path, &ring.encode(master, entropy)?).map(|()| ring)
        });
        written.map_err(EncryptionError::io("write", &path))
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring({} keys)", self.keys().len())
    }
}

fn hex(bytes: &[u8; 8]) -> String {
    format!("{:016x}", u64::from_be_bytes(*bytes))
}
