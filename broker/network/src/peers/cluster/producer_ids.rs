//! Refills a broker's reserve of producer ids from the controller or from other brokers.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::Cluster;
use crate::peers::call::{PeerRequest, PeerResponse};

/// Timeout for borrowing ids from another broker.
const BORROW_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Asks the controller for a new block of producer ids.
    pub async fn request_producer_ids(self: &Arc<Self>) -> Option<Range<i64>> {
        let (cluster, node_id) = (self.clone(), self.node_id);
        let request =
            move || ids_from_response(cluster.send_to_controller(&PeerRequest::AllocateProducerIds { node_id })?);
        tokio::task::spawn_blocking(request).await.ok()?
    }

    /// Asks each connected node for some of its reserved ids, until one has any.
    pub async fn borrow_producer_ids(self: &Arc<Self>) -> Option<Range<i64>> {
        let (cluster, peers) = (self.clone(), self.node()?.peers().connected());
        let borrow = move |id| ids_from_response(cluster.call(id, &PeerRequest::ShareProducerIds, BORROW_TIMEOUT)?.0);
        tokio::task::spawn_blocking(move || peers.into_iter().find_map(borrow))
            .await
            .ok()?
    }

    /// The response to [`PeerRequest::AllocateProducerIds`].
    pub(super) fn allocate_producer_ids(&self, node_id: i32) -> PeerResponse {
        match self.require_controller(self.api.get()) {
            Ok((_, api)) => ids_to_response(self.runtime.block_on(api.allocate_producer_ids(node_id))),
            Err(response) => response,
        }
    }

    /// The response to [`PeerRequest::ShareProducerIds`].
    pub(super) fn share_producer_ids(&self) -> PeerResponse {
        ids_to_response(self.api.get().and_then(|api| api.share_producer_ids()))
    }
}

fn ids_to_response(ids: Option<Range<i64>>) -> PeerResponse {
    ids.map_or_else(
        || PeerResponse::Later("no producer ids are available".to_owned()),
        PeerResponse::ProducerIds,
    )
}

fn ids_from_response(response: PeerResponse) -> Option<Range<i64>> {
    match response {
        PeerResponse::ProducerIds(ids) if ids.start >= 0 => Some(ids),
        _ => None,
    }
}
