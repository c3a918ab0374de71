//! The scrubber periodically reads every log, to detect corruption before a consumer does.
//!
//! Before the first round, it verifies the segments that were adopted from Kafka without being read.
//!
//! It has no thread: the owner calls [`Scrubber::run`] as often as its rate limit allows.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::log::{LogError, Scrub, Scrubbed};

use super::segment_changes::SegmentChanges;
use crate::store::context::NodeContext;
use crate::store::partition::{HostedPartitions, Partition};

/// The delay from startup to the first round, unless the scrub interval is shorter.
const FIRST_ROUND_DELAY_MS: u64 = 10 * 60 * 1_000;
/// After this many read errors, a partition is skipped until the next round.
const MAX_READ_ERRORS: u32 = 3;
/// Bytes read per step when verifying suspected corruption.
const VERIFY_STEP_BYTES: u64 = 16 << 20;

/// Scans logs for corruption, and verifies corruption that readers suspect.
pub struct Scrubber {
    context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    segments: Arc<SegmentChanges>,
    round: Mutex<ScrubRound>,
    counters: ScrubCounters,
    /// Set at shutdown, to cancel long verifications.
    is_stopping: AtomicBool,
}

/// The progress of the current scrub round.
#[derive(Debug, Default)]
struct ScrubRound {
    /// When the next round starts; `None` before the first call.
    next_ms: Option<u64>,
    /// A round can take days, and must not keep the files of removed replicas open.
    waiting: VecDeque<Weak<Partition>>,
    cursor: Scrub,
    read_errors: u32,
    /// Whether the first round has begun.
    has_begun: bool,
    /// Partitions already queued before the first round because they have unverified segments.
    adopted: BTreeSet<GroupId>,
}

/// The scrubber's metrics.
#[derive(Debug, Default)]
pub struct ScrubCounters {
    /// Bytes verified.
    pub bytes: AtomicU64,
    /// Completed rounds.
    pub rounds: AtomicU64,
    /// Corruptions found.
    pub damages: AtomicU64,
}

impl Scrubber {
    pub(crate) fn new(context: Arc<NodeContext>, hosted: Arc<HostedPartitions>, segments: Arc<SegmentChanges>) -> Self {
        Scrubber {
            context,
            hosted,
            segments,
            round: Mutex::default(),
            counters: ScrubCounters::default(),
            is_stopping: AtomicBool::new(false),
        }
    }

    pub fn counters(&self) -> &ScrubCounters {
        &self.counters
    }

    /// Cancels verifications that would delay shutdown.
    pub(crate) fn begin_shutdown(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Scrubs about `budget` more bytes. A round over all logs starts every `interval_ms`. Returns the bytes read, or 0
    /// if there is no work.
    pub fn run(&self, budget: u64, interval_ms: u64) -> u64 {
        let now = self.context.clock.monotonic_ms();
        let mut round = self.round.lock();
        let next_ms = *round.next_ms.get_or_insert(now + interval_ms.min(FIRST_ROUND_DELAY_MS));
        if round.waiting.is_empty() {
            if now >= next_ms {
                round.next_ms = Some(now + interval_ms);
                round.cursor = Scrub::default();
                round.has_begun = true;
                round.waiting = self.hosted.all().iter().map(Arc::downgrade).collect();
            } else if !round.has_begun {
                self.queue_unverified_partitions(&mut round);
            }
        }
        let Some(partition) = round.waiting.front().map(Weak::upgrade) else {
            return 0;
        };
        let (bytes, is_done) = match &partition {
            Some(partition) => self.scrub_partition(partition, &mut round, budget),
            None => (0, true),
        };
        self.counters.bytes.fetch_add(bytes, Ordering::Relaxed);
        let verified = partition.filter(|it| !round.has_begun && it.reader().first_unverified().is_none());
        if let Some(partition) = &verified {
            tracing::info!(%partition, "verified the segments that were adopted from Kafka");
        }
        if is_done || verified.is_some() {
            round.waiting.pop_front();
            round.cursor = Scrub::default();
            round.read_errors = 0;
            if !round.has_begun {
                round.cursor = cursor_at_first_unverified(round.waiting.front());
            } else if round.waiting.is_empty() {
                self.counters.rounds.fetch_add(1, Ordering::Relaxed);
            }
        }
        // An empty log must count as work too.
        bytes.max(1)
    }

    /// Queues the partitions with unverified segments, each once.
    fn queue_unverified_partitions(&self, round: &mut ScrubRound) {
        for partition in self.hosted.all() {
            if partition.reader().first_unverified().is_some() && round.adopted.insert(partition.id) {
                round.waiting.push_back(Arc::downgrade(&partition));
            }
        }
        round.cursor = cursor_at_first_unverified(round.waiting.front());
    }

    /// Rereads data that a reader suspected to be corrupt. If it is, the partition is quarantined, so that producers
    /// stop writing records that a repair would discard.
    pub(crate) fn verify_suspected_corruption(&self, partition: &Arc<Partition>) {
        let reader = partition.reader();
        let Some(suspected) = reader.suspected() else {
            return;
        };
        let mut cursor = Scrub::of_segment(suspected.at.segment_base);
        // A leader verifies uncommitted batches too: a batch that it cannot send would never be committed.
        let leader_epoch = partition.leader_epoch().filter(|_| partition.may_be_replicated());
        while !cursor.is_past(suspected.at) {
            if self.is_stopping.load(Ordering::Relaxed) {
                return; // the next reader will report it again
            }
            match self.scrub_step(partition, &mut cursor, VERIFY_STEP_BYTES, leader_epoch) {
                Ok((_, true)) => {}
                Ok((_, false)) => break,
                Err(error) => {
                    tracing::warn!(%partition, %error, "cannot reread data that is suspected to be corrupt; will retry");
                    return;
                }
            }
        }
        reader.settle_suspicion();
    }

    /// Returns the bytes verified, and whether the partition is finished for this round.
    fn scrub_partition(&self, partition: &Arc<Partition>, round: &mut ScrubRound, budget: u64) -> (u64, bool) {
        match self.scrub_step(partition, &mut round.cursor, budget, None) {
            Ok((bytes, has_more)) => (bytes, !has_more),
            Err(error) => {
                round.read_errors += 1;
                tracing::warn!(%partition, %error, "the scrubber cannot read the partition");
                (0, round.read_errors >= MAX_READ_ERRORS)
            }
        }
    }

    /// Scrubs the next part of a partition, and quarantines it if it is corrupt. Returns the bytes verified and whether
    /// more remain. With `leader_epoch`, uncommitted batches are verified too, since the log is not truncated while
    /// that epoch lasts.
    fn scrub_step(
        &self,
        partition: &Arc<Partition>,
        cursor: &mut Scrub,
        budget: u64,
        leader_epoch: Option<i32>,
    ) -> Result<(u64, bool), LogError> {
        let synced = partition.with_replica(|replica| Ok(replica.synced_end())).flatten();
        let Some(synced) = synced.filter(|_| !partition.is_closed()) else {
            return Ok((0, false));
        };
        let reader = partition.reader();
        let committed = reader.high_watermark();
        let limit = if committed.offset < synced.offset && leader_epoch.is_none() {
            committed
        } else {
            synced
        };
        Ok(match cursor.step(reader, limit, budget)? {
            Scrubbed::More(bytes) => (bytes, true),
            Scrubbed::End(bytes) => (bytes, false),
            Scrubbed::Damaged(damage, end) => {
                let _no_replacement = self.segments.lock(partition.dir());
                if leader_epoch.is_some() && leader_epoch != partition.leader_epoch() {
                    return Ok((0, false));
                }
                if !cursor.is_current(reader) {
                    return Ok((0, true));
                }
                self.counters.damages.fetch_add(1, Ordering::Relaxed);
                partition.quarantine(damage, end);
                (0, false)
            }
        })
    }
}

/// A scrub that begins at a partition's first unverified segment.
fn cursor_at_first_unverified(partition: Option<&Weak<Partition>>) -> Scrub {
    let first = partition.and_then(|partition| partition.upgrade()?.reader().first_unverified());
    first.map_or_else(Scrub::default, Scrub::of_segment)
}
