//! Linearizable reads: a reader waits until this replica has everything that was acknowledged before the read began.
//!
//! Readers that arrive during a ReadIndex round share the next one
//! ([`Replica::begin_reading`](consensus::Replica::begin_reading)).

use std::sync::Arc;

use parking_lot::Mutex;
use storage::planted::Bug;
use tokio::sync::oneshot;

use super::Partition;

/// A new round starts if a reader has waited longer than this, since the last round may be lost.
const RETRY_TICKS: u32 = 1;
/// After this many ticks, a read fails for lack of a leader.
const TIMEOUT_TICKS: u32 = 200;

/// The waiting readers. Dropping a reader fails its read.
#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<PendingRead>,
    /// The number of the last round started.
    started: u64,
    completed: u64,
}

#[derive(Debug)]
struct PendingRead {
    /// The first round that starts after this read was requested.
    round: u64,
    ticks: u32,
    /// If set, the read succeeds only if this replica is still the leader in this epoch.
    leader_epoch: Option<i32>,
    sender: oneshot::Sender<()>,
}

impl Queue {
    fn push(&mut self, leader_epoch: Option<i32>, sender: oneshot::Sender<()>) {
        self.waiting.push(PendingRead {
            round: self.started + 1,
            ticks: 0,
            leader_epoch,
            sender,
        });
    }

    /// Starts a round and returns its number, if readers are waiting and none is running.
    fn next_round(&mut self) -> Option<u64> {
        let is_due = self.started == self.completed && !self.waiting.is_empty();
        is_due.then(|| self.begin_round())
    }

    fn begin_round(&mut self) -> u64 {
        self.started += 1;
        self.started
    }

    /// Completes a round, releasing the readers that arrived before it started. `leader_epoch` is this replica's
    /// current one.
    fn complete_round(&mut self, round: u64, leader_epoch: Option<i32>) {
        self.completed = self.completed.max(round);
        let ready = self.waiting.extract_if(.., |reader| reader.round <= round);
        for reader in ready.filter(|reader| reader.leader_epoch.is_none() || reader.leader_epoch == leader_epoch) {
            // The reader may have been cancelled.
            let _ = reader.sender.send(());
        }
    }

    /// Ages the readers by one Raft tick. Returns a new round to start if the last one may be lost.
    fn tick(&mut self) -> Option<u64> {
        self.waiting.iter_mut().for_each(|reader| reader.ticks += 1);
        self.waiting
            .retain(|reader| reader.ticks < TIMEOUT_TICKS && !reader.sender.is_closed());
        let is_lost = self.waiting.iter().any(|reader| reader.ticks > RETRY_TICKS);
        is_lost.then(|| self.begin_round())
    }
}

/// The readers of one partition.
#[derive(Debug, Default)]
pub(super) struct PendingReads(Mutex<Queue>);

impl PendingReads {
    /// Fails all waiting reads.
    pub(super) fn fail(&self) {
        self.0.lock().waiting.clear();
    }

    /// Completes a round. Returns whether readers are waiting for the next.
    pub(super) fn complete_round(&self, round: u64, leader_epoch: Option<i32>) -> bool {
        let mut queue = self.0.lock();
        queue.complete_round(round, leader_epoch);
        !queue.waiting.is_empty()
    }
}

impl Partition {
    /// ReadIndex: resolves when this replica has committed everything that any replica acknowledged before the call.
    /// `None` on a sole voter: no wait needed. Fails if no leader has a majority, or the partition is out of service.
    pub fn readable(self: &Arc<Self>) -> Option<oneshot::Receiver<()>> {
        if !self.may_be_replicated() || self.lock_replica().is_sole_leader() {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        if !self.is_failed() {
            self.replication.reads.0.lock().push(None, sender);
            self.start_next_read();
        }
        Some(receiver)
    }

    /// Resolves when a majority confirms that this node was the leader at the time of the call; fails if it was
    /// deposed. Call it between reading and responding. Without a majority it keeps waiting, so use a timeout.
    pub fn confirm_lead(&self) -> oneshot::Receiver<()> {
        match self.leader_epoch() {
            // An unreplicated partition can have no other leader.
            None if !self.may_be_replicated() => self.confirm_lead_in(0),
            Some(epoch) => self.confirm_lead_in(epoch),
            None => oneshot::channel().1,
        }
    }

    /// Like [`Partition::confirm_lead`], for a result that was read in `epoch`, which may have ended.
    pub fn confirm_lead_in(&self, epoch: i32) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        if !self.may_be_replicated() || Bug::DeposedCoordinatorAnswers.is_planted() {
            _ = sender.send(());
        } else if self.leader_epoch() == Some(epoch) {
            self.replication.reads.0.lock().push(Some(epoch), sender);
            self.start_next_read();
        }
        receiver
    }

    /// Starts the next ReadIndex round if readers are waiting.
    pub(super) fn start_next_read(&self) {
        let next = self.replication.reads.0.lock().next_round();
        self.begin_read_index_round(next);
    }

    /// Retries and expires pending reads. Call on every Raft tick.
    pub(super) fn tick_reads(&self) {
        let next = self.replication.reads.0.lock().tick();
        self.begin_read_index_round(next);
    }

    fn begin_read_index_round(&self, round: Option<u64>) {
        if let Some(round) = round {
            self.with_replica(|replica| replica.begin_reading(round));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_read(queue: &mut Queue) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        queue.push(None, sender);
        receiver
    }

    #[test]
    fn read_during_a_round_waits_for_the_next_round() {
        let mut queue = Queue::default();
        let mut first = request_read(&mut queue);
        assert_eq!(queue.next_round(), Some(1));
        let (mut second, mut third) = (request_read(&mut queue), request_read(&mut queue));
        assert_eq!(queue.next_round(), None);
        queue.complete_round(1, None);
        assert_eq!(first.try_recv(), Ok(()));
        assert!(second.try_recv().is_err() && third.try_recv().is_err());
        assert_eq!(queue.next_round(), Some(2));
        queue.complete_round(2, None);
        assert_eq!((second.try_recv(), third.try_recv()), (Ok(()), Ok(())));
        assert_eq!(queue.next_round(), None);
    }

    #[test]
    fn leadership_confirmation_fails_for_stale_epoch() {
        let mut queue = Queue::default();
        let mut confirm = |epoch| {
            let (sender, receiver) = oneshot::channel();
            queue.push(Some(epoch), sender);
            receiver
        };
        let (mut old, mut now) = (confirm(4), confirm(6));
        assert_eq!(queue.next_round(), Some(1));
        queue.complete_round(1, Some(6));
        assert_eq!(
            (old.try_recv(), now.try_recv()),
            (Err(oneshot::error::TryRecvError::Closed), Ok(()))
        );
    }

    #[test]
    fn retries_lost_round_and_eventually_times_out() {
        let mut queue = Queue::default();
        let mut receiver = request_read(&mut queue);
        assert_eq!(queue.next_round(), Some(1));
        let begun = (0..=RETRY_TICKS).filter_map(|_| queue.tick()).collect::<Vec<_>>();
        assert_eq!(begun, [2]);
        // A response to either round releases the reader.
        queue.complete_round(1, None);
        assert_eq!(receiver.try_recv(), Ok(()));
        let mut receiver = request_read(&mut queue);
        assert_eq!(queue.next_round(), None, "the second is still under way");
        queue.complete_round(2, None);
        assert_eq!(queue.next_round(), Some(3));
        (0..TIMEOUT_TICKS).for_each(|_| _ = queue.tick());
        assert_eq!(receiver.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
