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

use crate::store::{Blob, EarlierAttempt, Priority, ValuePosition, ValueQuery, ValueStatus, WriteId};
use crate::table::{Cluster, RpcError, leader_of};

pub(crate) use message::{
    FoundRow, PartRequest, PartResponse, PartitionId, Request, Response, SurveyReply, SurveyStep, Transaction, Vote,
    WriteRequest, unexpected,
};

/// So long something is tried for which a leader is missing, in milliseconds. Doors wait longer.
pub(crate) const REQUEST_TIMEOUT_MS: u64 = 20_000;

/// Between two tries, in milliseconds.
const AGAIN_MS: u64 = 20;
/// So often it is looked whether who was asked leads still.
const LOOK_MS: u64 = 100;
/// So long a decider is waited for that is none any more, or whose time is over: it may be about to tell what it has done.
const GRACE_MS: u64 = 3_000;

impl Cluster {
    /// Tries something until it is done, is refused, or the time is over.
    pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(&self, mut try_once: impl FnMut() -> F) -> Result<T> {
        let until = self.now_ms() + REQUEST_TIMEOUT_MS;
        loop {
            match try_once().await {
                Err(Error::Elsewhere(reason)) if self.now_ms() >= until => return Err(Error::Unavailable(reason)),
                Err(Error::Elsewhere(_)) => {}
                done => return done,
            }
            self.network.pause(AGAIN_MS).await;
        }
    }

    /// Asks the leader once, and waits as long as it is that.
    pub(crate) async fn ask_leader(self: &Arc<Self>, id: GroupId, request: &Request) -> Result<Response> {
        if self.node.is_deleted(id.topic_id) {
            return Err(Error::Unavailable("a table was just deleted".to_owned()));
        }
        let _running = self.tables()?;
        let current = || leader_of(&self.node, self.node.image().topic_by_id(id.topic_id)?, id.partition);
        let leader = current().ok_or_else(|| self.leaderless(id))?;
        match self.ask(leader, request, || current() == Some(leader)).await {
            Ok(answer) => answer,
            Err(RpcError::NotAnswered) if !request.is_repeatable() => Err(in_doubt()),
            Err(_) => Err(self.leaderless(id)),
        }
    }

    /// Asks a node once, which may be this one, and waits as long as it is the right one.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        node: i32,
        request: &Request,
        is_right: impl Fn() -> bool,
    ) -> Result<Result<Response>, RpcError> {
        let answered = async {
            if node == self.node.meta().node_id {
                let (answer, (tell, told)) = (self.clone().answer(request.clone()), oneshot::channel());
                self.network.spawn(Box::pin(async move { _ = tell.send(answer.await) }));
                return told.await.map_err(|_| RpcError::NotAnswered);
            }
            match request.encode() {
                Ok(bytes) => Ok(Response::decode(&self.network.ask(node, bytes).await?)),
                Err(error) => Ok(Err(error)),
            }
        };
        let until = self.now_ms() + REQUEST_TIMEOUT_MS;
        let given_up = async {
            while is_right() && self.now_ms() < until {
                self.network.pause(LOOK_MS).await;
            }
            if !request.is_repeatable() {
                self.network.pause(GRACE_MS).await;
            }
        };
        match select(pin!(answered), pin!(given_up)).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err(RpcError::NotAnswered),
        }
    }

    /// Asks the leader of a partition whether earlier attempts have performed these writes.
    pub(crate) async fn earlier(
        self: &Arc<Self>,
        id: GroupId,
        writes: Vec<(Bytes, WriteId)>,
    ) -> Result<Vec<Option<EarlierAttempt>>> {
        let writes = writes.into_iter().map(|(key, once)| (Blob(key), once));
        let request = Request::Earlier(id.into(), writes.collect());
        match self.retry(|| self.ask_leader(id, &request)).await? {
            Response::Earlier(found) => Ok(found),
            _ => Err(unexpected()),
        }
    }
}

pub(crate) fn in_doubt() -> Error {
    let reason = "lost the transaction coordinator; the whole transaction may have been done: check before you retry";
    Error::Unavailable(reason.to_owned())
}

/// An error of something that has written nothing, or can be done twice.
pub(crate) fn retriable(error: Error) -> Error {
    match error {
        Error::Unavailable(reason) => Error::Elsewhere(reason),
        other => other,
    }
}

impl Cluster {
    /// Those of these values that rows of a partition have. `None`: who asks with this rank has to give way.
    pub(crate) async fn ask_for_values(
        self: &Arc<Self>,
        id: GroupId,
        sought: &ValueQuery,
        rank: Option<Priority>,
    ) -> Result<Option<Vec<ValuePosition>>> {
        let request = &Request::Values(id.into(), sought.clone());
        self.retry(|| async move {
            match self.ask_leader(id, request).await? {
                Response::Values(ValueStatus::Taken(taken)) => Ok(Some(taken)),
                Response::Values(ValueStatus::Wanted(by)) if by < rank => Ok(None),
                Response::Values(ValueStatus::Wanted(_)) => Err(Error::Elsewhere(
                    "a concurrent write uses the same value in a unique index: retry".to_owned(),
                )),
                _ => Err(unexpected()),
            }
        })
        .await
    }
}
