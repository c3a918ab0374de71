//! The remote log's encryption traits. The implementation is in `encryption`, which an embedded node does not link.

use std::sync::Arc;

use crate::RemoteError;

/// The length of each part's authentication tag.
pub const TAG_LEN: usize = 16;

/// Encrypts the numbered parts of objects with the store's data key.
pub trait Cipher: Send + Sync {
    /// Encrypts a part in place and returns its tag. Each (name, part) pair must be sealed only once.
    fn seal(&self, name: &str, part: u32, bytes: &mut [u8]) -> [u8; TAG_LEN];
    /// Decrypts a part, followed by its tag, in place. Returns `false` if authentication fails.
    fn open(&self, name: &str, part: u32, bytes_and_tag: &mut [u8]) -> bool;
}

/// The operator's keys: the current one, and previous ones during a rotation. They seal only the data key.
pub trait Keys: Send + Sync {
    /// A new data key, sealed with the current key.
    fn new_data_key(&self) -> Result<Vec<u8>, RemoteError>;
    /// The cipher of a sealed data key.
    fn cipher(&self, sealed: &[u8]) -> Result<Arc<dyn Cipher>, RemoteError>;
    /// Re-seals the data key with the current key. Returns `None` if it already uses that key.
    fn rotated(&self, sealed: &[u8]) -> Result<Option<Vec<u8>>, RemoteError>;
}
