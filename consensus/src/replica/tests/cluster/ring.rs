//! A write-ahead ring that is never freed and outlives the node's replicas, so that recovery encounters every stale
//! batch.

use std::path::Path;

use storage::disk::{Disk, SimulatedDisk};
use storage::journal::GroupId;
use storage::ring::{ENTRY_HEADER_LEN, Ring, RingBatches, RingContents};
use uuid::Uuid;

use crate::{Replica, RingFlush};

const DIR: &str = "/rings";
const BYTES: u64 = 2 << 20;

#[derive(Debug)]
pub(super) struct RetainedRing {
    disk: SimulatedDisk,
    ring: Ring,
}

impl RetainedRing {
    pub(super) fn new() -> Self {
        let disk = SimulatedDisk::new(0);
        disk.create_dir_all(Path::new(DIR)).unwrap();
        let ring = Ring::create(&disk, Path::new(DIR), Uuid::from_u128(1), BYTES, || false).unwrap();
        RetainedRing { disk, ring }
    }

    /// Writes the replica's new batches to the ring if possible, without reporting the flush to the replica.
    pub(super) fn write(&self, replica: &mut Replica) -> Option<RingFlush> {
        let flush = replica.take_ring_flush()?;
        let len = flush.batches.bytes() as usize;
        let mut is_added = false;
        let written = self.ring.write(self.ring.reserve(ENTRY_HEADER_LEN + len)?, |frame| {
            is_added = frame.add(flush.header, len, |out| flush.batches.read(out)).is_ok();
        });
        written.unwrap();
        is_added.then_some(flush)
    }

    pub(super) fn batches(&self, group: GroupId) -> RingBatches {
        let mut contents = RingContents::read(&self.disk, Path::new(DIR), self.ring.name()).unwrap();
        contents.batches.remove(&group).unwrap_or_default()
    }
}
