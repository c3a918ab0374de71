//! Appends the batches of many requests in *rounds*, one partition after the other.
//!
//! Most of the cost of a small batch is in reaching its partition: the lookup, the lock, and memory that is not cached. So a client only
//! *stages* its validated batches. Each flush pass begins with a round, which groups all staged batches by partition, and looks up,
//! locks, counts and waits once per group. The client is woken once, when all of its request is committed.
//!
//! Once much is staged, the client's own thread runs a round *early*: while the flusher waits for the disk, and while the batches are
//! still in the CPU's cache.
//!
//! A round only copies to tails, so it never waits for a disk and never fails. It *declines* any other batch, which its client then
//! appends [directly](Node::append_awaited).
//!
//! Invariant: a client's batches for one partition are appended in the order of its requests. After a declined batch, a round declines
//! the rest of that group, and later rounds all requests of that client's [`Lane`] until it has caught up.

mod lane;
mod request;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use consensus::BatchEnd;
use parking_lot::{Mutex, MutexGuard};
use storage::journal::GroupId;
use storage::memory::prefetch;
use uuid::Uuid;

pub use lane::{Lane, Ticket};
pub use request::{Placed, RoundOutcome, Staged, StagedBatch};

use super::Node;
use crate::maintenance::DiskSpaces;
use crate::store::context::NodeContext;
use crate::store::flush::{RoundSource, Urgency};
use crate::store::partition::{CommitListener, Committed, HostedPartitions, Partition};
use request::Request;

/// How long a round waits for locks, in all.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);
const EARLY_ROUND_BYTES: usize = 512 << 10;
/// While this much is staged, further requests are appended directly. No other budget covers the requests of closed connections.
const MAX_STAGED_REQUESTS: usize = 16_384;
const MAX_STAGED_BYTES: usize = 64 << 20;
/// How much of the next batch is prefetched. The CPU continues a longer one by itself.
const PREFETCHED_BYTES: usize = 1536;

/// The staged requests of a node.
pub(crate) struct Stage {
    context: Arc<NodeContext>,
    hosted: Arc<HostedPartitions>,
    space: Arc<DiskSpaces>,
    waiting: Mutex<Waiting>,
    /// Rounds run one at a time, to keep the order.
    round: Mutex<()>,
}

#[derive(Default)]
struct Waiting {
    requests: Vec<Arc<Request>>,
    /// The size of the batches that were staged since the last round.
    bytes: usize,
    /// The calls of [`Stage::return_if_stalled`] that found requests, since the last round.
    checks: u32,
}

impl Waiting {
    fn has_room(&self) -> bool {
        self.checks < STALLED_CHECKS && self.requests.len() < MAX_STAGED_REQUESTS && self.bytes < MAX_STAGED_BYTES
    }
}

/// After this many checks without a round, the flusher counts as stalled.
const STALLED_CHECKS: u32 = 2;

/// A batch in a round.
struct Member {
    /// The topic's number in the round, followed by the partition's index.
    partition: u64,
    request: u32,
    batch: u32,
}

/// The placed batches of a round, until they are committed.
struct Round {
    requests: Vec<Arc<Request>>,
    members: Vec<Member>,
    /// For each partition, its placed members and where they end.
    groups: Vec<(Range<usize>, BatchEnd)>,
    partitions: Arc<[Arc<Partition>]>,
}

impl Node {
    /// Whether batches for this partition's topic can be staged.
    pub fn has_rounds_for(&self, partition: &Partition) -> bool {
        partition.dir().ring.is_active() && partition.takes_rounds() && partition.commit_meets_min_isr()
    }

    /// Queues the batches of a request for the next round. There must be at least one, none transactional, and the lane must have
    /// [allowed it](Lane::begin_request).
    pub fn stage(&self, lane: &Arc<Lane>, batches: Vec<StagedBatch>) -> Staged {
        let bytes: usize = batches.iter().map(|it| it.batch.bytes.len()).sum();
        let (ticket, request) = (lane.issue(), Arc::new(Request::new(lane.clone(), batches)));
        let mut waiting = self.stage.waiting.lock();
        let (has_room, is_first) = (waiting.has_room(), waiting.requests.is_empty());
        if has_room {
            waiting.requests.push(request.clone());
            waiting.bytes += bytes;
        }
        let is_round_due = has_room && waiting.bytes >= EARLY_ROUND_BYTES;
        drop(waiting);
        match has_room {
            true => self.flusher.on_staged(is_first),
            false => request.interrupt(),
        }
        if is_round_due {
            self.run_early_round();
        }
        Staged { request, ticket }
    }

    /// Does nothing while another round runs.
    fn run_early_round(&self) {
        if let Some(only_round) = self.stage.round.try_lock() {
            for partition in self.stage.run_round(only_round).iter() {
                self.flusher.push(partition, Urgency::Now);
            }
        }
    }
}

impl Stage {
    pub(crate) fn new(context: Arc<NodeContext>, hosted: Arc<HostedPartitions>, space: Arc<DiskSpaces>) -> Self {
        Stage {
            context,
            hosted,
            space,
            waiting: Mutex::default(),
            round: Mutex::default(),
        }
    }

    /// Returns the staged requests to their clients if no round has run since the last call. On a hung disk they would neither reach
    /// other disks, nor be redirected to another node.
    pub(crate) fn return_if_stalled(&self) {
        let mut waiting = self.waiting.lock();
        waiting.checks += u32::from(!waiting.requests.is_empty());
        if waiting.checks >= STALLED_CHECKS {
            waiting.requests.drain(..).for_each(|request| request.interrupt());
        }
    }

    /// Appends a partition's batches, the first `len` of the round's remaining `members`, up to the first declined one. Returns how
    /// many, and where they end.
    fn append_group(
        &self,
        (partition, number): (&Partition, usize),
        (members, len): (&[Member], usize),
        batches: &mut [Vec<StagedBatch>],
        (now_ms, lock_deadline): (i64, Instant),
    ) -> Option<(usize, BatchEnd)> {
        self.space.check_room(partition).ok()?;
        let mut appender = partition.begin_round(lock_deadline)?;
        let (log_start_offset, mut placed, mut bytes) = (partition.log_start_offset(), None, 0);
        for (count, member) in (1..).zip(&members[..len]) {
            prefetch_batches(&members[count..], batches);
            let staged = &mut batches[member.request as usize][member.batch as usize];
            let Some((base_offset, end)) = appender.append(&staged.batch, now_ms) else {
                break;
            };
            staged.placed = Some(Placed {
                base_offset,
                end,
                log_start_offset,
                partition: number,
            });
            (placed, bytes) = (Some((count, end)), bytes + staged.batch.bytes.len());
        }
        appender.finish();
        self.space.of_partition(partition).consume(bytes);
        placed
    }

    /// Appends the staged batches, and returns their partitions.
    fn run_round(&self, _only_round: MutexGuard<'_, ()>) -> Arc<[Arc<Partition>]> {
        let mut requests = std::mem::take(&mut *self.waiting.lock()).requests;
        if requests.is_empty() {
            return Arc::default();
        }
        let mut batches = Vec::with_capacity(requests.len());
        requests.retain(|request| request.take().map(|taken| batches.push(taken)).is_some());
        let members = sorted_members(&batches);
        let topics = self.hosted.topics.load_full();
        let times = (self.context.clock.wall_ms(), Instant::now() + LOCK_TIMEOUT);
        let (mut partitions, mut groups, mut start) = (Vec::new(), Vec::new(), 0);
        for group in members.chunk_by(|a, b| a.partition == b.partition) {
            let id: GroupId = batches[group[0].request as usize][group[0].batch as usize].partition;
            if let Some(partition) = topics.partition(id)
                && let Some((count, end)) = self.append_group(
                    (partition, partitions.len()),
                    (&members[start..], group.len()),
                    &mut batches,
                    times,
                )
            {
                partitions.push(partition.clone());
                groups.push((start..start + count, end));
            }
            start += group.len();
        }
        let partitions: Arc<[_]> = partitions.into();
        for (request, batches) in requests.iter().zip(batches) {
            request.put_back(batches, partitions.clone());
        }
        let round = Arc::new(Round {
            requests,
            members,
            groups,
            partitions: partitions.clone(),
        });
        for (number, (partition, (_, end))) in partitions.iter().zip(&round.groups).enumerate() {
            partition.listen_for_commit(*end, round.clone(), number);
        }
        partitions
    }
}

impl RoundSource for Stage {
    fn append_round(&self) -> Arc<[Arc<Partition>]> {
        self.run_round(self.round.lock())
    }
}

impl CommitListener for Round {
    fn decided(&self, group: usize, outcome: Committed) {
        let is_committed = outcome == Committed::Yes && self.partitions[group].commit_meets_min_isr();
        for member in &self.members[self.groups[group].0.clone()] {
            self.requests[member.request as usize].decide(is_committed);
        }
    }
}

/// Other threads have staged these batches, a while ago. The bytes of one can be found only after its header was loaded.
fn prefetch_batches(next: &[Member], batches: &[Vec<StagedBatch>]) {
    let staged = |member: &Member| &batches[member.request as usize][member.batch as usize];
    if let Some(later) = next.get(2).map(staged) {
        prefetch(std::ptr::from_ref(later).cast(), size_of::<StagedBatch>());
    }
    if let Some(StagedBatch { batch, .. }) = next.first().map(staged) {
        prefetch(batch.bytes.as_ptr(), batch.bytes.len().min(PREFETCHED_BYTES));
    }
}

/// Sorted by partition, and then by arrival.
fn sorted_members(batches: &[Vec<StagedBatch>]) -> Vec<Member> {
    let mut members = Vec::with_capacity(batches.iter().map(Vec::len).sum());
    let (mut numbers, mut last) = (BTreeMap::<Uuid, u64>::new(), None);
    for (request, of_request) in (0..).zip(batches) {
        for (batch, StagedBatch { partition, .. }) in (0..).zip(of_request) {
            let (_, topic) = last.filter(|(id, _)| *id == partition.topic_id).unwrap_or_else(|| {
                let next = numbers.len() as u64;
                (partition.topic_id, *numbers.entry(partition.topic_id).or_insert(next))
            });
            last = Some((partition.topic_id, topic));
            members.push(Member {
                partition: topic << 32 | u64::from(partition.partition.cast_unsigned()),
                request,
                batch,
            });
        }
    }
    members.sort_unstable_by_key(|it| {
        u128::from(it.partition) << 64 | u128::from(it.request) << 32 | u128::from(it.batch)
    });
    members
}
