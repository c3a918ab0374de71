//! Keys for a file without a key column: a hash of the file, then the row's number, as in `9f2c41d07be3a655-0000000001`.
//!
//! The same file always gets the same keys, so an import can be repeated, and another file gets other keys. The hash must not change
//! between releases: a repeated import would then duplicate its rows.

use std::fs::File;
use std::io::{Read, Seek};

use twox_hash::XxHash3_128;

use crate::Result;

/// Each block is hashed together with the hash of everything before it.
const BLOCK_BYTES: u64 = 1 << 20;

/// The keys of one file.
pub(super) struct GeneratedKeys {
    hash: u64,
    rows: u64,
}

impl GeneratedKeys {
    /// `path` is the file's path within an imported folder, where two partitions can have identical files. It is empty for a single file.
    pub(super) fn of(mut file: &File, path: &str) -> Result<Self> {
        let (mut hash, mut block) = (XxHash3_128::oneshot(path.as_bytes()), Vec::new());
        file.rewind()?;
        loop {
            block.clear();
            block.extend(hash.to_le_bytes());
            if file.take(BLOCK_BYTES).read_to_end(&mut block)? == 0 {
                let hash = hash as u64;
                return Ok(GeneratedKeys { hash, rows: 0 });
            }
            hash = XxHash3_128::oneshot(&block);
        }
    }

    /// The key of the next row. Keys sort in the file's order.
    pub(super) fn next_key(&mut self) -> String {
        self.rows += 1;
        format!("{:016x}-{:010}", self.hash, self.rows)
    }
}
