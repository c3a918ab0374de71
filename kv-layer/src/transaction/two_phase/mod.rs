//! Two-phase commit over partitions that several nodes lead.
//!
//! The leader of `__table_commits` is the [`coordinator`] , or *decider*. It asks the partition leaders in the
//! order of their ids, which prevents deadlocks. Each [`participant`] validates its part, locks what is read and written, and votes
//! after all earlier records are durable. The coordinator then commits the rows to `__table_commits`, which is the commit point. Each
//! participant appends its rows and releases its locks, and the decision is deleted.
//!
//! Locks are in memory only. A new leader therefore serves nobody before its [`fence`]: the coordinator aborts all undecided
//! transactions that have asked the partition, and returns the rows that it is owed. Undecided transactions are in memory too, and end
//! with the coordinator's epoch, so a participant asks whether old locks are still needed ([`maintenance`]). Neither fences nor aborts
//! are logged.
//!
//! Invariants:
//! - from a valid vote until its rows are committed, nobody writes what the part reads or writes, and nobody reads what it writes, on
//!   any replica ([`read_barrier`]);
//! - no replica compacts a log from the offset where rows of a pending decision may be, because a fence looks for them there;
//! - before a cluster's first such transaction nothing is fenced and no reader asks for locks. That transaction waits until every node
//!   does both ([`bootstrap`]).

mod bootstrap;
mod coordinator;
mod fence;
mod maintenance;
mod participant;
mod read_barrier;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Error, Result};
use node::Partition;
use parking_lot::Mutex;
use storage::journal::GroupId;

use crate::rpc::{PartResponse, Request, Response, Transaction, unexpected};
use crate::runtime::Task;
use crate::table::{Cluster, DECISIONS, Participant};
use crate::write::PartitionGate;

impl Cluster {
    pub(crate) fn answer(self: Arc<Self>, request: Request) -> Task<Result<Response>> {
        Box::pin(async move {
            match request {
                Request::MayBegin => self.may_begin(),
                Request::HasBegun => self.has_begun(),
                Request::Commit(transaction) => self.carry_out(&transaction).await.map(Response::Done),
                Request::Fence(id) => self.note_fence(id.into()).await.map(Response::Owed),
                Request::IsNeeded(id, mark) => self.is_needed(id.into(), mark).await.map(Response::Is),
                Request::Standing => self.standing_from().await.map(Response::Standing),
                Request::Vote(share, mark) => self.vote(&share, mark).await.map(Response::Vote),
                Request::Finish(id, mark, from) => self.finish(id.into(), mark, from).await.map(Response::At),
                Request::LetGo(id, mark) => Ok(Response::Is(self.participant(id.into())?.let_go(mark))),
                Request::Released(id, key) => self.released(id.into(), key.as_deref()).await.map(Response::Epoch),
                Request::EndRows(id, key) => self.end_rows(id.into(), key.as_deref()).await,
                Request::Get(id, key) => self.get_here(id.into(), &key).await.map(Response::Row),
                Request::Values(id, sought) => self.look_here(id.into(), &sought).await.map(Response::Values),
                Request::Earlier(id, writes) => self.earlier_here(id.into(), writes).await.map(Response::Earlier),
                Request::Survey(id, index, step) => {
                    let table = self.table(&self.partition(id.into())?).await?;
                    table.survey_as_leader(&index, step).await.map(Response::Survey)
                }
            }
        })
    }

    pub(crate) fn participant_of(self: &Arc<Self>, partition: &Arc<Partition>) -> Arc<Participant> {
        self.is_in_use();
        let mut participants = self.participants.lock();
        let participant = participants.entry((partition.id, Arc::as_ptr(partition).addr()));
        let participant = participant.or_insert_with(|| {
            if self.is_in_use.load(Ordering::Acquire) {
                partition.keep_uncleaned(Some(0));
            }
            Participant::new(self, partition)
        });
        participant.clone()
    }

    fn participant(self: &Arc<Self>, id: GroupId) -> Result<Arc<Participant>> {
        Ok(self.participant_of(&self.partition(id)?))
    }

    /// Does all that the shares say, or nothing where something does not hold. Answers what has become of each.
    pub(crate) async fn commit(self: &Arc<Self>, transaction: Transaction) -> Result<Vec<PartResponse>> {
        self.begin().await?;
        let (count, request) = (transaction.shares.len(), Request::Commit(transaction));
        match self.retry(|| self.ask_leader(DECISIONS, &request)).await? {
            Response::Done(done) if done.len() == count => Ok(done),
            Response::Done(_) => Err(Error::Elsewhere("a table was just created: retry".to_owned())),
            _ => Err(unexpected()),
        }
    }
}

impl Participant {
    /// Producers pass it from now on.
    pub(super) fn new(cluster: &Arc<Cluster>, partition: &Arc<Partition>) -> Arc<Self> {
        let participant = Arc::new(Participant {
            cluster: Arc::downgrade(cluster),
            partition: partition.clone(),
            state: Mutex::default(),
        });
        partition.set_gate(Some(PartitionGate::without_table(&participant)));
        participant
    }
}
