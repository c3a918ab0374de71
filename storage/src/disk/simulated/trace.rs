//! A running hash of the simulated disk's operations and results, to check that a seed replays identically.

use std::hash::{Hash, Hasher};
use std::io;
use std::path::Path;

/// One call, with its arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Operation {
    Create,
    Open,
    List,
    CreateDirAll,
    Rename,
    RemoveFile,
    RemoveDirAll,
    SyncDir,
    SyncFilesystem,
    Len,
    Read { position: u64, len: usize },
    ReadUncached { position: u64, len: usize },
    Write { position: u64, len: usize, hash: u64 },
    SetLen(u64),
    SyncData,
    IsResident { position: u64, len: usize },
}

/// FNV-1a over eight bytes at a time: fast, and the same everywhere.
#[derive(Debug)]
pub(super) struct Trace(u64);

impl Default for Trace {
    fn default() -> Self {
        Trace(0xcbf2_9ce4_8422_2325)
    }
}

impl Trace {
    pub(super) fn record_operation(&mut self, operation: Operation, path: &Path, error: Option<&io::Error>) {
        operation.hash(self);
        self.record_path(path);
        let outcome = error.map_or(0, |error| error.raw_os_error().unwrap_or(-1));
        self.write(&outcome.to_le_bytes());
    }

    pub(super) fn record_path(&mut self, path: &Path) {
        self.write(path.as_os_str().as_encoded_bytes());
    }
}

pub(super) fn hash_of(bytes: &[u8]) -> u64 {
    let mut hash = Trace::default();
    hash.write(bytes);
    hash.0
}

impl Hasher for Trace {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.0 = (self.0 ^ u64::from_le_bytes(word)).wrapping_mul(0x0000_0100_0000_01b3);
            self.0 ^= self.0 >> 32;
        }
        self.0 = (self.0 ^ bytes.len() as u64).wrapping_mul(0x0000_0100_0000_01b3);
    }
}
