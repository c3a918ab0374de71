//! The parts of the coordinator runtime that are specific to share state: the memory limit, and cleanup of deleted
//! topics.

use std::sync::atomic::Ordering;

use kafka_protocol::ResponseError;

use super::{Answer, Coordinator, Coordinators};
use crate::share::Key;
use crate::share::state::{Reply, Shard, StateRequest};

impl Coordinator<Shard> {
    /// Passes a request for one share-partition to the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR. POLICY_VIOLATION for a new key at `weir.max.share.state.bytes`,
    /// and at twice that limit for a write with more spans than are stored.
    pub fn submit_share_request(&self, key: &Key, request: StateRequest) -> Result<Answer<Reply>, ResponseError> {
        let (used, limit) = (self.context.weight.load(Ordering::Relaxed), self.context.max_weight);
        let creates_key = matches!(request.plain(), StateRequest::Initialize { .. });
        let grows = match request.plain() {
            StateRequest::Write(write) if used / 2 >= limit => Some(write.spans.len()),
            _ => None,
        };
        self.call_with_limit(
            |shard| match shard.get(key) {
                None => !creates_key || used < limit,
                Some(stored) => grows.is_none_or(|spans| spans <= stored.spans.len()),
            },
            |shard, token, now| shard.submit(token, key, request, now),
        )
    }
}

impl Coordinators {
    /// Deletes the share state of the topics whose deletion this node has seen. A topic that is merely missing keeps
    /// its state, because the topic may be newer than this node's metadata.
    pub(super) fn purge_deleted_share_topics(&self) {
        if let Some(node) = self.node.upgrade() {
            let forget = |shard: &mut Shard, now| shard.forget_topics(|id| node.is_deleted(id), now);
            self.shares.for_each(|coordinator| coordinator.update_shard(forget));
        }
    }
}
