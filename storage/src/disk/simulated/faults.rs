//! Fault injection and fault counters of the simulated disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::random::Random;

/// A kind of disk fault. Those up to `CacheMiss` can be injected; the rest only count the effects of crashes and test
/// actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A read fails with `EIO`.
    ReadError,
    /// A read is short, but returns at least one byte.
    ShortRead,
    /// A write fails with `EIO` after writing a random prefix.
    WriteError,
    /// A write is short, but writes at least one byte.
    ShortWrite,
    /// `set_len` fails with `EIO` and changes nothing.
    CutError,
    /// A write or create fails with `ENOSPC`, regardless of the capacity.
    NoSpace,
    /// `sync_data` fails with `EIO`. Unsynced data stays readable, but no later sync makes it durable.
    SyncDataError,
    /// `sync_dir` fails with `EIO`. Later syncs do not make the affected entries durable.
    SyncDirError,
    /// `sync_filesystem` fails with `EIO`, like a failed sync of some files and of all directories.
    SyncFilesystemError,
    /// An open, create or list fails with `EMFILE`, as does I/O on a file whose descriptor was evicted.
    NoDescriptor,
    /// Bytes are not in the page cache: `is_resident` is false.
    CacheMiss,

    /// A crash lost an unsynced write or truncation.
    LostWrite,
    /// A crash preserved only some 512-byte sectors of a write.
    TornWrite,
    /// A crash left a file shorter than the bytes that had reached the device.
    LostLength,
    /// A crash left a file longer than the bytes that had reached the device; zeroes in between.
    ZeroTail,
    /// A crash undid a create, a rename or a removal that was not synced.
    LostName,
    /// A kill cut the last write short.
    CutWrite,
    /// A bit was flipped on the device.
    FlippedBit,
    /// A power cut stopped everything at a chosen operation.
    Halt,
}

/// Fault probabilities, scheduled faults, and injection counts.
#[derive(Debug, Default)]
pub(super) struct Faults {
    chances: BTreeMap<Fault, u32>,
    planned: Vec<ScheduledFault>,
    counts: BTreeMap<Fault, u64>,
}

#[derive(Debug)]
struct ScheduledFault {
    fault: Fault,
    under: PathBuf,
    left: u32,
}

impl Faults {
    pub(super) fn set_chance(&mut self, fault: Fault, per_million: u32) {
        self.chances.insert(fault, per_million);
    }

    pub(super) fn schedule_fault(&mut self, fault: Fault, under: &Path, times: u32) {
        self.planned.push(ScheduledFault {
            fault,
            under: under.to_path_buf(),
            left: times,
        });
    }

    pub(super) fn clear(&mut self) {
        self.chances.clear();
        self.planned.clear();
    }

    pub(super) fn count_injection(&mut self, fault: Fault) {
        *self.counts.entry(fault).or_default() += 1;
    }

    pub(super) fn counts(&self) -> &BTreeMap<Fault, u64> {
        &self.counts
    }

    /// Decides whether to inject `fault` into an operation on `path`, and counts it if so.
    pub(super) fn should_inject(&mut self, fault: Fault, path: &Path, random: &mut Random) -> bool {
        let planned = self
            .planned
            .iter_mut()
            .find(|planned| planned.fault == fault && path.starts_with(&planned.under));
        let should_inject = match planned {
            Some(planned) => {
                planned.left -= u32::from(planned.left != u32::MAX);
                true
            }
            None => random.chance(self.chances.get(&fault).copied().unwrap_or(0)),
        };
        self.planned.retain(|planned| planned.left > 0);
        if should_inject {
            self.count_injection(fault);
        }
        should_inject
    }
}
