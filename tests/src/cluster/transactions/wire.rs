//! Requests of clients on their way: they and their answers are delayed and lost, and requests come twice.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use kafka_protocol::ResponseError;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use storage::record_batch::ProducedBatch;
use weir_coordinator::transaction::{Producer, TransactionRequest, TransactionResponse};

use weir_coordinator::service::transaction::is_retriable;

use super::Stage;
use crate::cluster::handler::Handler;
use crate::cluster::stage::Place;

/// So long a client waits for one answer, and so long it asks again.
const PATIENCE_MS: u64 = 400;
const RETRIES_MS: u64 = 3_000;

/// A producer that writes in its transaction.
#[derive(Debug, Clone)]
pub(super) struct Identity {
    /// The transactional id, which is the name of its group, too.
    pub(super) id: Rc<str>,
    pub(super) producer: Producer,
    /// Whether it speaks version 2.
    pub(super) bumps_epoch: bool,
}

/// What the leader of some partition is asked.
#[derive(Clone)]
pub(super) enum Request {
    Coordinate(Rc<str>, TransactionRequest),
    Produce(Identity, Place, ProducedBatch),
    CommitOffset(Identity, i64),
    FetchOffset {
        group: Rc<str>,
        is_stable: bool,
    },
    /// Records of `__transaction_state`, as a coordinator has left them long ago.
    Inherit(ProducedBatch),
}

/// What it answers.
#[derive(Debug)]
pub(super) enum Reply {
    TransactionResponse(TransactionResponse),
    Offset(i64),
    Done,
}

pub(super) type Answer = Result<Reply, ResponseError>;

/// Where an answer goes, for as long as somebody waits for it.
pub(super) type Asker = Weak<RefCell<Option<Answer>>>;

impl Request {
    fn place(&self) -> Place {
        match self {
            Request::Coordinate(..) | Request::Inherit(_) => (TRANSACTION_STATE_TOPIC.into(), 0),
            Request::CommitOffset(..) | Request::FetchOffset { .. } => offsets_place(),
            Request::Produce(_, place, _) => place.clone(),
        }
    }

    /// Whether it may arrive when its sender has gone on. Before version 2 nothing tells an end or an offset from one of the
    /// next transaction (KAFKA-17754).
    fn may_linger(&self) -> bool {
        match self {
            Request::Coordinate(_, TransactionRequest::End { bumps_epoch, .. }) => *bumps_epoch,
            Request::CommitOffset(identity, _) => identity.bumps_epoch,
            Request::Inherit(_) => false,
            _ => true,
        }
    }
}

/// Where all groups have their offsets.
pub(super) fn offsets_place() -> Place {
    (CONSUMER_OFFSETS_TOPIC.into(), 0)
}

impl Stage {
    /// A client asks until it has an answer that is one, or is tired.
    pub(super) async fn insist(self: &Rc<Self>, request: &Request) -> Answer {
        let until = self.now.get() + RETRIES_MS;
        loop {
            match self.call(request, PATIENCE_MS).await {
                Err(error) if is_retriable(error) && self.now.get() < until && !self.is_closing.get() => {
                    self.sleep(self.between(5, 60)).await;
                }
                answer => return answer,
            }
        }
    }

    /// A client asks a node that takes itself for the leader.
    pub(super) async fn call(self: &Rc<Self>, request: &Request, patience_ms: u64) -> Answer {
        let place = request.place();
        let leader = self.some_host(|host| host.partition(&place).is_some_and(|it| it.leader_epoch().is_some()));
        let to = leader.map(|host| (host.id, host.life));
        let to = to.ok_or(ResponseError::NotLeaderOrFollower)?;
        let answer = Rc::new(RefCell::new(None));
        self.send(to, request.clone(), Rc::downgrade(&answer), 0);
        let is_end = matches!(request, Request::Coordinate(_, TransactionRequest::End { .. }));
        if self.mishap(if is_end { 30 } else { 6 }) {
            self.send(to, request.clone(), Rc::downgrade(&answer), self.between(0, 150));
        }
        let answer = self.within(patience_ms, || answer.take()).await;
        answer.unwrap_or(Err(ResponseError::RequestTimedOut))
    }

    fn send(self: &Rc<Self>, to: (i32, u64), request: Request, asker: Asker, after_ms: u64) {
        let (stage, id) = (self.clone(), to.0);
        self.spawn(Some(to), async move {
            stage.sleep(after_ms).await;
            if !stage.travel(None).await {
                return;
            }
            if asker.strong_count() == 0 {
                if !request.may_linger() {
                    return;
                }
                stage.count("requests that came when their senders had gone on");
            }
            let answer = Handler { stage: &stage, id }.serve(request, &asker).await;
            if stage.travel(None).await
                && let Some(asker) = asker.upgrade()
            {
                asker.borrow_mut().get_or_insert(answer);
            }
        });
    }
}
