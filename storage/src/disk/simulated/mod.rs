//! An in-memory disk that models data loss in crashes and injects faults.
//!
//! Invariant: behaviour depends only on the seed and the order of calls, never on time, addresses or threads. Synced
//! data survives every [`SimulatedDisk::crash`]. The failure model:
//!
//! - Each unsynced write independently survives, is torn at 512-byte sectors, or is lost. File length is persisted
//!   separately from data.
//! - Of the unsynced directory changes, either a prefix survives, or any subset that respects the order of changes to
//!   each name. Renames are atomic. A new directory can vanish with its contents unless its parent was synced.
//! - After a failed sync, the data stays readable and counts as clean, so no later sync makes it durable.
//!   [`DiskFile::read_uncached_at`] returns the device's content. The error is reported once to each open handle.
//!
//! One mutex guards all of it: this disk is for simulations, not for speed.

mod content;
mod faults;
mod file;
mod namespace;
mod random;
mod state;
#[cfg(test)]
mod tests;
mod trace;

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;

use self::content::Content;
pub use self::faults::Fault;
use self::file::SimulatedFile;
use self::namespace::NodeId;
use self::random::Random;
use self::state::State;
use self::trace::{Operation, Trace};
use super::{Disk, DiskFile, Entry};

/// Larger files fail with `EFBIG`, so that a bad write position cannot exhaust memory.
pub const MAX_FILE_LEN: u64 = 4 << 30;

/// Which unsynced changes survive a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Keep {
    Nothing,
    /// A random subset.
    #[default]
    Random,
    Everything,
}

/// What survives a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CrashOptions {
    /// File contents and lengths.
    pub data: Keep,
    /// Directory entries.
    pub names: Keep,
}

/// A disk in memory. Cheap to clone; clones are the same disk.
#[derive(Debug, Clone)]
pub struct SimulatedDisk {
    state: Arc<Mutex<State>>,
}

impl SimulatedDisk {
    /// Creates an empty disk with unlimited space and no faults.
    pub fn new(seed: u64) -> Self {
        SimulatedDisk {
            state: Arc::new(Mutex::new(State::new(seed))),
        }
    }

    /// Starts hashing every operation's arguments, data and result into [`SimulatedDisk::trace_hash`].
    pub fn record_trace(&self) {
        self.state.lock().trace.get_or_insert_default();
    }

    /// The hash of all operations since [`SimulatedDisk::record_trace`], equal for two runs of one seed.
    pub fn trace_hash(&self) -> Option<u64> {
        self.state.lock().trace.as_ref().map(Trace::finish)
    }

    /// Operations so far, failed ones included.
    pub fn operations(&self) -> u64 {
        self.state.lock().operations
    }

    /// How often each fault was injected.
    pub fn fault_counts(&self) -> BTreeMap<Fault, u64> {
        self.state.lock().faults.counts().clone()
    }

    /// Sets the probability of a fault, per million applicable operations.
    pub fn set_chance(&self, fault: Fault, per_million: u32) {
        self.state.lock().faults.set_chance(fault, per_million);
    }

    /// Injects a fault into the next `times` applicable operations on paths at or below `under` (`u32::MAX`: until
    /// [`SimulatedDisk::clear_faults`]). An open file matches by the path it was opened with.
    pub fn fail_next(&self, fault: Fault, under: &Path, times: u32) {
        if times > 0 {
            self.state.lock().faults.schedule_fault(fault, under, times);
        }
    }

    /// Stops all fault injection. The effects of earlier faults remain.
    pub fn clear_faults(&self) {
        self.state.lock().faults.clear();
    }

    /// Limits the total size of all files. Writes beyond it are short or fail with `ENOSPC`.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// Sets how much data a failed sync still persists. The default is [`Keep::Random`].
    pub fn set_failed_sync_keeps(&self, keep: Keep) {
        self.state.lock().failed_sync_keeps = keep;
    }

    /// Sets whether [`Disk::sync_filesystem`] is supported. By default it is.
    pub fn set_synced_whole(&self, is_synced_whole: bool) {
        self.state.lock().supports_syncfs = is_synced_whole;
    }

    /// Halts the machine during operation number `operation` (see [`SimulatedDisk::operations`]). It and all later
    /// operations fail until [`SimulatedDisk::crash`] or [`SimulatedDisk::kill`].
    pub fn halt_at(&self, operation: u64) {
        self.state.lock().halt_at = Some(operation);
    }

    /// Simulates a power loss and reboot: changes the boot id, invalidates all handles, and drops unsynced changes
    /// according to `options`.
    pub fn crash(&self, options: CrashOptions) {
        let state = &mut *self.state.lock();
        state
            .names
            .crash(options.data, options.names, &mut state.random, &mut state.faults)
            .expect("pending changes refer to existing directories");
        state.boots += 1;
        state.end_process();
    }

    /// Simulates a process kill: handles become invalid, but the page cache survives. If `cut_last_write` is set and
    /// the last operation was a write, it loses a random suffix.
    pub fn kill(&self, cut_last_write: bool) {
        let state = &mut *self.state.lock();
        if let (true, Some((node, last))) = (cut_last_write, &state.last_write)
            && let Ok(content) = state.names.content(*node)
        {
            content.truncate_last_write(last, state.random.below(last.len() as u64 + 1) as usize);
            state.faults.count_injection(Fault::CutWrite);
        }
        state.names.close_all();
        state.end_process();
    }

    /// Drops the page cache, so that reads see the device's content. Dirty pages are written back, but not made
    /// durable.
    pub fn drop_cache(&self) {
        self.state.lock().names.contents().for_each(Content::drop_cache);
    }

    /// Flips a bit on the device but not in the page cache. Fails with `InvalidInput` beyond the durable length.
    pub fn flip_bit(&self, path: &Path, position: u64, bit: u8) -> io::Result<()> {
        let mut state = self.state.lock();
        let node = state.names.find_file(path)?;
        if !state.names.content(node)?.flip_bit(position, bit) {
            return Err(Errno::INVAL.into());
        }
        state.faults.count_injection(Fault::FlippedBit);
        Ok(())
    }

    /// Lists a directory's files in order, without counting as an operation or injecting faults.
    pub fn peek_names(&self, dir: &Path) -> io::Result<Vec<String>> {
        let names = self.state.lock().names.list(dir)?;
        let files = names.into_iter().filter(|(_, is_dir)| !is_dir);
        Ok(files.map(|(name, _)| name).collect())
    }

    /// Returns a file's page cache content, without counting as an operation or injecting faults.
    pub fn peek_cached(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut state = self.state.lock();
        let node = state.names.find_file(path)?;
        Ok(state.names.content(node)?.read(0).to_vec())
    }

    /// Returns a file's durable content, without counting as an operation or injecting faults.
    pub fn peek_device(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut state = self.state.lock();
        let node = state.names.find_file(path)?;
        Ok(state.names.content(node)?.durable().to_vec())
    }

    /// Flips a random bit on the device and returns its byte position, or `None` if the file has no durable data.
    pub fn flip_any_bit(&self, path: &Path) -> io::Result<Option<u64>> {
        let mut state = self.state.lock();
        let node = state.names.find_file(path)?;
        let len = state.names.content(node)?.durable().len() as u64;
        let (position, bit) = (state.random.below(len), state.random.below(8) as u8);
        drop(state);
        if len == 0 {
            return Ok(None);
        }
        self.flip_bit(path, position, bit).map(|()| Some(position))
    }

    fn run_operation<T>(
        &self,
        operation: Operation,
        path: &Path,
        run: impl FnOnce(&mut State) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.state.lock();
        state.last_write = None;
        let result = state.begin_operation().and_then(|()| run(&mut state));
        if let Some(trace) = &mut state.trace {
            trace.record_operation(operation, path, result.as_ref().err());
        }
        result
    }

    fn open_handle(&self, state: &mut State, node: NodeId, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        state.names.add_handle(node);
        let errors_seen = state.names.content(node)?.errors_seen_at_open();
        Ok(Arc::new(SimulatedFile {
            disk: self.clone(),
            node,
            path: path.to_path_buf(),
            generation: state.generation,
            errors_seen: Mutex::new(errors_seen),
        }))
    }
}

impl Disk for SimulatedDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.run_operation(Operation::Create, path, |state| {
            state.check_descriptors(path)?;
            state.check_space_for_entry(path)?;
            let node = state.names.create_file(path)?;
            self.open_handle(state, node, path)
        })
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.run_operation(Operation::Open, path, |state| {
            state.check_descriptors(path)?;
            let node = state.names.find_file(path)?;
            self.open_handle(state, node, path)
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.run_operation(Operation::List, dir, |state| {
            state.check_descriptors(dir)?;
            let names = state.names.list(dir)?;
            Ok(names.into_iter().map(|(name, is_dir)| Entry { name, is_dir }).collect())
        })
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.run_operation(Operation::CreateDirAll, dir, |state| {
            state.check_space_for_entry(dir)?;
            state.names.create_dir_all(dir)
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let result = self.run_operation(Operation::Rename, from, |state| state.names.rename(from, to));
        if let Some(trace) = &mut self.state.lock().trace {
            trace.record_path(to);
        }
        result
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.run_operation(Operation::RemoveFile, path, |state| state.names.remove_file(path))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.run_operation(Operation::RemoveDirAll, dir, |state| state.names.remove_dir_all(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.run_operation(Operation::SyncDir, dir, |state| {
            if state.should_inject(Fault::SyncDirError, dir) {
                state.names.fail_sync_dir(dir)?;
                return Err(Errno::IO.into());
            }
            state.names.sync_dir(dir)
        })
    }

    fn sync_filesystem(&self, dir: &Path) -> io::Result<()> {
        self.run_operation(Operation::SyncFilesystem, dir, |state| state.sync_filesystem(dir))
    }

    fn boot_id(&self, _dir: &Path) -> io::Result<String> {
        let state = self.state.lock();
        let boots = state.boots;
        let mut random = Random::new(state.seed ^ boots.rotate_left(32));
        Ok(format!("{:08x}-0000-4000-8000-{boots:012x}", random.next() as u32))
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(self.state.lock().free_bytes())
    }

    fn total_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(self.state.lock().total_bytes())
    }
}
