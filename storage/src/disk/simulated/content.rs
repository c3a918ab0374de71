//! The content of a simulated file, in the page cache and on the device.
//!
//! Invariant: reads see `cached`. A crash preserves `durable` and a subset of the later, `pending` changes. After a
//! failed sync, `cached` and `durable` may differ with nothing pending.

use super::Keep;
use super::faults::{Fault, Faults};
use super::random::Random;

/// The device's atomic write unit.
pub(super) const SECTOR: u64 = 512;

/// An unsynced change.
#[derive(Debug, Clone)]
enum Change {
    Write { position: u64, bytes: Vec<u8> },
    SetLen(u64),
}

#[derive(Debug, Default)]
pub(super) struct Content {
    cached: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Change>,
    /// Number of writeback errors. Each is reported once per open handle, like Linux's errseq.
    errors: u64,
    /// Whether any handle has seen the last error. If not, newly opened handles see it too.
    error_reported: bool,
}

/// Undo information for shortening the last write.
#[derive(Debug)]
pub(super) struct LastWrite {
    position: u64,
    len: usize,
    overwritten: Vec<u8>,
    len_before: usize,
}

impl LastWrite {
    pub(super) fn len(&self) -> usize {
        self.len
    }
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        self.cached.len() as u64
    }

    pub(super) fn is_dirty(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The cached bytes from `position` on.
    pub(super) fn read(&self, position: u64) -> &[u8] {
        let start = position.min(self.len()) as usize;
        &self.cached[start..]
    }

    /// Reads up to `len` bytes from the device with pending changes applied, as a direct read would.
    pub(super) fn read_device(&self, position: u64, len: usize) -> Vec<u8> {
        let start = position.min(self.len());
        let end = position.saturating_add(len as u64).min(self.len()).max(start);
        let mut view = vec![0; (end - start) as usize];
        copy_overlap(&mut view, start, &self.durable, 0);
        for change in &self.pending {
            match change {
                Change::Write { position, bytes } => copy_overlap(&mut view, start, bytes, *position),
                Change::SetLen(len) => view[(len.clamp(&start, &end) - start) as usize..].fill(0),
            }
        }
        view
    }

    pub(super) fn write(&mut self, position: u64, bytes: Vec<u8>) -> LastWrite {
        let start = position as usize;
        let end = start + bytes.len();
        let len_before = self.cached.len();
        let overwritten = self.cached[start.min(len_before)..end.min(len_before)].to_vec();
        let last = LastWrite {
            position,
            len: bytes.len(),
            overwritten,
            len_before,
        };
        let change = Change::Write { position, bytes };
        change.apply(&mut self.cached);
        self.pending.push(change);
        last
    }

    /// Undoes all but the first `kept` bytes of the last write, which must be the file's latest change.
    pub(super) fn truncate_last_write(&mut self, last: &LastWrite, kept: usize) {
        let kept = kept.min(last.len);
        let start = last.position as usize;
        if kept < last.overwritten.len() {
            self.cached[start + kept..start + last.overwritten.len()].copy_from_slice(&last.overwritten[kept..]);
        }
        let end = if kept == 0 {
            last.len_before
        } else {
            last.len_before.max(start + kept)
        };
        self.cached.truncate(end);
        if let Some(Change::Write { bytes, .. }) = self.pending.last_mut() {
            bytes.truncate(kept);
        }
        if kept == 0 {
            self.pending.pop();
        }
    }

    pub(super) fn set_len(&mut self, len: u64) {
        let change = Change::SetLen(len);
        change.apply(&mut self.cached);
        self.pending.push(change);
    }

    /// Everything pending becomes durable.
    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Simulates a failed writeback: some pending changes may reach the device, the rest never will, and all count as
    /// clean.
    pub(super) fn fail_sync(&mut self, keep: Keep, random: &mut Random) {
        let mut uncounted = Faults::default();
        self.persist_partially(keep, random, &mut uncounted);
        self.errors += 1;
        self.error_reported = false;
    }

    /// The error count with which a new handle starts.
    pub(super) fn errors_seen_at_open(&self) -> u64 {
        if self.error_reported {
            self.errors
        } else {
            self.errors.saturating_sub(1)
        }
    }

    /// Returns the current error count if there is an error to report to a handle that has seen `seen` of them.
    pub(super) fn report_error(&mut self, seen: u64) -> Option<u64> {
        if seen == self.errors {
            return None;
        }
        self.error_reported = true;
        Some(self.errors)
    }

    /// Simulates a power loss.
    pub(super) fn crash(&mut self, keep: Keep, random: &mut Random, faults: &mut Faults) {
        self.persist_partially(keep, random, faults);
        self.cached.clone_from(&self.durable);
        self.errors = 0;
        self.error_reported = false;
    }

    /// Drops the page cache. Dirty pages are written back, but do not become durable.
    pub(super) fn drop_cache(&mut self) {
        self.cached = self.read_device(0, self.cached.len());
    }

    /// Flips one bit on the device. Returns `false` if `position` is beyond the durable length.
    pub(super) fn flip_bit(&mut self, position: u64, bit: u8) -> bool {
        let Some(byte) = self.durable.get_mut(position as usize) else {
            return false;
        };
        *byte ^= 1 << (bit % 8);
        true
    }

    pub(super) fn durable(&self) -> &[u8] {
        &self.durable
    }

    /// Applies the pending changes that survive a failure to the device, and drops the rest.
    fn persist_partially(&mut self, keep: Keep, random: &mut Random, faults: &mut Faults) {
        let pending = std::mem::take(&mut self.pending);
        if pending.is_empty() {
            return;
        }
        let survival = match keep {
            Keep::Nothing => 0,
            Keep::Random => random.survival_rate(),
            Keep::Everything => super::random::MILLION,
        };
        // If the length update is lost, the file is still at least as long as it would be without the pending writes.
        let mut min_len = self.durable.len();
        for change in &pending {
            if !random.chance(survival) {
                faults.count_injection(Fault::LostWrite);
                continue;
            }
            match change {
                Change::Write { position, bytes } if keep == Keep::Random && random.chance(250_000) => {
                    if apply_torn_write(&mut self.durable, *position, bytes, random) {
                        faults.count_injection(Fault::TornWrite);
                    }
                }
                _ => change.apply(&mut self.durable),
            }
            if let Change::SetLen(len) = change {
                min_len = *len as usize;
            }
        }
        if keep == Keep::Random {
            self.randomize_len(min_len, random, faults);
        }
    }

    /// File length is persisted separately from data, so it may end up too short or too long.
    fn randomize_len(&mut self, min_len: usize, random: &mut Random, faults: &mut Faults) {
        let len = self.durable.len();
        if len > min_len && random.chance(250_000) {
            self.durable
                .truncate(min_len + random.below((len - min_len) as u64) as usize);
            faults.count_injection(Fault::LostLength);
        } else if self.cached.len() > len && random.chance(250_000) {
            let more = 1 + random.below((self.cached.len() - len) as u64) as usize;
            self.durable.resize(len + more, 0);
            faults.count_injection(Fault::ZeroTail);
        }
    }
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Change::Write {
                position,
                bytes: written,
            } => write_extending(bytes, *position, written),
            Change::SetLen(len) => bytes.resize(*len as usize, 0),
        }
    }
}

fn write_extending(into: &mut Vec<u8>, position: u64, bytes: &[u8]) {
    let start = position as usize;
    if into.len() < start + bytes.len() {
        into.resize(start + bytes.len(), 0);
    }
    into[start..start + bytes.len()].copy_from_slice(bytes);
}

/// Writes a random subset of the sectors. Returns whether any was skipped.
fn apply_torn_write(into: &mut Vec<u8>, position: u64, bytes: &[u8], random: &mut Random) -> bool {
    let mut torn = false;
    let mut done = 0;
    while done < bytes.len() {
        let at = position + done as u64;
        let n = ((SECTOR - at % SECTOR) as usize).min(bytes.len() - done);
        if random.chance(500_000) {
            write_extending(into, at, &bytes[done..done + n]);
        } else {
            torn = true;
        }
        done += n;
    }
    torn
}

/// Copies the overlap of `from`, at file position `from_start`, into `view`, at file position `start`.
fn copy_overlap(view: &mut [u8], start: u64, from: &[u8], from_start: u64) {
    let first = start.max(from_start);
    let last = (start + view.len() as u64).min(from_start + from.len() as u64);
    if first < last {
        view[(first - start) as usize..(last - start) as usize]
            .copy_from_slice(&from[(first - from_start) as usize..(last - from_start) as usize]);
    }
}
