//! Tells a restore whether the store's cluster is still running. It needs no connection to the cluster, and compares no clocks.
//!
//! The restore writes the empty object `state/STORE_ID/probe-NONCE`, and the controller answers by deleting it.

use std::time::{Duration, Instant};

use bytes::Bytes;
use node::Node;
use tiered_storage::{Bucket, RemoteError};
use tokio::time::sleep;
use uuid::Uuid;

/// Maximum interval at which the controller checks for probes.
pub(crate) const MAX_INTERVAL_MS: u64 = 5_000;
/// Time allowed for the controller's store requests. A restore waits for two probe intervals plus this margin.
const PROBE_TIMEOUT_MARGIN: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Answers probes whenever this node is the controller. It never returns.
pub async fn answer_probes(node: &Node, interval: Duration) {
    loop {
        if node.is_controller()
            && let (Ok(owner), Some(store)) = (node.remote_owner(), node.store_status())
            && let Ok(names) = list_probes(&store.bucket, owner.store_id).await
        {
            // Store failures are reported by the ownership check.
            let _ = store.bucket.delete(&names).await;
        }
        sleep(interval.min(Duration::from_millis(MAX_INTERVAL_MS))).await;
    }
}

/// Whether the cluster with this store id responds to a probe.
pub(crate) async fn is_cluster_running(bucket: &Bucket, store_id: Uuid, interval_ms: u64) -> Result<bool, RemoteError> {
    let name = format!("{}/probe-{}", state_directory(store_id), Uuid::new_v4().simple());
    bucket.put(&name, Bytes::new()).await?;
    let deadline = Instant::now() + 2 * Duration::from_millis(interval_ms.min(MAX_INTERVAL_MS)) + PROBE_TIMEOUT_MARGIN;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        if !list_probes(bucket, store_id).await?.contains(&name) {
            return Ok(true);
        }
    }
    // Best effort, so that a restore needs no delete permission.
    let _ = bucket.delete(&[name]).await;
    Ok(false)
}

async fn list_probes(bucket: &Bucket, store_id: Uuid) -> Result<Vec<String>, RemoteError> {
    let names = bucket
        .list(&state_directory(store_id))
        .await?
        .into_iter()
        .map(|it| it.name);
    Ok(names.filter(|it| it.contains("/probe-")).collect())
}

fn state_directory(store_id: Uuid) -> String {
    format!("state/{}", store_id.simple())
}
