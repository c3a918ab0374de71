//! The scrub: every log is read through now and then, so that damage shows before a consumer meets it.
//!
//! Before the first round it reads the segments that were adopted from Kafka without being read.
//!
//! Nothing here runs by itself: the owner calls [`Scrubber::run`] as often as its rate allows.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::log::{LogError, Scrub, Scrubbed};

use super::segment_changes::Segments;
use crate::base::log;
use crate::store::context::NodeContext;
use crate::store::partition::{HostedPartitions, Partition};

const LOG_TARGET: &str = "broker::node::upkeep::scrub";
/// The first round begins this long after the start, if rounds are not to follow each other faster.
const FIRST_ROUND_MS: u64 = 10 * 60 * 1_000;
/// A disk that refuses to read is asked again so often; then the partition is left to the next round.
const MAX_REFUSALS: u32 = 3;
/// What is read at once where a reader took something for damage.
const SUSPECTED_BYTES: u64 = 16 << 20;

/// Reads logs through, and verifies what readers take for damage.
pub struct Scrubber {
    context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    segments: Arc<Segments>,
    round: Mutex<Round>,
    counters: ScrubCounters,
    /// Nothing is begun that takes long.
    is_ending: AtomicBool,
}

/// How far the present round has come.
#[derive(Debug, Default)]
struct Round {
    /// When the next one begins; `None` before the first call.
    next_ms: Option<u64>,
    waiting: VecDeque<Arc<Partition>>,
    at: Scrub,
    refusals: u32,
    /// Whether the first round has begun.
    has_begun: bool,
    /// The partitions that were read before it, for their unverified segments.
    adopted: BTreeSet<GroupId>,
}

/// Counts of what the scrub did.
#[derive(Debug, Default)]
pub struct ScrubCounters {
    /// Good bytes read.
    pub bytes: AtomicU64,
    /// Rounds ended.
    pub rounds: AtomicU64,
    /// Damages found.
    pub damages: AtomicU64,
}

impl Scrubber {
    pub(crate) fn new(context: Arc<NodeContext>, hosted: Arc<HostedPartitions>, segments: Arc<Segments>) -> Self {
        Scrubber {
            context,
            hosted,
            segments,
            round: Mutex::default(),
            counters: ScrubCounters::default(),
            is_ending: AtomicBool::new(false),
        }
    }

    /// What it did so far.
    pub fn counters(&self) -> &ScrubCounters {
        &self.counters
    }

    /// The node is about to stop: what would only hold that up ends.
    pub(crate) fn begin_end(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }

    /// Reads on where the last call stopped, about `budget` bytes; a round over all logs begins `interval_ms` after the
    /// last one did. Answers the bytes read: 0 where nothing is to be done for now.
    pub fn run(&self, budget: u64, interval_ms: u64) -> u64 {
        let now = self.context.clock.monotonic_ms();
        let mut round = self.round.lock();
        let next_ms = *round.next_ms.get_or_insert(now + interval_ms.min(FIRST_ROUND_MS));
        if round.waiting.is_empty() {
            if now >= next_ms {
                round.next_ms = Some(now + interval_ms);
                round.at = Scrub::default();
                round.has_begun = true;
                round.waiting = self.hosted.all().into();
            } else if !round.has_begun {
                self.queue_unverified(&mut round);
            }
        }
        let Some(partition) = round.waiting.front().cloned() else {
            return 0;
        };
        let (bytes, is_done) = self.scrub_partition(&partition, &mut round, budget);
        self.counters.bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_verified = !round.has_begun && partition.reader().first_unverified().is_none();
        if is_verified {
            log::info!(%partition, "verified the segments that were adopted from Kafka");
        }
        if is_done || is_verified {
            round.waiting.pop_front();
            round.at = Scrub::default();
            round.refusals = 0;
            if !round.has_begun {
                round.at = resume(round.waiting.front());
            } else if round.waiting.is_empty() {
                self.counters.rounds.fetch_add(1, Ordering::Relaxed);
            }
        }
        // Also an empty log costs something.
        bytes.max(1)
    }

    /// Queues the partitions with unverified segments, each once.
    fn queue_unverified(&self, round: &mut Round) {
        for partition in self.hosted.all() {
            if partition.reader().first_unverified().is_some() && round.adopted.insert(partition.id) {
                round.waiting.push_back(partition);
            }
        }
        round.at = resume(round.waiting.front());
    }

    /// Reads again what a reader took for damage. If it is, the partition is quarantined, lest producers go on writing what a
    /// repair would have to give up; if not, all is as it was.
    pub(crate) fn verify_suspected(&self, partition: &Arc<Partition>) {
        let reader = partition.reader();
        let Some(suspected) = reader.suspected() else {
            return;
        };
        let mut at = Scrub::of_segment(suspected.at.segment_base);
        // What a leader cannot send is never committed.
        let led = partition.leader_epoch().filter(|_| partition.has_company());
        while !at.is_past(suspected.at) {
            if self.is_ending.load(Ordering::Relaxed) {
                return; // whoever reads there next will meet it again
            }
            match self.read_on(partition, &mut at, SUSPECTED_BYTES, led) {
                Ok((_, true)) => {}
                Ok((_, false)) => break,
                Err(error) => {
                    log::warn!(%partition, %error, "cannot reread data that is suspected to be corrupt; will retry");
                    return;
                }
            }
        }
        reader.settle_suspicion();
    }

    /// Reads on in one partition; the good bytes, and whether this round is over for it.
    fn scrub_partition(&self, partition: &Arc<Partition>, round: &mut Round, budget: u64) -> (u64, bool) {
        match self.read_on(partition, &mut round.at, budget, None) {
            Ok((bytes, goes_on)) => (bytes, !goes_on),
            Err(error) => {
                round.refusals += 1;
                log::warn!(%partition, %error, "the scrubber cannot read the partition");
                (0, round.refusals >= MAX_REFUSALS)
            }
        }
    }

    /// Reads on in one partition, and quarantines it where it is damaged; the good bytes, and whether there are more. While
    /// this node leads in the epoch `led` nothing is cut, and what is not committed yet is judged, too.
    fn read_on(
        &self,
        partition: &Arc<Partition>,
        at: &mut Scrub,
        budget: u64,
        led: Option<i32>,
    ) -> Result<(u64, bool), LogError> {
        let synced = partition.with_replica(|replica| Ok(replica.synced_end())).flatten();
        let Some(synced) = synced.filter(|_| !partition.is_closed()) else {
            return Ok((0, false));
        };
        let reader = partition.reader();
        let committed = reader.high_watermark();
        let limit = if committed.offset < synced.offset && led.is_none() {
            committed
        } else {
            synced
        };
        Ok(match at.step(reader, limit, budget)? {
            Scrubbed::More(bytes) => (bytes, true),
            Scrubbed::End(bytes) => (bytes, false),
            Scrubbed::Damaged(damage, end) => {
                let _no_replacement = self.segments.change(partition.dir());
                if led.is_some() && led != partition.leader_epoch() {
                    return Ok((0, false));
                }
                if !at.is_current(reader) {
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
fn resume(partition: Option<&Arc<Partition>>) -> Scrub {
    let first = partition.and_then(|partition| partition.reader().first_unverified());
    first.map_or_else(Scrub::default, Scrub::of_segment)
}
