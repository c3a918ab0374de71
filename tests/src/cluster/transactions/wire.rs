//! The network between transactional clients and brokers. It delays and drops requests and responses, and duplicates
//! requests.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use kafka_protocol::ResponseError;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use storage::record_batch::ProducedBatch;
use weir_coordinator::transaction::{Producer, TransactionRequest, TransactionResponse};

use weir_coordinator::service::transaction::is_retriable;

use super::Stage;
use crate::cluster::executor::TopicPartition;
use crate::cluster::handler::Handler;

const REQUEST_TIMEOUT_MS: u64 = 400;
const RETRY_TIMEOUT_MS: u64 = 3_000;

/// The identity that a transactional producer sends with its requests.
#[derive(Debug, Clone)]
pub(super) struct Identity {
    /// The transactional id, also used as the group id.
    pub(super) id: Rc<str>,
    pub(super) producer: Producer,
    /// Whether the producer uses transaction version 2.
    pub(super) bumps_epoch: bool,
}

/// A request to a partition leader.
#[derive(Clone)]
pub(super) enum Request {
    Coordinate(Rc<str>, TransactionRequest),
    Produce(Identity, TopicPartition, ProducedBatch),
    CommitOffset(Identity, i64),
    FetchOffset {
        group: Rc<str>,
        is_stable: bool,
    },
    /// Appends records to `__transaction_state`, as if an earlier coordinator had written them.
    InjectState(ProducedBatch),
}

#[derive(Debug)]
pub(super) enum Reply {
    TransactionResponse(TransactionResponse),
    Offset(i64),
    Done,
}

pub(super) type ReplyResult = Result<Reply, ResponseError>;

/// Receives the response. It is dropped when the client stops waiting.
pub(super) type ReplySlot = Weak<RefCell<Option<ReplyResult>>>;

impl Request {
    fn partition(&self) -> TopicPartition {
        match self {
            Request::Coordinate(..) | Request::InjectState(_) => (TRANSACTION_STATE_TOPIC.into(), 0),
            Request::CommitOffset(..) | Request::FetchOffset { .. } => offsets_partition(),
            Request::Produce(_, tp, _) => tp.clone(),
        }
    }

    /// Whether the request may arrive after its sender has timed out. Before transaction version 2, a late EndTxn or
    /// offset commit is indistinguishable from the next transaction's (KAFKA-17754).
    fn may_arrive_late(&self) -> bool {
        match self {
            Request::Coordinate(_, TransactionRequest::End { bumps_epoch, .. }) => *bumps_epoch,
            Request::CommitOffset(identity, _) => identity.bumps_epoch,
            Request::InjectState(_) => false,
            _ => true,
        }
    }
}

/// The `__consumer_offsets` partition of all groups.
pub(super) fn offsets_partition() -> TopicPartition {
    (CONSUMER_OFFSETS_TOPIC.into(), 0)
}

impl Stage {
    /// Retries a request on retriable errors, for up to [`RETRY_TIMEOUT_MS`].
    pub(super) async fn call_with_retries(self: &Rc<Self>, request: &Request) -> ReplyResult {
        let until = self.now.get() + RETRY_TIMEOUT_MS;
        loop {
            match self.call(request, REQUEST_TIMEOUT_MS).await {
                Err(error) if is_retriable(error) && self.now.get() < until && !self.is_closing.get() => {
                    self.sleep(self.between(5, 60)).await;
                }
                answer => return answer,
            }
        }
    }

    /// Sends a request to a node that believes it is the leader.
    pub(super) async fn call(self: &Rc<Self>, request: &Request, timeout_ms: u64) -> ReplyResult {
        let tp = request.partition();
        let leader = self.random_host(|host| host.partition(&tp).is_some_and(|it| it.leader_epoch().is_some()));
        let to = leader.map(|host| (host.id, host.incarnation));
        let to = to.ok_or(ResponseError::NotLeaderOrFollower)?;
        let answer = Rc::new(RefCell::new(None));
        self.send(to, request.clone(), Rc::downgrade(&answer), 0);
        let is_end = matches!(request, Request::Coordinate(_, TransactionRequest::End { .. }));
        if self.fault_chance(if is_end { 30 } else { 6 }) {
            self.send(to, request.clone(), Rc::downgrade(&answer), self.between(0, 150));
        }
        let answer = self.within(timeout_ms, || answer.take()).await;
        answer.unwrap_or(Err(ResponseError::RequestTimedOut))
    }

    fn send(self: &Rc<Self>, to: (i32, u64), request: Request, caller: ReplySlot, after_ms: u64) {
        let (stage, id) = (self.clone(), to.0);
        self.spawn(Some(to), async move {
            stage.sleep(after_ms).await;
            if !stage.transmit(None).await {
                return;
            }
            if caller.strong_count() == 0 {
                if !request.may_arrive_late() {
                    return;
                }
                stage.count("requests delivered after their senders gave up");
            }
            let answer = Handler { stage: &stage, id }.serve(request, &caller).await;
            if stage.transmit(None).await
                && let Some(caller) = caller.upgrade()
            {
                caller.borrow_mut().get_or_insert(answer);
            }
        });
    }
}
