//! Enables two-phase commit when a cluster runs its first multi-partition transaction.
//!
//! Order: no node has decisions left from its time as a single broker; `__table_commits` is created; every node sees it in the metadata
//! and starts fencing; the coordinator records that in its log; the first vote is requested. A node that starts or joins later has that
//! metadata before it serves. All nodes must therefore be up once, and until then no election and no read pays for this feature.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{Error, Result};

use crate::rpc::{Request, Response, retriable};
use crate::store::{OnlyIf, Write};
use crate::table::{Cluster, Table};

/// The key of the note that every node fences.
pub(super) const BEGUN: &[u8] = b"begun";

impl Cluster {
    /// Makes the topic for decisions, unless it is there.
    pub(super) async fn begin(self: &Arc<Self>) -> Result<()> {
        self.retry(|| async move {
            if !self.is_in_use() {
                self.ask_all(&Request::MayBegin).await?;
                self.tables()?.create_decision_log().await?;
            }
            Ok(())
        })
        .await
    }

    /// As the decider, makes sure that every node fences.
    pub(super) async fn check_begun(self: &Arc<Self>, log: &Arc<Table>) -> Result<()> {
        if log.has(BEGUN)? {
            return Ok(());
        }
        self.ask_all(&Request::HasBegun).await?;
        let note = Write::new(Bytes::from_static(BEGUN), Some(Bytes::new()), OnlyIf::Absent);
        log.write(note).await.map(drop).map_err(retriable)
    }

    pub(super) fn may_begin(&self) -> Result<Response> {
        self.tables()?.end_commits_alone().map(|()| Response::Is(true))
    }

    pub(super) fn has_begun(&self) -> Result<Response> {
        match self.is_in_use() {
            true => Ok(Response::Is(true)),
            false => Err(is_needed(self.node.meta().node_id)),
        }
    }

    async fn ask_all(self: &Arc<Self>, request: &Request) -> Result<()> {
        let image = self.node.image().clone();
        let nodes: Vec<i32> = image
            .replica_hosts()
            .filter(|broker| broker.has_registered() && !broker.directory.is_some_and(|it| it.is_given_up()))
            .map(|broker| broker.id)
            .collect();
        let asked = nodes
            .into_iter()
            .map(|node| async move { self.ask(node, request, || true).await.map_err(|_| is_needed(node))? });
        try_join_all(asked).await.map(drop)
    }
}

fn is_needed(node: i32) -> Error {
    Error::Elsewhere(format!(
        "node {node} must be online: a cluster's first multi-partition transaction needs all nodes; later ones do not"
    ))
}
