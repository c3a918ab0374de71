//! Enables two-phase commit when a cluster runs its first multi-partition transaction.
//!
//! Order: no node has decisions left from its time as a single broker; `__table_commits` is created; every node sees it in the metadata
//! and starts fencing; the coordinator records that in its log; the first vote is requested. A node that starts or joins later has that
//! metadata before it serves. All nodes must therefore be up once, and until then no election and no read pays for this feature.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{Error, Result};

use crate::rpc::{Request, Response, into_retriable};
use crate::store::{OnlyIf, Write};
use crate::table::{Cluster, Table};

/// The key of the record that says that every node has enabled fencing.
pub(super) const BOOTSTRAP_KEY: &[u8] = b"begun";

impl Cluster {
    /// Creates the decision log if it does not exist.
    pub(super) async fn ensure_decision_log(self: &Arc<Self>) -> Result<()> {
        self.retry(|| async move {
            if !self.is_two_phase_enabled() {
                self.broadcast(&Request::MayBegin).await?;
                self.tables()?.create_decision_log().await?;
            }
            Ok(())
        })
        .await
    }

    /// On the coordinator: ensures that every node has enabled fencing.
    pub(super) async fn ensure_bootstrapped(self: &Arc<Self>, log: &Arc<Table>) -> Result<()> {
        if log.has(BOOTSTRAP_KEY)? {
            return Ok(());
        }
        self.broadcast(&Request::HasBegun).await?;
        let marker = Write::new(Bytes::from_static(BOOTSTRAP_KEY), Some(Bytes::new()), OnlyIf::Absent);
        log.write(marker).await.map(drop).map_err(into_retriable)
    }

    pub(super) fn handle_may_begin(&self) -> Result<Response> {
        self.tables()?.stop_local_coordinator().map(|()| Response::Is(true))
    }

    pub(super) fn handle_has_begun(&self) -> Result<Response> {
        match self.is_two_phase_enabled() {
            true => Ok(Response::Is(true)),
            false => Err(node_required_error(self.node.meta().node_id)),
        }
    }

    async fn broadcast(self: &Arc<Self>, request: &Request) -> Result<()> {
        let image = self.node.image().clone();
        let nodes: Vec<i32> = image
            .replica_hosts()
            .filter(|broker| broker.has_registered() && !broker.directory.is_some_and(|it| it.is_abandoned()))
            .map(|broker| broker.id)
            .collect();
        let calls = nodes.into_iter().map(|node| async move {
            self.call(node, request, || true)
                .await
                .map_err(|_| node_required_error(node))?
        });
        try_join_all(calls).await.map(drop)
    }
}

fn node_required_error(node: i32) -> Error {
    Error::Elsewhere(format!(
        "node {node} must be online: a cluster's first multi-partition transaction needs all nodes; later ones do not"
    ))
}
