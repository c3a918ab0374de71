//! How a question gets to whoever leads a partition.
//!
//! [`Error::Elsewhere`] says here that nothing has happened, and that another try may do better.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{Either, select};
use model::{Error, Result};
use storage::journal::GroupId;
use tokio::sync::oneshot;

use super::message::{Answer, Done, Question, Transaction, unexpected};
use super::{DECISIONS, Lost, PATIENCE_MS, Spread, leader_of};

/// Between two tries, in milliseconds.
const AGAIN_MS: u64 = 20;
/// So often it is looked whether who was asked leads still.
const LOOK_MS: u64 = 100;
/// So long a decider is waited for that is none any more, or whose time is over: it may be about to tell what it has done.
const GRACE_MS: u64 = 3_000;

impl Spread {
    /// Does all that the shares say, or nothing where something does not hold. Answers what has become of each.
    pub(crate) async fn commit(self: &Arc<Self>, transaction: Transaction) -> Result<Vec<Done>> {
        self.begin().await?;
        let (count, question) = (transaction.shares.len(), Question::Commit(transaction));
        match self.insist(|| self.ask_leader(DECISIONS, &question)).await? {
            Answer::Done(done) if done.len() == count => Ok(done),
            Answer::Done(_) => Err(Error::Elsewhere("a table was made just now: try again".to_owned())),
            _ => Err(unexpected()),
        }
    }

    /// Tries something until it is done, is refused, or the time is over.
    pub(super) async fn insist<T, F: Future<Output = Result<T>>>(&self, mut try_once: impl FnMut() -> F) -> Result<T> {
        let until = self.now_ms() + PATIENCE_MS;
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
    pub(super) async fn ask_leader(self: &Arc<Self>, id: GroupId, question: &Question) -> Result<Answer> {
        if self.node.is_deleted(id.topic_id) {
            return Err(Error::Unavailable("a table was deleted just now".to_owned()));
        }
        let _running = self.tables()?;
        let current = || leader_of(&self.node, self.node.image().topic_by_id(id.topic_id)?, id.partition);
        let leader = current().ok_or_else(|| self.leaderless(id))?;
        match self.ask(leader, question, || current() == Some(leader)).await {
            Ok(answer) => answer,
            Err(Lost::NotAnswered) if !question.is_repeatable() => Err(in_doubt()),
            Err(_) => Err(self.leaderless(id)),
        }
    }

    /// Asks a node once, which may be this one, and waits as long as it is the right one.
    pub(super) async fn ask(
        self: &Arc<Self>,
        node: i32,
        question: &Question,
        is_right: impl Fn() -> bool,
    ) -> Result<Result<Answer>, Lost> {
        let answered = async {
            if node == self.node.meta().node_id {
                let (answer, (tell, told)) = (self.clone().answer(question.clone()), oneshot::channel());
                self.network.spawn(Box::pin(async move { _ = tell.send(answer.await) }));
                return told.await.map_err(|_| Lost::NotAnswered);
            }
            match question.encode() {
                Ok(bytes) => Ok(Answer::decode(&self.network.ask(node, bytes).await?)),
                Err(error) => Ok(Err(error)),
            }
        };
        let until = self.now_ms() + PATIENCE_MS;
        let given_up = async {
            while is_right() && self.now_ms() < until {
                self.network.pause(LOOK_MS).await;
            }
            if !question.is_repeatable() {
                self.network.pause(GRACE_MS).await;
            }
        };
        match select(pin!(answered), pin!(given_up)).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err(Lost::NotAnswered),
        }
    }
}

pub(super) fn in_doubt() -> Error {
    let reason = "the node that decides on transactions was lost, and this one may have been done, as a whole: look before you repeat it";
    Error::Unavailable(reason.to_owned())
}

/// An error of something that has written nothing, or can be done twice.
pub(super) fn try_again(error: Error) -> Error {
    match error {
        Error::Unavailable(reason) => Error::Elsewhere(reason),
        other => other,
    }
}
