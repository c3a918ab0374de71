//! Encryption as the remote log sees it. The implementation is in `encryption`, which an embedded node does not link.

use std::sync::Arc;

use crate::RemoteError;

/// Bytes that authenticate one part of an object.
pub const TAG_LEN: usize = 16;

/// Encrypts the numbered parts of objects with the store's data key.
pub trait Cipher: Send + Sync {
    /// Encrypts a part in place, and returns its tag. A name and part are sealed only once.
    fn seal(&self, name: &str, part: u32, bytes: &mut [u8]) -> [u8; TAG_LEN];
    /// Decrypts a part in place, which its tag follows. False if it is not authentic.
    fn open(&self, name: &str, part: u32, bytes_and_tag: &mut [u8]) -> bool;
}

/// The operator's keys: the current one, and previous ones during a rotation. They seal only the data key.
pub trait Keys: Send + Sync {
    /// A new data key, sealed with the current key.
    fn new_data_key(&self) -> Result<Vec<u8>, RemoteError>;
    /// The cipher of a sealed data key.
    fn cipher(&self, sealed: &[u8]) -> Result<Arc<dyn Cipher>, RemoteError>;
    /// The data key sealed with the current key, if a previous one has sealed it.
    fn rotated(&self, sealed: &[u8]) -> Result<Option<Vec<u8>>, RemoteError>;
}
