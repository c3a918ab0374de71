//! The header of an encrypted file: its data key id and salt.
//!
//! ```text
//! "WEF" | version u8 = 1 | id of the data key 8 | salt 16 | CRC32C of these u32        twice; big-endian
//! ```
//!
//! The header is stored twice, because one flipped bit in it would make the whole file unreadable.

use crc32c::crc32c;

use super::keyring::KeyId;

/// Size of an encrypted file's header. An empty file may have no header.
pub const HEADER_LEN: u64 = 2 * HEADER_COPY_LEN as u64;

const MAGIC: &[u8; 4] = b"WEF\x01";
const HEADER_COPY_LEN: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) key: KeyId,
    pub(super) salt: [u8; 16],
}

impl Header {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut copy = [&MAGIC[..], &self.key, &self.salt].concat();
        copy.extend(crc32c(&copy).to_be_bytes());
        copy.repeat(2)
    }

    /// Decodes the start of a file. Returns `None` if neither copy is valid.
    pub(super) fn decode(bytes: &[u8]) -> Option<Header> {
        bytes.as_chunks::<HEADER_COPY_LEN>().0.iter().take(2).find_map(|copy| {
            let (fields, crc) = copy.split_last_chunk::<4>()?;
            let (key, salt) = fields.strip_prefix(MAGIC)?.split_first_chunk()?;
            let salt = salt.try_into().ok()?;
            (crc32c(fields).to_be_bytes() == *crc).then_some(Header { key: *key, salt })
        })
    }
}
