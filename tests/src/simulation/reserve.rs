//! When only the disk reserve is left, produce requests are rejected, but metadata changes and offset commits still
//! succeed.

use super::report::{Broken, broken};
use super::world::World;

const RESERVE: &str = "the disk reserve admits metadata and offsets, but not producers";
/// The node checks its free space at least this often.
const SPACE_CHECK_MS: u64 = 1_100;

impl World {
    /// Leaves only half of the reserve free, checks which writes are rejected, and frees the space again.
    pub(crate) fn check_disk_reserve(&mut self) -> Result<(), Broken> {
        if self.reserve_bytes == 0 || self.had_disk_fault() || self.planned_stop.is_some() {
            return Ok(());
        }
        self.trace("the disk is full except for the reserve");
        self.complete_requests()?;
        // A node counts its tails as used space, so they are not part of the reserve.
        if let Some(node) = self.node() {
            node.topics()
                .load()
                .partitions()
                .for_each(|it| _ = it.reader().write_tail());
        }
        let used = self.used_bytes();
        self.disk.set_capacity(Some(used + self.reserve_bytes / 2));
        self.trigger_space_check()?;
        self.report.checked(RESERVE);
        let Some(node) = self.node() else { return Ok(()) };
        if !node.is_full() {
            return broken(RESERVE, "the node does not detect the full disk");
        }
        let appended = self.report.count("batches appended");
        let refused = self.report.count("offset commits refused") + self.report.count("metadata operations refused");
        for _ in 0..3 {
            self.produce()?;
            self.commit_offset()?;
        }
        self.ask_for_producer_ids()?;
        self.complete_requests()?;
        // A fault injected earlier may fire here.
        if !self.had_disk_fault() {
            if self.report.count("batches appended") != appended {
                return broken(RESERVE, "a producer's batch is accepted");
            }
            let now = self.report.count("offset commits refused") + self.report.count("metadata operations refused");
            if now != refused || !self.groups.is_idle() || !self.is_metadata_idle() {
                return broken(RESERVE, "an offset commit or metadata operation is rejected or blocked");
            }
        }
        self.disk.set_capacity(None);
        self.trigger_space_check()?;
        if node.is_full() {
            return broken(RESERVE, "the node does not detect the freed space");
        }
        Ok(())
    }

    fn complete_requests(&mut self) -> Result<(), Broken> {
        self.finish_passes();
        for _ in 0..3 {
            self.flush();
            self.run_subscribers();
            self.poll_responses()?;
        }
        Ok(())
    }

    fn trigger_space_check(&mut self) -> Result<(), Broken> {
        self.clock.advance(SPACE_CHECK_MS);
        self.run_maintenance()
    }
}
