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
use crate::peers::call::{CallError, PeerRequest, PeerResponse, RequestOrigin, TableChange, call_peer};
use crate::peers::handshake::Purpose;

/// Timeout for [`PeerRequest::State`], which never waits.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a request that changes the metadata.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a forwarded request waits for a controller to be elected.
const ELECTION_WAIT: Duration = Duration::from_secs(3);
/// How long a table change waits for a controller.
const TABLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long to wait for a live broker to apply a change. By then its metadata lease has expired.
pub(super) const APPLY_TIMEOUT: Duration = Duration::from_millis(node::METADATA_LEASE_MS + 1_000);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

impl Cluster {
    /// Sends a request without a payload, and blocks until the response. Returns `None` on any failure.
    pub(super) fn call(&self, node_id: i32, request: &PeerRequest, timeout: Duration) -> Option<(PeerResponse, Bytes)> {
        call_peer(self.dial(node_id, Purpose::Call), (request, &[]), timeout).ok()
    }

    /// Queries all bootstrap addresses in parallel. Also returns whether one of them is this node.
    pub(super) fn poll_bootstrap_nodes(&self) -> (BTreeMap<String, Option<NodeState>>, bool) {
        let identity = &self.identity();
        let results: Vec<_> = std::thread::scope(|scope| {
            let dial = |address: &HostPort| self.auth.dial(address, identity, Purpose::Call);
            let query = move |address: &HostPort| call_peer(dial(address), (&PeerRequest::State, &[]), STATE_TIMEOUT);
            let founders = self.config.founders.iter();
            let pending: Vec<_> = founders
                .map(|founder| (founder.address.clone(), scope.spawn(move || query(&founder.address))))
                .collect();
            pending
                .into_iter()
                .map(|(address, pending)| (address, pending.join()))
                .collect()
        });
        let (mut states, mut is_listed) = (BTreeMap::new(), false);
        for (address, result) in results {
            let state = match result.ok().and_then(|it| it.ok()).map(|(response, _)| response) {
                Some(PeerResponse::State {
                    node_id,
                    cluster_id,
                    list,
                    life,
                }) => {
                    if life == self.incarnation {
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
            states.insert(address.to_string(), state);
        }
        (states, is_listed)
    }

    /// Tries the known nodes until the controller responds. Returns `None` if none does.
    pub(super) fn send_to_controller(&self, request: &PeerRequest) -> Option<PeerResponse> {
        match self.call_controller((request, &[])) {
            ControllerReply::Response(response, _) => Some(response),
            _ => None,
        }
    }

    fn call_controller(&self, (request, body): (&PeerRequest, &[u8])) -> ControllerReply {
        let known = self.node().and_then(|node| node.metadata_partition().known_leader());
        // Candidates are popped from the end: the known leader, the bootstrap list, then the metadata voters, which
        // need not be in that list.
        let mut candidates = self.node().map_or(Vec::new(), |node| node.metadata_voters());
        candidates.extend(self.addresses.lock().keys());
        candidates.extend(known.map(|(leader, _)| leader));
        candidates.retain(|id| *id != self.node_id);
        let mut tried = BTreeSet::new();
        while let Some(id) = candidates.pop() {
            if !tried.insert(id) {
                continue;
            }
            match call_peer(self.dial(id, Purpose::Call), (request, body), CONTROLLER_TIMEOUT) {
                Ok((PeerResponse::NotController { controller, address }, _)) => {
                    let address = address.and_then(|address| address.parse::<HostPort>().ok());
                    self.controller_hints.lock().extend(controller.zip(address));
                    candidates.extend(controller.filter(|id| *id != self.node_id))
                }
                Ok((PeerResponse::Later(reason), _)) => {
                    tracing::debug!(id, reason, "a node is not ready to respond")
                }
                Ok((response, body)) => return ControllerReply::Response(response, body),
                Err(CallError::NotSent(error)) => {
                    tracing::debug!(id, %error, "cannot send a request to a node")
                }
                // The request may have been executed, so only the client can decide to retry it.
                Err(CallError::NoResponse(error)) => {
                    tracing::debug!(id, %error, "a node did not respond");
                    if matches!(request, PeerRequest::Request { .. }) {
                        return ControllerReply::Unknown;
                    }
                }
            }
        }
        ControllerReply::NoController
    }

    /// Forwards a request frame (without size) to the controller, and waits until the change is applied locally.
    pub async fn forward(self: &Arc<Self>, origin: RequestOrigin, frame: Bytes) -> Forwarded {
        // Each request occupies a blocking thread, and disk reads need those threads too.
        let Ok(_permit) = tokio::time::timeout(ELECTION_WAIT, self.forward_permits.acquire()).await else {
            return Forwarded::NotSent;
        };
        let request = Arc::new(PeerRequest::Request(origin));
        let started = Instant::now();
        let (until, response) = loop {
            let (cluster, request, frame) = (self.clone(), request.clone(), frame.clone());
            let task = tokio::task::spawn_blocking(move || cluster.call_controller((&request, &frame)));
            match task.await {
                Ok(ControllerReply::Response(PeerResponse::Done { applied }, response)) => break (applied, response),
                Ok(ControllerReply::NoController) if self.node().is_some_and(|node| node.is_controller()) => {
                    return Forwarded::NotSent;
                }
                // A controller election is probably in progress.
                Ok(ControllerReply::NoController) if started.elapsed() < ELECTION_WAIT => {
                    tokio::time::sleep(RETRY_BACKOFF).await
                }
                Ok(ControllerReply::NoController) => return Forwarded::NotSent,
                _ => return Forwarded::Unknown,
            }
        };
        self.await_applied(until, CONTROLLER_TIMEOUT).await;
        Forwarded::Answered(response)
    }

    /// Waits until this node has applied the metadata below an offset.
    pub(super) async fn await_applied(&self, until: i64, timeout: Duration) {
        if let Some(node) = self.node() {
            let mut applied = node.applied();
            _ = tokio::time::timeout(timeout, applied.wait_for(|applied| *applied >= until)).await;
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
            // A broker that is fenced and unreachable from all nodes has already lost its lease.
            let may_serve = move || node.is_known_alive(id) || (!broker.fenced && !node.has_stopped(id));
            async move {
                while may_serve() && !self.has_applied(id, until).await {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
            }
        });
        _ = tokio::time::timeout(APPLY_TIMEOUT, join_all(waiting)).await;
    }

    async fn has_applied(self: &Arc<Self>, node_id: i32, until: i64) -> bool {
        let (cluster, request) = (self.clone(), PeerRequest::Applied { until });
        let call = move || cluster.call(node_id, &request, APPLY_TIMEOUT);
        let response = tokio::task::spawn_blocking(call).await;
        matches!(response, Ok(Some((PeerResponse::Done { applied }, _))) if applied >= until)
    }

    /// Changes a table through the controller, which may be this node. Returns after all nodes have applied the change,
    /// because the client's next request may go to any of them.
    pub(in crate::peers) async fn change_table(self: &Arc<Self>, topic: &str, change: &Definition) -> Result<bool> {
        let started = Instant::now();
        // Serialized to save threads and connections: all first writes to a table request the same change.
        let guard = tokio::time::timeout(TABLE_CHANGE_TIMEOUT, self.changing_tables.lock()).await;
        let _guard = guard.map_err(|_| {
            Error::Unavailable("earlier table changes are waiting for other nodes: try again".to_owned())
        })?;
        let request = Arc::new(PeerRequest::Table {
            topic: topic.to_owned(),
            change: TableChange::of(change),
        });
        let (until, existed) = loop {
            match self.node().zip(self.services.tables.get()) {
                Some((_, tables)) if matches!(change, Definition::Define(spec) if tables.is_defined(topic, spec)) => {
                    return Ok(true);
                }
                Some((node, tables)) if node.is_controller() => match tables.change_here(topic, change).await {
                    Ok(existed) => break (*node.applied().borrow(), existed),
                    Err(error) if node.is_controller() && !matches!(error, Error::Elsewhere(_)) => return Err(error),
                    Err(_) => {}
                },
                _ => {
                    let (cluster, request) = (self.clone(), request.clone());
                    match tokio::task::spawn_blocking(move || cluster.call_controller((&request, &[]))).await {
                        Ok(ControllerReply::Response(PeerResponse::Done { applied }, payload)) => {
                            break (applied, payload.first() != Some(&0));
                        }
                        Ok(ControllerReply::Response(PeerResponse::Refused(reason), _)) => {
                            return Err(Error::invalid(reason));
                        }
                        _ => {}
                    }
                }
            }
            // The change is safe to retry. A controller election is probably in progress.
            if started.elapsed() >= TABLE_CHANGE_TIMEOUT {
                let reason = "no node of the cluster decides on topics for now: a majority of those that do has to run";
                return Err(Error::Unavailable(reason.to_owned()));
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        };
        self.await_applied(until, CONTROLLER_TIMEOUT).await;
        self.await_applied_by_others(until).await;
        Ok(existed)
    }
}

/// The outcome of a request to the controller.
enum ControllerReply {
    Response(PeerResponse, Bytes),
    NoController,
    Unknown,
}
