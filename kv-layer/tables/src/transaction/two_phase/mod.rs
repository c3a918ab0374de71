//! Two-phase commit over partitions that several nodes lead.
//!
//! The leader of `__table_commits` is the [`coordinator`]. It asks the partition leaders in the order of their ids,
//! which prevents deadlocks. Each [`participant`] validates its part, locks what is read and written, and votes after
//! all earlier records are durable. The coordinator then commits the rows to `__table_commits`, which is the commit
//! point. Each participant appends its rows and releases its locks, and the decision is deleted.
//!
//! Locks are in memory only. A new leader therefore serves no request before its [`fence`]: the coordinator aborts all
//! undecided transactions that have asked the partition, and returns the committed rows that it may lack. Undecided
//! transactions are in memory too, and end with the coordinator's epoch, so a participant asks whether old locks are
//! still needed ([`maintenance`]). Neither fences nor aborts are logged.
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

use crate::rpc::{PartResponse, Request, Response, Transaction, unexpected_response};
use crate::runtime::Task;
use crate::store::Blob;
use crate::table::{Cluster, DECISION_LOG_PARTITION, Participant};
use crate::write::PartitionGate;

impl Cluster {
    pub(crate) fn handle(self: Arc<Self>, request: Request) -> Task<Result<Response>> {
        Box::pin(async move {
            match request {
                Request::MayBegin => self.handle_may_begin(),
                Request::HasBegun => self.handle_has_begun(),
                Request::Commit(transaction) => self.coordinate(&transaction).await.map(Response::Done),
                Request::Fence(id) => self.handle_fence(id.into()).await.map(Response::Owed),
                Request::IsNeeded(id, txn_id) => self.needs_locks(id.into(), txn_id).await.map(Response::Is),
                Request::Standing => self.pending_offsets().await.map(Response::Standing),
                Request::Vote(part, txn_id) => self.vote(&part, txn_id).await.map(Response::Vote),
                Request::Finish(id, txn_id, from) => self
                    .write_committed_rows(id.into(), txn_id, from)
                    .await
                    .map(Response::At),
                Request::LetGo(id, txn_id) => Ok(Response::Is(self.participant(id.into())?.release(txn_id))),
                Request::Released(id, key) => self.await_locks(id.into(), key.as_deref()).await.map(Response::Epoch),
                Request::EndRows(id, key) => self.expire_rows(id.into(), key.as_deref()).await,
                Request::Get(id, key) => self.handle_get(id.into(), &key).await.map(Response::Row),
                Request::StoredValue(id, key) => {
                    let value = self.table_by_id(id.into()).await?.stored_value(&key)?;
                    Ok(Response::StoredValue(value.map(Blob)))
                }
                Request::Values(id, query) => self
                    .handle_unique_value_query(id.into(), &query)
                    .await
                    .map(Response::Values),
                Request::Earlier(id, writes) => self
                    .handle_earlier_attempts(id.into(), writes)
                    .await
                    .map(Response::Earlier),
                Request::Survey(id, index, step) => {
                    let table = self.table_by_id(id.into()).await?;
                    table.handle_scan_step(&index, step).await.map(Response::Survey)
                }
                Request::Duplicates(id, index) => {
                    let table = self.table_by_id(id.into()).await?;
                    table.duplicates_of(&index.parse()?).await.map(Response::Duplicates)
                }
            }
        })
    }

    pub(crate) fn participant_of(self: &Arc<Self>, partition: &Arc<Partition>) -> Arc<Participant> {
        self.is_two_phase_enabled();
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

    /// Sends a transaction to the coordinator, which commits all parts or none. Returns the outcome of each part.
    pub(crate) async fn commit(self: &Arc<Self>, transaction: Transaction) -> Result<Vec<PartResponse>> {
        self.ensure_decision_log().await?;
        let (count, request) = (transaction.shares.len(), Request::Commit(transaction));
        match self.call_with_retries(DECISION_LOG_PARTITION, &request).await? {
            Response::Done(done) if done.len() == count => Ok(done),
            Response::Done(_) => Err(Error::Elsewhere("a table was just created: retry".to_owned())),
            _ => Err(unexpected_response()),
        }
    }
}

impl Participant {
    /// Creates the participant, and installs a gate so that producers wait for its fence.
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
