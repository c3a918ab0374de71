//! The context of a request on the node that serves it.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use consensus::{Append, AppendError, CommitStatus};
use kafka_protocol::ResponseError;
use node::{Commit, Partition};
use storage::record_batch::{Admitted, BatchHeader, ProducedBatch};
use tokio::sync::oneshot::{self, error::TryRecvError};
use weir_coordinator::coordinator::Coordinator;
use weir_coordinator::error_codes::of_append;
use weir_coordinator::machine::Machine;

use super::broker::SimulatedBroker;
use super::executor::{Host, Stage, TopicPartition};

/// How long a handler waits for a commit or for a coordinator's response.
const HANDLER_TIMEOUT_MS: u64 = 2_000;

/// Gives a request's task access to its node. The task is dropped when the node stops.
pub(super) struct Handler<'a, L> {
    pub(super) stage: &'a Rc<Stage<L>>,
    pub(super) id: i32,
}

impl<L> Handler<'_, L> {
    /// Appends a batch without verification, and returns its offset once it is committed.
    pub(super) async fn append(&self, tp: &TopicPartition, batch: Bytes) -> Result<i64, ResponseError> {
        let mut batch = ProducedBatch::new(BatchHeader::parse(&batch).expect("a batch"), batch);
        batch.admitted = Admitted::Unchecked;
        let partition = self.partition(tp)?;
        let appended = self.host().node.append_awaited(&partition, &batch);
        self.await_commit(&partition, appended).await
    }

    /// Waits until the batch is committed, and returns its base offset.
    pub(super) async fn await_commit(
        &self,
        partition: &Arc<Partition>,
        appended: Result<Append, AppendError>,
    ) -> Result<i64, ResponseError> {
        let appended = appended.map_err(|error| of_append(&error))?;
        let end = appended.end();
        // Creating a `Commit` requests a prompt flush.
        drop(Commit::new(partition.clone(), end));
        let commit_status =
            || Some(partition.commit_status(end)).filter(|commit_status| *commit_status != CommitStatus::Open);
        match (self.stage.within(HANDLER_TIMEOUT_MS, commit_status).await, appended) {
            (Some(CommitStatus::Committed), Append::Written(written)) => Ok(written.header.base_offset),
            (Some(CommitStatus::Committed), Append::Duplicate { base_offset, .. }) => Ok(base_offset),
            _ => Err(ResponseError::NotLeaderOrFollower),
        }
    }

    pub(super) async fn confirm<M: Machine>(&self, coordinator: &Coordinator<M>) -> Result<(), ResponseError> {
        self.await_response(coordinator.confirm()).await
    }

    pub(super) async fn await_response<T>(&self, mut response: oneshot::Receiver<T>) -> Result<T, ResponseError> {
        let poll = || match response.try_recv() {
            Err(TryRecvError::Empty) => None,
            response => Some(response.ok()),
        };
        let response = self.stage.within(HANDLER_TIMEOUT_MS, poll).await;
        response.flatten().ok_or(ResponseError::NotCoordinator)
    }

    pub(super) fn partition(&self, tp: &TopicPartition) -> Result<Arc<Partition>, ResponseError> {
        self.host().partition(tp).ok_or(ResponseError::NotLeaderOrFollower)
    }

    pub(super) fn broker(&self) -> Arc<SimulatedBroker> {
        self.stage.brokers.borrow()[&self.id].clone()
    }

    pub(super) fn host(&self) -> Host {
        self.stage.host(self.id).expect("a task ends with its node")
    }
}

/// Converts a Kafka error code to a `Result`.
pub(super) fn result_of(code: i16) -> Result<(), ResponseError> {
    ResponseError::try_from_code(code).map_or(Ok(()), Err)
}
