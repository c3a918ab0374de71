//! The last flushes of a clean shutdown.
//!
//! Every log must be synced. Its checkpoint, which takes four more files, only saves the next start from reading the batch headers
//! after the previous one. So with a deadline all logs are synced first, and checkpoints are written while there is time.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::flusher::Flusher;
use super::queue::Urgency;
use crate::store::partition::Partition;

const MAX_CHECKPOINTS_PER_PASS: usize = 1_000;
/// Files that a checkpoint writes: the log, its indexes, the producers' snapshot and the epochs.
const CHECKPOINT_FILES: usize = 5;
/// The number of partitions in the first round, which measures the checkpoint rate.
const FIRST_ROUND_SIZE: usize = 100;

impl Flusher {
    /// Limits the shutdown's checkpoints to those that can be written within this time from now.
    pub fn limit_checkpoints(&self, within: Duration) {
        let deadline_ms = self.context.clock.monotonic_ms() + within.as_millis() as u64;
        _ = self.checkpoint_deadline_ms.set(deadline_ms);
    }

    /// Syncs all partitions, and writes their indexes, producer snapshots and epoch files.
    pub(crate) fn checkpoint(&self, partitions: &[Arc<Partition>]) {
        let Some(&deadline_ms) = self.checkpoint_deadline_ms.get() else {
            return self.checkpoint_all(partitions);
        };
        partitions.iter().for_each(|it| self.sync_segments(it));
        while self.pass() {}
        let mut partitions = partitions.to_vec();
        partitions.sort_by_cached_key(|it| Reverse(it.reader().size()));
        let (mut left, mut count) = (&partitions[..], FIRST_ROUND_SIZE);
        let mut now_ms = self.context.clock.monotonic_ms();
        while !left.is_empty() && count > 0 && now_ms < deadline_ms {
            let (round, rest) = left.split_at(count.min(left.len()));
            self.checkpoint_all(round);
            let began_ms = std::mem::replace(&mut now_ms, self.context.clock.monotonic_ms());
            let affordable = deadline_ms.saturating_sub(now_ms) * round.len() as u64 / (now_ms - began_ms).max(1);
            (left, count) = (rest, (affordable as usize / 2).min(MAX_CHECKPOINTS_PER_PASS));
        }
    }

    fn checkpoint_all(&self, partitions: &[Arc<Partition>]) {
        // Written files stay open until they are synced, so work in chunks.
        self.secondaries
            .iter()
            .for_each(|flusher| flusher.checkpoint_all(partitions));
        let is_own = |it: &&Arc<Partition>| it.dir().index == self.dir.index;
        let partitions: Vec<_> = partitions.iter().filter(is_own).collect();
        let chunk_size = (self.dir.disk.max_dirty_files() / CHECKPOINT_FILES).clamp(1, MAX_CHECKPOINTS_PER_PASS);
        for chunk in partitions.chunks(chunk_size) {
            chunk
                .iter()
                .for_each(|partition| self.queue.push(partition, Urgency::Now));
            if let Some(batch) = self.queue.take() {
                self.flush(batch, true);
            }
        }
    }
}
