//! Shared state of the simulated disk: files, fault injection and halting.
//!
//! Invariant: every operation begins with [`State::begin_operation`], so that none happens on a stopped machine and all are counted.

use std::io;
use std::path::Path;

use rustix::io::Errno;

use super::content::{Content, LastWrite};
use super::faults::{Fault, Faults};
use super::namespace::{Namespace, NodeId};
use super::random::Random;
use super::trace::Trace;
use super::{Keep, MAX_FILE_LEN};

#[derive(Debug)]
pub(super) struct State {
    pub(super) names: Namespace,
    pub(super) random: Random,
    pub(super) faults: Faults,
    pub(super) seed: u64,
    pub(super) boots: u64,
    /// Incremented by each crash or kill, which invalidates older handles.
    pub(super) generation: u64,
    pub(super) capacity: Option<u64>,
    pub(super) failed_sync_keeps: Keep,
    pub(super) supports_syncfs: bool,
    pub(super) operations: u64,
    pub(super) halt_at: Option<u64>,
    pub(super) last_write: Option<(NodeId, LastWrite)>,
    pub(super) trace: Option<Trace>,
}

impl State {
    pub(super) fn new(seed: u64) -> Self {
        State {
            names: Namespace::new(),
            random: Random::new(seed),
            faults: Faults::default(),
            seed,
            boots: 1,
            generation: 0,
            capacity: None,
            failed_sync_keeps: Keep::Random,
            supports_syncfs: true,
            operations: 0,
            halt_at: None,
            last_write: None,
            trace: None,
        }
    }

    pub(super) fn begin_operation(&mut self) -> io::Result<()> {
        self.operations += 1;
        if self.halt_at.is_some_and(|at| self.operations >= at) {
            if self.halt_at == Some(self.operations) {
                self.faults.count_injection(Fault::Halt);
            }
            return Err(io::Error::other("the machine was stopped"));
        }
        Ok(())
    }

    pub(super) fn end_process(&mut self) {
        self.generation += 1;
        self.halt_at = None;
        self.last_write = None;
    }

    pub(super) fn should_inject(&mut self, fault: Fault, path: &Path) -> bool {
        self.faults.should_inject(fault, path, &mut self.random)
    }

    pub(super) fn free_bytes(&self) -> u64 {
        match self.capacity {
            Some(capacity) => capacity.saturating_sub(self.names.used_bytes()),
            None => u64::MAX / 2,
        }
    }

    pub(super) fn total_bytes(&self) -> u64 {
        self.capacity.unwrap_or(u64::MAX / 2)
    }

    pub(super) fn check_descriptors(&mut self, path: &Path) -> io::Result<()> {
        match self.should_inject(Fault::NoDescriptor, path) {
            true => Err(Errno::MFILE.into()),
            false => Ok(()),
        }
    }

    pub(super) fn check_space_for_entry(&mut self, path: &Path) -> io::Result<()> {
        if self.should_inject(Fault::NoSpace, path) || (self.capacity.is_some() && self.free_bytes() == 0) {
            return Err(Errno::NOSPC.into());
        }
        Ok(())
    }

    pub(super) fn write(&mut self, node: NodeId, path: &Path, mut bytes: Vec<u8>, position: u64) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        if position.saturating_add(bytes.len() as u64) > MAX_FILE_LEN {
            return Err(Errno::FBIG.into());
        }
        self.check_descriptors(path)?;
        if self.should_inject(Fault::NoSpace, path) {
            return Err(Errno::NOSPC.into());
        }
        if self.should_inject(Fault::WriteError, path) {
            self.write_random_prefix(node, bytes, position)?;
            return Err(Errno::IO.into());
        }
        if self.should_inject(Fault::ShortWrite, path) {
            bytes.truncate(1 + self.random.below(bytes.len() as u64 - 1) as usize);
        }
        let len = self.names.content(node)?.len();
        if self.capacity.is_some() && self.names.is_linked(node) {
            let end = len.saturating_add(self.free_bytes());
            bytes.truncate(end.saturating_sub(position).min(bytes.len() as u64) as usize);
            if bytes.is_empty() {
                return Err(Errno::NOSPC.into());
            }
        }
        let n = bytes.len();
        let last = self.names.content(node)?.write(position, bytes);
        self.last_write = Some((node, last));
        Ok(n)
    }

    /// Simulates an interrupted write: writes a random, possibly empty, prefix.
    pub(super) fn write_random_prefix(&mut self, node: NodeId, mut bytes: Vec<u8>, position: u64) -> io::Result<()> {
        bytes.truncate(self.random.below(bytes.len() as u64 + 1) as usize);
        if !bytes.is_empty() {
            self.names.content(node)?.write(position, bytes);
        }
        Ok(())
    }

    pub(super) fn sync_filesystem(&mut self, path: &Path) -> io::Result<()> {
        if !self.supports_syncfs {
            return Err(io::ErrorKind::Unsupported.into());
        }
        self.names.list(path)?;
        if !self.should_inject(Fault::SyncFilesystemError, path) {
            self.names.contents().for_each(Content::sync);
            return self.names.sync_all();
        }
        let dirty = self.names.contents().filter(|content| content.is_dirty()).count() as u64;
        let victim = self.random.below(dirty);
        for (index, content) in self.names.contents().filter(|content| content.is_dirty()).enumerate() {
            if index as u64 == victim || self.random.chance(500_000) {
                content.fail_sync(self.failed_sync_keeps, &mut self.random);
            }
        }
        self.names.fail_sync_all();
        Err(Errno::IO.into())
    }
}
