//! Sends a request to the leader of a partition, which may be this node.
//!
//! Here [`Error::Elsewhere`] means that the request had no effect and can be retried.

mod message;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{Either, select};
use model::{Error, Result};
use storage::journal::GroupId;
use tokio::sync::oneshot;

use crate::store::{Blob, EarlierAttempt, ValuePosition, ValueQuery, ValueStatus, WriteId, WriterPriority};
use crate::table::{Cluster, RpcError, leader_of};

pub(crate) use message::{
    DuplicateScanReply, DuplicateScanStep, FoundRow, PartRequest, PartResponse, PartitionId, Request, Response,
    Transaction, Vote, WriteRequest, unexpected_response,
};

/// How long a request is retried while its partition has no leader. The gateways' timeout is longer.
pub(crate) const REQUEST_TIMEOUT_MS: u64 = 20_000;

const RETRY_BACKOFF_MS: u64 = 20;
/// How often a pending request checks that its target is still the leader.
const LEADER_CHECK_MS: u64 = 100;
/// The extra wait for a coordinator that has lost its leadership or timed out: it may be about to report the outcome.
const COORDINATOR_GRACE_MS: u64 = 3_000;

impl Cluster {
    /// Retries an operation after [`Error::Elsewhere`], for up to [`REQUEST_TIMEOUT_MS`].
    pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(&self, mut try_once: impl FnMut() -> F) -> Result<T> {
        let until = self.now_ms() + REQUEST_TIMEOUT_MS;
        loop {
            match try_once().await {
                Err(Error::Elsewhere(reason)) if self.now_ms() >= until => return Err(Error::Unavailable(reason)),
                Err(Error::Elsewhere(_)) => {}
                done => return done,
            }
            self.network.pause(RETRY_BACKOFF_MS).await;
        }
    }

    pub(crate) async fn call_with_retries(self: &Arc<Self>, id: GroupId, request: &Request) -> Result<Response> {
        self.retry(|| self.call_leader(id, request)).await
    }

    /// Sends one request to the partition's leader, and waits for the response while that node remains the leader.
    pub(crate) async fn call_leader(self: &Arc<Self>, id: GroupId, request: &Request) -> Result<Response> {
        if self.node.is_deleted(id.topic_id) {
            return Err(Error::Unavailable("a table was just deleted".to_owned()));
        }
        let _running = self.tables()?;
        let current = || leader_of(&self.node, self.node.image().topic_by_id(id.topic_id)?, id.partition);
        let leader = current().ok_or_else(|| self.no_leader_error(id))?;
        match self.call(leader, request, || current() == Some(leader)).await {
            Ok(response) => response,
            Err(RpcError::NotAnswered) if !request.is_idempotent() => Err(in_doubt_error()),
            Err(_) => Err(self.no_leader_error(id)),
        }
    }

    /// Sends one request to a node, which may be this one, and waits for the response while `is_target` returns `true`.
    pub(crate) async fn call(
        self: &Arc<Self>,
        node: i32,
        request: &Request,
        is_target: impl Fn() -> bool,
    ) -> Result<Result<Response>, RpcError> {
        let answered = async {
            if node == self.node.meta().node_id {
                let (response, (sender, receiver)) = (self.clone().handle(request.clone()), oneshot::channel());
                self.network
                    .spawn(Box::pin(async move { _ = sender.send(response.await) }));
                return receiver.await.map_err(|_| RpcError::NotAnswered);
            }
            match request.encode() {
                Ok(bytes) => Ok(Response::decode(&self.network.request(node, bytes).await?)),
                Err(error) => Ok(Err(error)),
            }
        };
        let until = self.now_ms() + REQUEST_TIMEOUT_MS;
        let timeout = async {
            while is_target() && self.now_ms() < until {
                self.network.pause(LEADER_CHECK_MS).await;
            }
            if !request.is_idempotent() {
                self.network.pause(COORDINATOR_GRACE_MS).await;
            }
        };
        match select(pin!(answered), pin!(timeout)).await {
            Either::Left((response, _)) => response,
            Either::Right(_) => Err(RpcError::NotAnswered),
        }
    }

    /// Asks the leader of a partition whether earlier attempts have performed these writes.
    pub(crate) async fn fetch_earlier_attempts(
        self: &Arc<Self>,
        id: GroupId,
        writes: Vec<(Bytes, WriteId)>,
    ) -> Result<Vec<Option<EarlierAttempt>>> {
        let writes = writes.into_iter().map(|(key, write_id)| (Blob(key), write_id));
        let request = Request::Earlier(id.into(), writes.collect());
        match self.call_with_retries(id, &request).await? {
            Response::Earlier(found) => Ok(found),
            _ => Err(unexpected_response()),
        }
    }
}

pub(crate) fn in_doubt_error() -> Error {
    let reason = "lost the transaction coordinator; the whole transaction may have been done: check before you retry";
    Error::Unavailable(reason.to_owned())
}

/// Marks an error as retriable. Only for operations that wrote nothing or are idempotent.
pub(crate) fn into_retriable(error: Error) -> Error {
    match error {
        Error::Unavailable(reason) => Error::Elsewhere(reason),
        other => other,
    }
}

impl Cluster {
    /// Asks a partition which of these unique values are taken. `None` if a writer with this priority must back off.
    pub(crate) async fn query_unique_values(
        self: &Arc<Self>,
        id: GroupId,
        query: &ValueQuery,
        priority: Option<WriterPriority>,
    ) -> Result<Option<Vec<ValuePosition>>> {
        let request = &Request::Values(id.into(), query.clone());
        self.retry(|| async move {
            match self.call_leader(id, request).await? {
                Response::Values(ValueStatus::Taken(taken)) => Ok(Some(taken)),
                Response::Values(ValueStatus::Wanted(by)) if by < priority => Ok(None),
                Response::Values(ValueStatus::Wanted(_)) => Err(Error::Elsewhere(
                    "a concurrent write uses the same value in a unique index: retry".to_owned(),
                )),
                _ => Err(unexpected_response()),
            }
        })
        .await
    }
}
