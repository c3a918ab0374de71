//! A staged request, which its client's task and a round share.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Poll, Waker};

use consensus::BatchEnd;
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::planted::Bug;
use storage::record_batch::ProducedBatch;

use super::lane::{Lane, Ticket};
use crate::store::partition::Partition;

/// A validated batch of a staged request.
#[derive(Debug)]
pub struct StagedBatch {
    pub partition: GroupId,
    pub batch: ProducedBatch,
    /// `None` unless a round has appended it.
    pub placed: Option<Placed>,
}

/// Where a round has appended a batch.
#[derive(Debug, Clone, Copy)]
pub struct Placed {
    pub base_offset: i64,
    pub end: BatchEnd,
    pub log_start_offset: i64,
    /// An index into [`RoundOutcome::partitions`].
    pub partition: usize,
}

/// What has become of a staged request.
#[derive(Debug, Default)]
pub struct RoundOutcome {
    /// In their original order. The caller appends those that are not placed.
    pub batches: Vec<StagedBatch>,
    pub partitions: Arc<[Arc<Partition>]>,
    /// All batches are placed, committed, and on `min.insync.replicas` replicas. Otherwise each needs a [`Commit`](crate::Commit).
    pub is_committed: bool,
}

/// A request that waits for a round.
#[derive(Debug)]
pub struct Staged {
    pub(super) request: Arc<Request>,
    pub(super) ticket: Ticket,
}

#[derive(Debug)]
pub(super) struct Request {
    lane: Arc<Lane>,
    state: Mutex<State>,
    /// The batches whose commit is not known yet.
    undecided: AtomicUsize,
    /// The client takes the request back as soon as no round holds it.
    is_interrupted: AtomicBool,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    outcome: RoundOutcome,
    waker: Option<Waker>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Waiting,
    InRound,
    Returned,
}

impl Staged {
    /// Resolves when the request is committed or needs its client, and all earlier requests of its lane are settled.
    pub async fn finished(&self) {
        let request = &self.request;
        let finished = poll_fn(|cx| {
            let mut state = request.state.lock();
            let is_finished = request.is_interrupted.load(Acquire) || request.undecided.load(Acquire) == 0;
            if state.phase == Phase::Returned && is_finished {
                return Poll::Ready(());
            }
            state.waker = Some(cx.waker().clone());
            Poll::Pending
        });
        finished.await;
        self.ticket.turn().await;
    }

    /// Lets [`Staged::finished`] resolve without waiting for a round or a commit.
    pub fn interrupt(&self) {
        self.request.interrupt();
    }

    /// Call after [`Staged::finished`].
    pub fn into_outcome(self) -> (RoundOutcome, Ticket) {
        let mut outcome = std::mem::take(&mut self.request.state.lock().outcome);
        outcome.is_committed = !self.request.is_interrupted.load(Acquire);
        (outcome, self.ticket)
    }
}

impl Request {
    pub(super) fn new(lane: Arc<Lane>, batches: Vec<StagedBatch>) -> Self {
        Request {
            lane,
            undecided: batches.len().into(),
            is_interrupted: false.into(),
            state: Mutex::new(State {
                phase: Phase::Waiting,
                outcome: RoundOutcome {
                    batches,
                    ..RoundOutcome::default()
                },
                waker: None,
            }),
        }
    }

    /// Takes the batches for a round, unless they must be appended directly.
    pub(super) fn take(&self) -> Option<Vec<StagedBatch>> {
        if self.lane.is_declined() && !Bug::RoundOvertakesDeclined.is_planted() {
            self.interrupt();
        }
        let mut state = self.state.lock();
        (state.phase == Phase::Waiting).then(|| {
            state.phase = Phase::InRound;
            std::mem::take(&mut state.outcome.batches)
        })
    }

    /// Returns the batches from a round, before any commit is reported.
    pub(super) fn put_back(&self, batches: Vec<StagedBatch>, partitions: Arc<[Arc<Partition>]>) {
        let is_complete = batches.iter().all(|it| it.placed.is_some());
        if !is_complete {
            self.lane.decline();
            self.is_interrupted.store(true, Release);
        }
        let mut state = self.state.lock();
        (state.outcome.batches, state.outcome.partitions) = (batches, partitions);
        state.phase = Phase::Returned;
        drop(state);
        if self.is_interrupted.load(Acquire) {
            self.wake();
        }
    }

    /// Reports the outcome of one placed batch.
    pub(super) fn decide(&self, is_committed: bool) {
        if !is_committed {
            self.interrupt();
        } else if self.undecided.fetch_sub(1, AcqRel) == 1 {
            self.wake();
        }
    }

    pub(super) fn interrupt(&self) {
        self.is_interrupted.store(true, Release);
        let mut state = self.state.lock();
        if state.phase == Phase::Waiting {
            // A round that finds this request gone must see that it may not take the next one.
            self.lane.decline();
            state.phase = Phase::Returned;
        }
        drop(state);
        self.wake();
    }

    fn wake(&self) {
        let waker = self.state.lock().waker.take();
        waker.into_iter().for_each(Waker::wake);
    }
}
