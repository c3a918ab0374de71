//! The SCRAM credentials in a backup. A broker encrypts them, so the backup's client and location never have them in the clear.
//!
//! The plaintext is a sequence of `UserScramCredentialRecord`s in the metadata log's encoding, each prefixed with its
//! length as a big-endian u32. [`MasterKey::seal`](storage::disk::encrypted::MasterKey::seal) defines the encrypted
//! format.

use std::path::Path;

use node::metadata::image::Image;
use node::metadata::record::Record;
use storage::disk::encrypted::Entropy;
use zeroize::Zeroizing;

use super::{KeyError, keys};
use crate::KeySource;

/// The setting that names the broker's key file. If it is unset, no credentials are exported.
pub const KEY_FILE: &str = "weir.backup.users.key.file";
const PURPOSE: &str = "weir backup users 1";

/// An error in encrypting or decrypting credentials.
#[derive(Debug, thiserror::Error)]
pub enum UsersError {
    /// The key file is unreadable or invalid.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// Encryption or record encoding failed.
    #[error("cannot encrypt the credentials: {0}")]
    Encrypt(String),
    /// No key in the file decrypts the data.
    #[error("no key in {0} decrypts the users of this backup: pass the brokers' {KEY_FILE} from that time")]
    WrongKey(KeySource),
    /// The plaintext is not in the known format.
    #[error("the users of this backup cannot be decoded: restore it with the release that wrote it")]
    Undecodable,
}

/// Encrypts the credentials of all users with the first key in a file.
pub fn seal(image: &Image, key_file: &Path) -> Result<Vec<u8>, UsersError> {
    let keys = keys::read(&KeySource::File(key_file.to_owned()))?;
    let mut plain = Zeroizing::new(Vec::<u8>::new());
    for credential in image.credentials().iter() {
        let record = Record::UserScramCredential(credential.clone()).encode();
        let record = record.map_err(|error| UsersError::Encrypt(error.to_string()))?;
        plain.extend((record.len() as u32).to_be_bytes());
        plain.extend_from_slice(&record);
    }
    let sealed = keys[0].seal(PURPOSE, &plain, &Entropy::of_the_system());
    sealed.map_err(|error| UsersError::Encrypt(error.to_string()))
}

/// Decrypts credentials with any key in a file, and returns the records that create the users.
pub fn unseal(sealed: &[u8], key_file: &Path) -> Result<Vec<Record>, UsersError> {
    let source = KeySource::File(key_file.to_owned());
    let plain = keys::read(&source)?.iter().find_map(|key| key.unseal(PURPOSE, sealed));
    decode(&plain.ok_or(UsersError::WrongKey(source))?).ok_or(UsersError::Undecodable)
}

fn decode(mut bytes: &[u8]) -> Option<Vec<Record>> {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let (len, rest) = bytes.split_first_chunk()?;
        let (record, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        let record = Record::decode(record).ok();
        records.push(record.filter(|it| matches!(it, Record::UserScramCredential(_)))?);
        bytes = rest;
    }
    Some(records)
}
