//! The data keys of a directory, encrypted with the operator's master key.
//!
//! ```text
//! weir.keyring:  record | 4,096 zeroes | the same record
//! record:        "WEIRKEYS" | version u8 = 1 | half done u8 | fingerprint of the master key 8 | nonce 12
//!                | sealed: (id 8 | data key 32), oldest first | tag 16 | CRC32C of all before u32
//! ```
//!
//! Sealed with AES-256-GCM-SIV, which also authenticates the 18 bytes before the nonce. The CRC distinguishes
//! corruption from a wrong key. All data depends on the record, so it is stored twice, in different disk blocks.
//!
//! Invariant: the file is replaced atomically, data keys are never removed, and a data key is durable before any file
//! uses it.

use std::path::Path;
use std::{fmt, io};

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use crc32c::crc32c;
use zeroize::Zeroizing;

use super::cipher::cipher_error;
use super::{EncryptionError, Entropy};
use crate::disk::{Disk, read_exact_at, replace_file};
use crate::planted::Bug;

/// The keyring's file in the data directory.
pub const KEYRING: &str = "weir.keyring";
/// Key length in bytes.
pub const KEY_LEN: usize = 32;

const MAGIC: &[u8; 8] = b"WEIRKEYS";
const VERSION: u8 = 1;
const KEYRING_LABEL: &[u8] = b"weir keyring";
const HEAD_LEN: usize = MAGIC.len() + 2 + 8;
const ENTRY_LEN: usize = size_of::<KeyId>() + KEY_LEN;
const TAG_LEN: usize = 16;
/// Each master key rotation adds a data key. This allows daily rotation for 27 years.
const MAX_DATA_KEYS: usize = 10_000;
const MAX_FILE_LEN: u64 = 1 << 20;
/// Padding that puts the two copies of the record in different disk blocks.
pub(super) const PADDING_BETWEEN_COPIES: usize = 4096;

/// Identifies a data key. Random, so that files from another data directory are detected.
pub(super) type KeyId = [u8; 8];

/// The operator's key. It seals the keyring or other small secrets, never a log.
#[derive(Clone)]
pub struct MasterKey(Zeroizing<[u8; KEY_LEN]>);

impl MasterKey {
    /// `bytes` must be random, not a password.
    pub fn new(bytes: &[u8; KEY_LEN]) -> Self {
        MasterKey(Zeroizing::new(*bytes))
    }

    /// Identifies the key without revealing it.
    pub fn fingerprint(&self) -> String {
        hex(&self.id())
    }

    /// Encrypts and authenticates a secret with AES-256-GCM-SIV, under a key that is derived for `purpose`. The result is this key's
    /// fingerprint, a random nonce, and the ciphertext with its tag.
    pub fn seal(&self, purpose: &str, secret: &[u8], entropy: &Entropy) -> io::Result<Vec<u8>> {
        self.seal_with_header(&self.id(), purpose.as_bytes(), secret, entropy)
    }

    /// Returns `head`, a random nonce, and the sealed secret. The tag also authenticates `head`.
    fn seal_with_header(&self, head: &[u8], label: &[u8], secret: &[u8], entropy: &Entropy) -> io::Result<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        entropy.fill(&mut nonce)?;
        let mut sealed = Zeroizing::new(Vec::with_capacity(secret.len() + TAG_LEN));
        sealed.extend_from_slice(secret);
        self.key_for(label)?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(head), &mut *sealed)
            .map_err(cipher_error)?;
        Ok([head, &nonce, &sealed].concat())
    }

    /// Decrypts what [`Self::seal`] returned. `None` if it has another key or purpose, or was changed.
    pub fn unseal(&self, purpose: &str, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let id = self.id();
        let (nonce, ciphertext) = sealed.strip_prefix(&id)?.split_first_chunk::<NONCE_LEN>()?;
        let (key, mut secret) = (
            self.key_for(purpose.as_bytes()).ok()?,
            Zeroizing::new(ciphertext.to_vec()),
        );
        let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(id), &mut secret);
        let len = opened.ok()?.len();
        secret.truncate(len);
        Some(secret)
    }

    fn id(&self) -> [u8; 8] {
        let derived = self.derive(b"weir key fingerprint");
        *derived.as_ref().first_chunk().expect("SHA-256 gives 32 bytes")
    }

    fn key_for(&self, label: &[u8]) -> io::Result<LessSafeKey> {
        let key = UnboundKey::new(&AES_256_GCM_SIV, self.derive(label).as_ref());
        key.map(LessSafeKey::new).map_err(cipher_error)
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

/// The data keys of one directory; never empty. New files use the newest key.
#[derive(Clone)]
pub struct Keyring {
    /// Concatenated (id, key) entries, oldest first.
    entries: Zeroizing<Vec<u8>>,
    /// Fingerprint of the master key that last sealed the keyring.
    master: [u8; 8],
    /// A conversion is in progress, so files without a header are plaintext.
    pub(super) is_converting: bool,
    /// One of the two copies on disk is corrupt.
    needs_repair: bool,
}

impl Keyring {
    /// Creates a keyring with one new data key.
    pub fn new(entropy: &Entropy) -> io::Result<Keyring> {
        let none = Keyring {
            entries: Zeroizing::default(),
            master: [0; 8],
            is_converting: false,
            needs_repair: false,
        };
        none.with_new_key(entropy)
    }

    /// Returns a copy with a new data key added.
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

    pub(super) fn newest_key_id(&self) -> KeyId {
        let newest = self.keys().last().and_then(|entry| entry.first_chunk());
        *newest.expect("a keyring has a key")
    }

    pub(super) fn find(&self, id: KeyId) -> Option<&[u8; KEY_LEN]> {
        self.keys().iter().rfind(|entry| entry.starts_with(&id))?.last_chunk()
    }

    pub(super) fn check_not_converting(&self, dir: &Path) -> Result<(), EncryptionError> {
        match self.is_converting {
            true => Err(EncryptionError::HalfDone(dir.to_owned())),
            false => Ok(()),
        }
    }

    /// Reads a directory's keyring with the matching master key. Returns `None` if there is no keyring.
    pub(super) fn read(disk: &dyn Disk, dir: &Path, masters: &[MasterKey]) -> Result<Option<Keyring>, EncryptionError> {
        let path = dir.join(KEYRING);
        let (file, len) = match disk.open(&path).and_then(|file| Ok((file.len()?, file))) {
            Ok((len, file)) => (
                file,
                len.min(MAX_FILE_LEN).saturating_sub(PADDING_BETWEEN_COPIES as u64) / 2,
            ),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(EncryptionError::io("read", &path)(error)),
        };
        let records = [0, len + PADDING_BETWEEN_COPIES as u64].map(|position| {
            let mut bytes = vec![0; len as usize];
            read_exact_at(&*file, &mut bytes, position).map_err(EncryptionError::io("read", &path))?;
            Self::decode(&bytes, dir, masters)
        });
        match records {
            [Ok(ring), Ok(_)] => Ok(Some(ring)),
            [Ok(ring), Err(error)] | [Err(error), Ok(ring)] => {
                tracing::warn!(%error, "one of the keyring's two records is lost; startup restores it from the other");
                Ok(Some(Keyring {
                    needs_repair: true,
                    ..ring
                }))
            }
            [Err(EncryptionError::Damaged(_)), Err(error)] | [Err(error), Err(_)] => Err(error),
        }
    }

    fn decode(bytes: &[u8], dir: &Path, masters: &[MasterKey]) -> Result<Keyring, EncryptionError> {
        let path = dir.join(KEYRING);
        let corrupt = || EncryptionError::Damaged(path.clone());
        let (bytes, crc) = bytes.split_last_chunk().ok_or_else(corrupt)?;
        let (head, rest) = bytes.split_first_chunk::<HEAD_LEN>().ok_or_else(corrupt)?;
        if crc32c(bytes).to_be_bytes() != *crc || !head.starts_with(MAGIC) {
            return Err(corrupt());
        }
        let [_, _, _, _, _, _, _, _, version, half_done, master @ ..] = *head;
        if version != VERSION {
            return Err(EncryptionError::Future(path));
        }
        let Some(key) = masters.iter().find(|key| key.id() == master) else {
            let given: Vec<String> = masters.iter().map(MasterKey::fingerprint).collect();
            return Err(EncryptionError::WrongKey {
                dir: dir.to_owned(),
                needed: hex(&master),
                given: given.join(", "),
            });
        };
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_LEN>().ok_or_else(corrupt)?;
        let mut entries = Zeroizing::new(sealed.to_vec());
        let key = key.key_for(KEYRING_LABEL).map_err(EncryptionError::io("open", &path))?;
        let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(head), &mut entries);
        let len = opened.map_err(|_| corrupt())?.len();
        if len == 0 || !len.is_multiple_of(ENTRY_LEN) {
            return Err(corrupt());
        }
        entries.truncate(len);
        Ok(Keyring {
            entries,
            master,
            is_converting: half_done != 0,
            needs_repair: false,
        })
    }

    fn encode(&self, master: &MasterKey, entropy: &Entropy) -> io::Result<Vec<u8>> {
        let head = [&MAGIC[..], &[VERSION, u8::from(self.is_converting)], &master.id()].concat();
        let mut bytes = master.seal_with_header(&head, KEYRING_LABEL, &self.entries, entropy)?;
        bytes.extend(crc32c(&bytes).to_be_bytes());
        Ok([&bytes[..], &[0; PADDING_BETWEEN_COPIES], &bytes].concat())
    }

    /// Durably stores the `found` keyring, or a new one, sealed with `masters[0]`.
    ///
    /// Rotating the master key also adds a data key, so that the old master key and an old keyring cannot decrypt newer
    /// files.
    pub(super) fn persist(
        found: Option<Keyring>,
        disk: &dyn Disk,
        dir: &Path,
        masters: &[MasterKey],
        is_converting: bool,
        entropy: &Entropy,
    ) -> Result<Keyring, EncryptionError> {
        let path = dir.join(KEYRING);
        let master = masters.first().ok_or(EncryptionError::NoKey)?;
        let ring = match found {
            Some(ring) if ring.master == master.id() && ring.is_converting == is_converting && !ring.needs_repair => {
                // The previous process may have been killed between the rename and the directory sync.
                if !Bug::KeyringUsedUnsynced.is_planted() {
                    disk.sync_dir(dir).map_err(EncryptionError::io("sync", dir))?;
                }
                return Ok(ring);
            }
            Some(ring) if ring.master == master.id() => Ok(ring),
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
            (ring.master, ring.is_converting, ring.needs_repair) = (master.id(), is_converting, false);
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
