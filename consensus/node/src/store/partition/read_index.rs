//! Linearizable reads: a reader waits until this replica has everything that was acknowledged before the read began.
//!
//! All who ask while a round is under way share the next one ([`Replica::begin_reading`](consensus::Replica::begin_reading)).

use std::sync::Arc;

use parking_lot::Mutex;
use storage::planted::{Bug, is_planted};
use tokio::sync::oneshot;

use super::Partition;

/// Who has waited for so many ticks has another round begun: the last one may be lost.
const PATIENT_TICKS: u32 = 1;
/// After so many he is told that nobody leads.
const MAX_TICKS: u32 = 200;

/// Those who wait. Dropped, they learn that nothing comes of it for now.
#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Reader>,
    /// The last round that was begun, and the last one that is over.
    begun: u64,
    over: u64,
}

#[derive(Debug)]
struct Reader {
    /// The first round that began after he had asked.
    round: u64,
    ticks: u32,
    /// The epoch in which this replica led when he read something: he asks whether it does still.
    leads: Option<i32>,
    tell: oneshot::Sender<()>,
}

impl Queue {
    fn join(&mut self, leads: Option<i32>, tell: oneshot::Sender<()>) {
        self.waiting.push(Reader {
            round: self.begun + 1,
            ticks: 0,
            leads,
            tell,
        });
    }

    /// The round that is to be begun now, if one is.
    fn next(&mut self) -> Option<u64> {
        let is_due = self.begun == self.over && !self.waiting.is_empty();
        is_due.then(|| self.begin())
    }

    fn begin(&mut self) -> u64 {
        self.begun += 1;
        self.begun
    }

    /// A round is over: who had asked before it began may read. `leads`: the epoch in which this replica leads now.
    fn end(&mut self, round: u64, leads: Option<i32>) {
        self.over = self.over.max(round);
        let ready = self.waiting.extract_if(.., |reader| reader.round <= round);
        for reader in ready.filter(|reader| reader.leads.is_none() || reader.leads == leads) {
            // He may be gone.
            let _ = reader.tell.send(());
        }
    }

    /// A tick of Raft's clock. Answers a round that is to be begun in place of one that may be lost.
    fn tick(&mut self) -> Option<u64> {
        self.waiting.iter_mut().for_each(|reader| reader.ticks += 1);
        self.waiting
            .retain(|reader| reader.ticks < MAX_TICKS && !reader.tell.is_closed());
        let is_lost = self.waiting.iter().any(|reader| reader.ticks > PATIENT_TICKS);
        is_lost.then(|| self.begin())
    }
}

/// The readers of one partition.
#[derive(Debug, Default)]
pub(super) struct Reads(Mutex<Queue>);

impl Reads {
    /// The partition is out of service.
    pub(super) fn fail(&self) {
        self.0.lock().waiting.clear();
    }

    /// A round is over; whether somebody waits for the next.
    pub(super) fn end(&self, round: u64, leads: Option<i32>) -> bool {
        let mut queue = self.0.lock();
        queue.end(round, leads);
        !queue.waiting.is_empty()
    }
}

impl Partition {
    /// Resolves once all is committed here that anybody may have been told of by now: by this replica or by another one. `None`: that is
    /// so already, for nobody else has a say. An error: no leader is followed by a majority, or the partition is out of service.
    pub fn readable(self: &Arc<Self>) -> Option<oneshot::Receiver<()>> {
        if !self.has_company() || self.lock_replica().leads_alone() {
            return None;
        }
        let (tell, told) = oneshot::channel();
        if !self.is_failed() {
            self.replication.reads.0.lock().join(None, tell);
            self.read_on();
        }
        Some(told)
    }

    /// Resolves once it is known that no other node led the partition at the moment of this call; an error if this one leads no
    /// longer. Call it when the answer is read, and send that afterwards. While no majority is there it waits: give it a limit.
    pub fn confirm_lead(&self) -> oneshot::Receiver<()> {
        match self.leader_epoch() {
            // Nobody else could lead.
            None if !self.has_company() => self.confirm_lead_in(0),
            Some(epoch) => self.confirm_lead_in(epoch),
            None => oneshot::channel().1,
        }
    }

    /// The same for who has read what he tells in this epoch, which may be over.
    pub fn confirm_lead_in(&self, epoch: i32) -> oneshot::Receiver<()> {
        let (tell, told) = oneshot::channel();
        if !self.has_company() || is_planted(Bug::DeposedCoordinatorAnswers) {
            _ = tell.send(());
        } else if self.leader_epoch() == Some(epoch) {
            self.replication.reads.0.lock().join(Some(epoch), tell);
            self.read_on();
        }
        told
    }

    /// Begins the next round, if somebody waits for one.
    pub(super) fn read_on(&self) {
        let next = self.replication.reads.0.lock().next();
        self.begin_reading(next);
    }

    /// A tick of Raft's clock.
    pub(super) fn tick_reads(&self) {
        let next = self.replication.reads.0.lock().tick();
        self.begin_reading(next);
    }

    fn begin_reading(&self, round: Option<u64>) {
        if let Some(round) = round {
            self.with_replica(|replica| replica.begin_reading(round));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(queue: &mut Queue) -> oneshot::Receiver<()> {
        let (tell, told) = oneshot::channel();
        queue.join(None, tell);
        told
    }

    #[test]
    fn who_asks_while_a_round_is_under_way_waits_for_the_next() {
        let mut queue = Queue::default();
        let mut first = ask(&mut queue);
        assert_eq!(queue.next(), Some(1));
        let (mut second, mut third) = (ask(&mut queue), ask(&mut queue));
        assert_eq!(queue.next(), None);
        queue.end(1, None);
        assert_eq!(first.try_recv(), Ok(()));
        assert!(second.try_recv().is_err() && third.try_recv().is_err());
        assert_eq!(queue.next(), Some(2));
        queue.end(2, None);
        assert_eq!((second.try_recv(), third.try_recv()), (Ok(()), Ok(())));
        assert_eq!(queue.next(), None);
    }

    #[test]
    fn who_asks_whether_this_replica_leads_still_is_told_of_no_other_lead() {
        let mut queue = Queue::default();
        let mut ask = |epoch| {
            let (tell, told) = oneshot::channel();
            queue.join(Some(epoch), tell);
            told
        };
        let (mut old, mut now) = (ask(4), ask(6));
        assert_eq!(queue.next(), Some(1));
        queue.end(1, Some(6));
        assert_eq!(
            (old.try_recv(), now.try_recv()),
            (Err(oneshot::error::TryRecvError::Closed), Ok(()))
        );
    }

    #[test]
    fn a_lost_round_is_begun_again_and_in_the_end_given_up() {
        let mut queue = Queue::default();
        let mut told = ask(&mut queue);
        assert_eq!(queue.next(), Some(1));
        let begun = (0..=PATIENT_TICKS).filter_map(|_| queue.tick()).collect::<Vec<_>>();
        assert_eq!(begun, [2]);
        // Either may be the one that was answered.
        queue.end(1, None);
        assert_eq!(told.try_recv(), Ok(()));
        let mut told = ask(&mut queue);
        assert_eq!(queue.next(), None, "the second is still under way");
        queue.end(2, None);
        assert_eq!(queue.next(), Some(3));
        (0..MAX_TICKS).for_each(|_| _ = queue.tick());
        assert_eq!(told.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
