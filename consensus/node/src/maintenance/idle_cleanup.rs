//! Releases unused resources: expired producers, waiters of closed connections, and memory maps of index files.

use std::sync::Arc;

use parking_lot::Mutex;
use storage::log::Log;

use crate::base::clock::jump_detection::ClockWatch;
use crate::store::context::NodeContext;
use crate::store::partition::HostedPartitions;

/// Lets go of it.
pub(crate) struct Idle {
    context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    clock: Mutex<ClockWatch>,
}

impl Idle {
    pub(crate) fn new(context: Arc<NodeContext>, hosted: Arc<HostedPartitions>) -> Self {
        Idle {
            context,
            hosted,
            clock: Mutex::default(),
        }
    }

    /// From now on a jump of the clock is noticed.
    pub(crate) fn watch_clock(&self) {
        let _ = self.jumped_ms();
    }

    /// The wall clock, and by how much it was set forward since the last look.
    fn jumped_ms(&self) -> (i64, i64) {
        let (wall, monotonic) = (self.context.clock.wall_ms(), self.context.clock.monotonic_ms());
        (wall, self.clock.lock().jumped(wall, monotonic))
    }

    /// No producer, and no record without a timestamp, grows old by a jump of the clock; answers by which time that is so.
    pub(crate) fn producers_follow_clock(&self) -> i64 {
        let (wall, jumped_ms) = self.jumped_ms();
        if jumped_ms > 0 {
            let follow = |log: &mut Log| {
                log.producers_follow_clock(jumped_ms, wall);
                log.segments_follow_clock(jumped_ms, wall);
            };
            for partition in self.hosted.topics.load_full().partitions() {
                let _ = partition.with_replica(|replica| replica.with_log(follow));
            }
        }
        wall
    }

    /// Lets go of all that is idle in a directory.
    pub(crate) fn release(&self, dir: &crate::store::dirs::LogDir) {
        let is_agreed = self.context.clock.agreed_wall_ms().is_some();
        let wall = self.producers_follow_clock();
        for partition in self.hosted.topics.load_full().partitions_in(dir) {
            partition.reader().release_idle_indexes();
            partition.prune_waiters();
            partition.age();
            if is_agreed {
                let _ = partition.with_replica(|replica| replica.with_log(|log| log.expire_producers(wall)));
            }
        }
    }
}
