//! The object that records which cluster owns the store. Each round compares it with the copy in the cluster metadata,
//! which detects a wrong bucket, or a directory that is not mounted or not shared.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use uuid::Uuid;

use crate::{Cipher, Keys, RemoteError};

/// The name of the owner object, the only object that is ever overwritten.
pub const OWNER: &str = "owner";
const FORMAT_VERSION: &str = "1";

/// The owner of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// Initially random. A cluster restored from the store increments it, which fences the old cluster.
    pub store_id: Uuid,
    /// Used in error messages.
    pub cluster_id: String,
    /// The data key, sealed, if the store is encrypted.
    pub sealed_key: Option<Vec<u8>>,
}

impl Owner {
    /// Encodes as `name=value` lines. The second line has the CRC32C of the lines after it.
    pub fn encode(&self) -> String {
        let mut text = format!("store.id={}\ncluster.id={}\n", self.store_id, self.cluster_id);
        text.extend(
            self.sealed_key
                .iter()
                .map(|key| format!("key={}\n", STANDARD.encode(key))),
        );
        format!("format={FORMAT_VERSION}\ncrc={}\n{text}", checksum(&text))
    }

    /// Parses the output of [`Owner::encode`]. The checksum is optional.
    pub fn decode(text: &str) -> Result<Self, RemoteError> {
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        // A corrupt read must not be mistaken for another owner: the controller would overwrite it, and a restore would
        // adopt it.
        let fields = text.splitn(3, '\n').nth(2).unwrap_or_default();
        if value("crc").is_some_and(|crc| crc != checksum(fields)) {
            return Err(RemoteError::corrupt(OWNER, "it fails its checksum"));
        }
        let decode = || {
            value("format").filter(|format| *format == FORMAT_VERSION)?;
            Some(Owner {
                store_id: value("store.id")?.parse().ok()?,
                cluster_id: value("cluster.id")?.to_owned(),
                sealed_key: value("key").map(|key| STANDARD.decode(key)).transpose().ok()?,
            })
        };
        decode().ok_or_else(|| RemoteError::corrupt(OWNER, "it is not an owner file of this release of Weir"))
    }

    /// The store's cipher; `None` if it is not encrypted.
    pub fn cipher(&self, keys: Option<&dyn Keys>) -> Result<Option<Arc<dyn Cipher>>, RemoteError> {
        match (&self.sealed_key, keys) {
            (None, _) => Ok(None),
            (Some(sealed), Some(keys)) => keys.cipher(sealed).map(Some),
            (Some(_), None) => Err(RemoteError::Misconfigured(
                "the remote store is encrypted: set weir.remote.key.file or weir.remote.key.command".to_owned(),
            )),
        }
    }

    /// Checks the precondition of [`Store::replace_owner`](crate::Store::replace_owner). `stored` is empty if the
    /// object is missing.
    pub fn check_replaces(&self, stored: &[u8], expected: Option<&Owner>) -> Result<(), String> {
        let found = Owner::decode(&String::from_utf8_lossy(stored)).ok();
        match [expected, Some(self)].contains(&found.as_ref()) {
            true => Ok(()),
            false => Err("it has changed since it was read".to_owned()),
        }
    }

    /// Fails unless `found`, the owner read from the store, has this owner's store id.
    pub fn check(&self, found: Option<&Owner>) -> Result<(), RemoteError> {
        let reason = match found {
            Some(found) if found.store_id == self.store_id => return Ok(()),
            Some(found) if found.cluster_id == self.cluster_id => {
                "the remote store belongs to a restored copy of this cluster, or to the cluster that this one was restored from: give \
                 each its own weir.remote.store"
                    .to_owned()
            }
            Some(found) => format!(
                "the remote store belongs to cluster {}: give this cluster its own weir.remote.store",
                found.cluster_id
            ),
            None => format!(
                "the remote store has no `{OWNER}` object, so it is not the one that this cluster has used: check weir.remote.store, \
                 and that a folder is mounted and shared by all nodes"
            ),
        };
        Err(RemoteError::Misconfigured(reason))
    }
}

fn checksum(fields: &str) -> String {
    format!("{:08x}", crc32c::crc32c(fields.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner() -> Owner {
        Owner {
            store_id: Uuid::from_u128(7),
            cluster_id: "cluster".to_owned(),
            sealed_key: Some(vec![1, 2, 3]),
        }
    }

    #[test]
    fn corrupt_owner_never_decodes_as_different_owner() {
        let intact = owner().encode().into_bytes();
        let decode = |bytes: &[u8]| Owner::decode(&String::from_utf8_lossy(bytes)).ok();
        assert_eq!(decode(&intact), Some(owner()));
        for position in 0..intact.len() {
            assert_eq!(decode(&intact[..position]), None);
            let mut bytes = intact.clone();
            for byte in 0..=u8::MAX {
                bytes[position] = byte;
                assert!(decode(&bytes).is_none_or(|it| it == owner()), "{byte} at {position}");
            }
        }
    }

    #[test]
    fn decodes_owner_without_checksum() {
        let text = "format=1\nstore.id=00000000-0000-0000-0000-000000000007\ncluster.id=cluster\nkey=AQID\n";
        assert_eq!(Owner::decode(text), Ok(owner()));
    }
}
