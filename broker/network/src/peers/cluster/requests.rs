//! Requests to other nodes, including client requests forwarded to the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use model::{Error, Result};
use tables::Definition;
use weir_config::HostPort;

use super::{Cluster, Forwarded};
use crate::peers::bootstrap::NodeState;
use crate::peers::call::{CallError, PeerRequest, PeerResponse, RequestOrigin, TableChange, ask};
use crate::peers::handshake::Purpose;

const LOG_TARGET: &str = "broker::peers::cluster::ask";

/// So long a question may take that is answered at once.
const QUICK: Duration = Duration::from_secs(2);
/// So long one that changes something.
const SLOW: Duration = Duration::from_secs(40);
/// So long a request waits for a controller to be elected.
const ELECTED_WITHIN: Duration = Duration::from_secs(3);
/// So long a change of a topic does.
const CHANGED_WITHIN: Duration = Duration::from_secs(15);
/// How long a change waits for a broker that runs but does not apply it. That broker's lease expires in this time.
pub(super) const APPLIED_WITHIN: Duration = Duration::from_millis(node::METADATA_LEASE_MS + 1_000);
/// Between two tries to pass one on.
const AGAIN: Duration = Duration::from_millis(50);

impl Cluster {
    /// Asks each node of the list, all at once; and whether this node is on it.
    pub(super) fn ask_all(&self) -> (BTreeMap<String, Option<NodeState>>, bool) {
        let identity = &self.identity();
        let asked: Vec<_> = std::thread::scope(|scope| {
            let dial = |address: &HostPort| self.keys.dial(address, identity, Purpose::Call);
            let ask_one = move |address: &HostPort| ask(dial(address), (&PeerRequest::State, &[]), QUICK);
            let founders = self.config.founders.iter();
            let asking: Vec<_> = founders
                .map(|founder| (founder.address.clone(), scope.spawn(move || ask_one(&founder.address))))
                .collect();
            asking
                .into_iter()
                .map(|(address, asking)| (address, asking.join()))
                .collect()
        });
        let (mut answers, mut is_listed) = (BTreeMap::new(), false);
        for (address, answer) in asked {
            let told = match answer.ok().and_then(|it| it.ok()).map(|(response, _)| response) {
                Some(PeerResponse::State {
                    node_id,
                    cluster_id,
                    list,
                    life,
                }) => {
                    if life == self.life {
                        is_listed = true;
                        self.is_listed.store(true, Ordering::Relaxed);
                        *self.own_address.lock() = address.clone();
                        continue;
                    }
                    self.addresses.lock().insert(node_id, address.clone());
                    Some(NodeState {
                        node_id,
                        cluster_id,
                        list,
                    })
                }
                _ => None,
            };
            answers.insert(address.to_string(), told);
        }
        (answers, is_listed)
    }

    /// Asks the nodes that are known until one is the controller. `None`: none answers as such for now.
    pub(super) fn ask_controller(&self, question: &PeerRequest) -> Option<PeerResponse> {
        match self.call_controller((question, &[])) {
            ControllerReply::Answered(answer, _) => Some(answer),
            _ => None,
        }
    }

    fn call_controller(&self, (question, body): (&PeerRequest, &[u8])) -> ControllerReply {
        let known = self.node().and_then(|node| node.metadata_partition().known_leader());
        // Asked from the end: the leader, the list, and the voters, which the list may no longer name.
        let mut next = self.node().map_or(Vec::new(), |node| node.metadata_voters());
        next.extend(self.addresses.lock().keys());
        next.extend(known.map(|(leader, _)| leader));
        next.retain(|id| *id != self.node_id);
        let mut asked = BTreeSet::new();
        while let Some(id) = next.pop() {
            if !asked.insert(id) {
                continue;
            }
            match ask(self.dial(id, Purpose::Call), (question, body), SLOW) {
                Ok((PeerResponse::NotController { controller, address }, _)) => {
                    let address = address.and_then(|address| address.parse::<HostPort>().ok());
                    self.hints.lock().extend(controller.zip(address));
                    next.extend(controller.filter(|id| *id != self.node_id))
                }
                Ok((PeerResponse::Later(reason), _)) => {
                    tracing::debug!(target: LOG_TARGET, id, reason, "a node is not ready to respond")
                }
                Ok((answer, body)) => return ControllerReply::Answered(answer, body),
                Err(CallError::NotAsked(error)) => {
                    tracing::debug!(target: LOG_TARGET, id, %error, "cannot send a request to a node")
                }
                // It may have been done. Only a client can say whether it is to be asked for again.
                Err(CallError::NotAnswered(error)) => {
                    tracing::debug!(target: LOG_TARGET, id, %error, "a node did not respond");
                    if matches!(question, PeerRequest::Request { .. }) {
                        return ControllerReply::Unknown;
                    }
                }
            }
        }
        ControllerReply::Nobody
    }

    /// Has the controller answer a client's request, whose frame this is without its size. It is answered once what the answer tells
    /// is in force here.
    pub async fn forward(self: &Arc<Self>, asker: RequestOrigin, frame: Bytes) -> Forwarded {
        // Each holds a thread, and those of a broker are for its readers, too.
        let Ok(_place) = tokio::time::timeout(ELECTED_WITHIN, self.passed_on.acquire()).await else {
            return Forwarded::NotSent;
        };
        let question = Arc::new(PeerRequest::Request(asker));
        let begun = Instant::now();
        let (until, response) = loop {
            let (cluster, question, frame) = (self.clone(), question.clone(), frame.clone());
            let asking = tokio::task::spawn_blocking(move || cluster.call_controller((&question, &frame)));
            match asking.await {
                Ok(ControllerReply::Answered(PeerResponse::Done { applied }, response)) => break (applied, response),
                Ok(ControllerReply::Nobody) if self.node().is_some_and(|node| node.is_controller()) => {
                    return Forwarded::NotSent;
                }
                // A controller is being elected, most likely.
                Ok(ControllerReply::Nobody) if begun.elapsed() < ELECTED_WITHIN => tokio::time::sleep(AGAIN).await,
                Ok(ControllerReply::Nobody) => return Forwarded::NotSent,
                _ => return Forwarded::Unknown,
            }
        };
        self.await_applied(until, SLOW).await;
        Forwarded::Answered(response)
    }

    /// Waits until this node has applied the metadata below an offset.
    pub(super) async fn await_applied(&self, until: i64, within: Duration) {
        if let Some(node) = self.node() {
            let mut applied = node.applied();
            _ = tokio::time::timeout(within, applied.wait_for(|applied| *applied >= until)).await;
        }
    }

    /// Waits until every other running broker has applied the metadata below an offset, or has had the time to lose its lease and
    /// to learn that it is stale.
    pub async fn await_applied_by_others(self: &Arc<Self>, until: i64) {
        let Some(node) = self.node() else { return };
        let image = node.image().clone();
        let others = image.brokers().filter(|it| it.id != self.node_id);
        let waiting = others.map(|broker| {
            let (node, id) = (&node, broker.id);
            // A broker that is fenced and that no node hears has lost its lease already.
            let may_serve = move || node.is_known_to_run(id) || (!broker.fenced && !node.has_stopped(id));
            async move {
                while may_serve() && !self.has_applied(id, until).await {
                    tokio::time::sleep(AGAIN).await;
                }
            }
        });
        _ = tokio::time::timeout(APPLIED_WITHIN, join_all(waiting)).await;
    }

    async fn has_applied(self: &Arc<Self>, node_id: i32, until: i64) -> bool {
        let (cluster, question) = (self.clone(), PeerRequest::Applied { until });
        let ask = move || ask(cluster.dial(node_id, Purpose::Call), (&question, &[]), APPLIED_WITHIN);
        let answer = tokio::task::spawn_blocking(ask).await;
        matches!(answer, Ok(Ok((PeerResponse::Done { applied }, _))) if applied >= until)
    }

    /// Has the node that decides on the metadata change a topic, which may be this one. The next request of who has asked for that may be
    /// answered by any node, so it is answered once the change is in force on all.
    pub(in crate::peers) async fn change_table(self: &Arc<Self>, topic: &str, change: &Definition) -> Result<bool> {
        let begun = Instant::now();
        // One at a time, for each takes threads and connections: all first writes to a table ask for the same.
        let turn = tokio::time::timeout(CHANGED_WITHIN, self.changing_tables.lock()).await;
        let _turn = turn.map_err(|_| {
            Error::Unavailable("earlier table changes are waiting for other nodes: try again".to_owned())
        })?;
        let question = Arc::new(PeerRequest::Table {
            topic: topic.to_owned(),
            change: TableChange::of(change),
        });
        let (until, had_it) = loop {
            match self.node().zip(self.served.tables.get()) {
                Some((_, tables)) if matches!(change, Definition::Define(made) if tables.is_defined(topic, made)) => {
                    return Ok(true);
                }
                Some((node, tables)) if node.is_controller() => match tables.change_here(topic, change).await {
                    Ok(had_it) => break (*node.applied().borrow(), had_it),
                    Err(error) if node.is_controller() && !matches!(error, Error::Elsewhere(_)) => return Err(error),
                    Err(_) => {}
                },
                _ => {
                    let (cluster, question) = (self.clone(), question.clone());
                    match tokio::task::spawn_blocking(move || cluster.call_controller((&question, &[]))).await {
                        Ok(ControllerReply::Answered(PeerResponse::Done { applied }, had)) => {
                            break (applied, had.first() != Some(&0));
                        }
                        Ok(ControllerReply::Answered(PeerResponse::Refused(reason), _)) => {
                            return Err(Error::invalid(reason));
                        }
                        _ => {}
                    }
                }
            }
            // It can be asked for twice. A controller is being elected, most likely.
            if begun.elapsed() >= CHANGED_WITHIN {
                let reason = "no node of the cluster decides on topics for now: a majority of those that do has to run";
                return Err(Error::Unavailable(reason.to_owned()));
            }
            tokio::time::sleep(AGAIN).await;
        };
        self.await_applied(until, SLOW).await;
        self.await_applied_by_others(until).await;
        Ok(had_it)
    }
}

/// The outcome of a request to the controller.
enum ControllerReply {
    Answered(PeerResponse, Bytes),
    Nobody,
    Unknown,
}
