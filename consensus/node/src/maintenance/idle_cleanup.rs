//! Releases unused resources: expired and long-idle producers, waiters of closed connections, and memory maps of index files.

use std::sync::Arc;

use parking_lot::Mutex;
use storage::log::Log;

use crate::base::clock::jump_detection::ClockWatch;
use crate::store::context::NodeContext;
use crate::store::partition::HostedPartitions;

pub(crate) struct IdleCleanup {
    context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    clock: Mutex<ClockWatch>,
}

impl IdleCleanup {
    pub(crate) fn new(context: Arc<NodeContext>, hosted: Arc<HostedPartitions>) -> Self {
        IdleCleanup {
            context,
            hosted,
            clock: Mutex::default(),
        }
    }

    /// Returns the wall time, and how far it jumped forward since the last sample.
    pub(crate) fn sample_clock(&self) -> (i64, i64) {
        let (wall, monotonic) = (self.context.clock.wall_ms(), self.context.clock.monotonic_ms());
        (wall, self.clock.lock().jumped(wall, monotonic))
    }

    /// Keeps a forward clock jump from ageing producers and records without a timestamp. Returns the current time.
    pub(crate) fn adjust_for_clock_jump(&self) -> i64 {
        let (wall, jumped_ms) = self.sample_clock();
        if jumped_ms > 0 {
            let adjust = |log: &mut Log| {
                log.producers_follow_clock(jumped_ms, wall);
                log.segments_follow_clock(jumped_ms, wall);
            };
            for partition in self.hosted.topics.load_full().partitions() {
                let _ = partition.with_replica(|replica| replica.with_log(adjust));
            }
        }
        wall
    }

    /// Releases the idle resources of all partitions in a directory.
    pub(crate) fn release_idle_resources(&self, dir: &crate::store::dirs::LogDir) {
        let is_agreed = self.context.clock.agreed_wall_ms().is_some();
        let wall = self.adjust_for_clock_jump();
        let topics = self.hosted.topics.load_full();
        let (partitions, mut config) = (Vec::from_iter(topics.partitions_in(dir)), None);
        for partition in &partitions {
            partition.reader().release_idle_indexes();
            partition.reader().age_reads();
            partition.prune_waiters();
            partition.age_recent_writes();
            if is_agreed {
                let expire = |log: &mut Log| {
                    log.expire_producers(wall);
                    config.get_or_insert_with(|| log.config().clone());
                };
                let _ = partition.with_replica(|replica| replica.with_log(expire));
            }
        }
        // All logs have the same budget and expiration time.
        let Some(config) = config else { return };
        config
            .producer_budget
            .make_room(&partitions, config.producer_expiration_ms, |partition, idle_ms| {
                let _ = partition.with_replica(|replica| replica.with_log(|log| log.evict_producers(wall, idle_ms)));
            });
    }
}
