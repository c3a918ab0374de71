//! The controller deletes the objects of deleted topics.
//!
//! Invariant: only topic ids that the metadata records as deleted are purged. An unknown id is reported: it may be another cluster's,
//! or the metadata may have been rolled back.

use storage::planted::Bug;
use tiered_storage::{deletion_marker, topic_prefix};
use uuid::Uuid;

use super::{TaskError, Tiering};
use crate::node::Node;

/// After a deletion the store is listed once more after this long, for uploads that were in flight.
const RELIST_DELAY_MS: u64 = 300_000;
/// The maximum number of unknown topic ids to report.
const MAX_REPORTED_UNKNOWN_TOPICS: usize = 100;

/// When the root of the store is listed next.
#[derive(Default)]
pub(super) struct PurgeSchedule {
    /// How many topics had been deleted at the last listing.
    deletions: Option<u64>,
    due_ms: u64,
    /// Topic ids in the store that the metadata does not know.
    pub(super) unknown: Vec<Uuid>,
}

impl PurgeSchedule {
    pub(super) fn is_due(&self, node: &Node, now_ms: u64) -> bool {
        now_ms >= self.due_ms || self.deletions != Some(node.metadata.published_state().history.deletions())
    }
}

impl Tiering {
    pub(super) async fn purge_deleted_topics(&self, node: &Node) -> Result<(), TaskError> {
        let now_ms = self.runtime.monotonic_ms();
        if !self.controller.lock().purges.is_due(node, now_ms) {
            return Ok(());
        }
        let (state, mut unknown) = (node.metadata.published_state(), Vec::new());
        let deleted: std::collections::BTreeSet<_> = state.history.deleted_after(0).collect();
        for name in self.bucket.list_root().await? {
            let Some(id) = Uuid::try_parse(&name).ok().filter(|id| topic_prefix(*id) == name) else {
                continue;
            };
            let is_unknown = !node.is_deleted(id) && node.image().topic_by_id(id).is_none();
            if deleted.contains(&id) || (is_unknown && Bug::RemoteUnknownTopicSwept.is_planted()) {
                let _only_sweep = self.sweep.acquire().await;
                // The marker is deleted last, so a restore never mistakes a half-purged topic for a corrupt one.
                let marker = deletion_marker(id);
                self.bucket.put(&marker, bytes::Bytes::new()).await?;
                let listed = self.bucket.list(&name).await?.into_iter().map(|it| it.name);
                let names: Vec<_> = listed.filter(|it| *it != marker).collect();
                self.bucket.delete(&names).await?;
                self.bucket.delete(&[marker]).await?;
                tracing::info!(
                    topic_id = name,
                    objects = names.len(),
                    "deleted the remote log of a deleted topic"
                );
            } else if is_unknown && unknown.len() < MAX_REPORTED_UNKNOWN_TOPICS {
                unknown.push(id);
            }
        }
        let (purges, deletions) = (&mut self.controller.lock().purges, Some(state.history.deletions()));
        let interval_ms = self.settings().sweep_interval_ms;
        let pause_ms = if purges.deletions == deletions {
            interval_ms
        } else {
            interval_ms.min(RELIST_DELAY_MS)
        };
        *purges = PurgeSchedule {
            deletions,
            due_ms: now_ms + pause_ms,
            unknown,
        };
        Ok(())
    }
}
