//! Open files of the simulated disk.
//!
//! Invariant: a simulated crash or kill permanently invalidates all open handles.

use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;

use super::faults::Fault;
use super::namespace::NodeId;
use super::state::State;
use super::trace::{self, Operation};
use super::{MAX_FILE_LEN, SimulatedDisk};
use crate::disk::{DiskFile, write_all_at};

/// An open file of a [`SimulatedDisk`].
#[derive(Debug)]
pub(super) struct SimulatedFile {
    pub(super) disk: SimulatedDisk,
    pub(super) node: NodeId,
    /// The path at the time of opening.
    pub(super) path: PathBuf,
    pub(super) generation: u64,
    /// Number of writeback errors already reported to this handle.
    pub(super) errors_seen: Mutex<u64>,
}

impl SimulatedFile {
    fn run_operation<T>(&self, operation: Operation, run: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        self.disk.run_operation(operation, &self.path, |state| {
            if state.generation != self.generation {
                return Err(io::Error::other("the process that opened this file is gone"));
            }
            run(state)
        })
    }

    /// Injects read faults, and returns how many of the `wanted` bytes the read gets.
    fn inject_read_faults(&self, state: &mut State, wanted: usize) -> io::Result<usize> {
        state.check_descriptors(&self.path)?;
        if state.should_inject(Fault::ReadError, &self.path) {
            return Err(Errno::IO.into());
        }
        if wanted > 1 && state.should_inject(Fault::ShortRead, &self.path) {
            return Ok(1 + state.random.below(wanted as u64 - 1) as usize);
        }
        Ok(wanted)
    }
}

impl DiskFile for SimulatedFile {
    fn len(&self) -> io::Result<u64> {
        self.run_operation(Operation::Len, |state| Ok(state.names.content(self.node)?.len()))
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let len = buf.len();
        self.run_operation(Operation::Read { position, len }, |state| {
            let present = state.names.content(self.node)?.read(position).len().min(buf.len());
            let n = self.inject_read_faults(state, present)?;
            buf[..n].copy_from_slice(&state.names.content(self.node)?.read(position)[..n]);
            Ok(n)
        })
    }

    fn copy_resident(&self, buf: &mut [u8], position: u64) -> bool {
        let len = buf.len();
        let copied = self.run_operation(Operation::Read { position, len }, |state| {
            if state.should_inject(Fault::CacheMiss, &self.path) {
                return Ok(false);
            }
            let present = state.names.content(self.node)?.read(position);
            // A corrupt record length can point past the end.
            if present.len() < len {
                return Ok(false);
            }
            buf.copy_from_slice(&present[..len]);
            Ok(true)
        });
        copied.unwrap_or(false)
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let len = buf.len();
        self.run_operation(Operation::ReadUncached { position, len }, |state| {
            let bytes = state.names.content(self.node)?.read_device(position, buf.len());
            let n = self.inject_read_faults(state, bytes.len())?;
            buf[..n].copy_from_slice(&bytes[..n]);
            Ok(n)
        })
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let bytes = Vec::from_iter(parts.iter().map(|part| &**part)).concat();
        let operation = Operation::Write {
            position,
            len: bytes.len(),
            hash: trace::hash_of(&bytes),
        };
        {
            // A halt during this write leaves a partial write.
            let mut state = self.disk.state.lock();
            if state.halt_at == Some(state.operations + 1) && state.generation == self.generation {
                state.write_random_prefix(
                    self.node,
                    bytes.clone(),
                    position.min(MAX_FILE_LEN.saturating_sub(bytes.len() as u64)),
                )?;
            }
        }
        self.run_operation(operation, |state| state.write(self.node, &self.path, bytes, position))
    }

    fn overwrite_durably(&self, blocks: &[u8], position: u64) -> io::Result<()> {
        write_all_at(self, &[blocks], position)?;
        self.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.run_operation(Operation::SetLen(len), |state| {
            state.check_descriptors(&self.path)?;
            if state.should_inject(Fault::CutError, &self.path) {
                return Err(Errno::IO.into());
            }
            if len > MAX_FILE_LEN {
                return Err(Errno::FBIG.into());
            }
            let now = state.names.content(self.node)?.len();
            if state.capacity.is_some() && len.saturating_sub(now) > state.free_bytes() {
                return Err(Errno::NOSPC.into());
            }
            state.names.content(self.node)?.set_len(len);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.run_operation(Operation::SyncData, |state| {
            let fails = state.should_inject(Fault::SyncDataError, &self.path);
            let content = state.names.content(self.node)?;
            if fails {
                content.fail_sync(state.failed_sync_keeps, &mut state.random);
            } else {
                content.sync();
            }
            let mut seen = self.errors_seen.lock();
            match content.report_error(*seen) {
                Some(now) => {
                    *seen = now;
                    Err(Errno::IO.into())
                }
                None => Ok(()),
            }
        })
    }

    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        self.run_operation(Operation::IsResident { position, len }, |state| {
            Ok(!state.should_inject(Fault::CacheMiss, &self.path))
        })
    }

    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        Ok(None)
    }
}

impl Drop for SimulatedFile {
    fn drop(&mut self) {
        let mut state = self.disk.state.lock();
        if state.generation == self.generation {
            state.names.release_handle(self.node);
        }
    }
}
