//! What only the share coordinators need of their shell: their limit, and the topics that are gone.

use std::sync::atomic::Ordering;

use kafka_protocol::ResponseError;

use super::{Answer, Coordinator, Coordinators};
use crate::share::Key;
use crate::share::state::{Reply, Shard, StateRequest};

impl Coordinator<Shard> {
    /// Hands a request about a key to the shard.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR. POLICY_VIOLATION for a new key at `weir.max.share.state.bytes`, and at twice as
    /// much for a write with more spans than its key has.
    pub fn ask_about(&self, key: &Key, ask: StateRequest) -> Result<Answer<Reply>, ResponseError> {
        let (held, most) = (self.kind.weight.load(Ordering::Relaxed), self.kind.max_weight);
        let makes_key = matches!(ask.plain(), StateRequest::Initialize { .. });
        let grows = match ask.plain() {
            StateRequest::Write(write) if held / 2 >= most => Some(write.spans.len()),
            _ => None,
        };
        self.call_admitted(
            |shard| match shard.get(key) {
                None => !makes_key || held < most,
                Some(stored) => grows.is_none_or(|spans| spans <= stored.spans.len()),
            },
            |shard, token, now| shard.ask(token, key, ask, now),
        )
    }
}

impl Coordinators {
    /// Only of topics whose deletion this node has seen: one that its metadata merely lacks may be newer than that.
    pub(super) fn forget_shares_of_deleted_topics(&self) {
        if let Some(node) = self.node.upgrade() {
            let forget = |shard: &mut Shard, now| shard.forget_topics(|id| node.is_deleted(id), now);
            self.shares.each(|coordinator| coordinator.tell(forget));
        }
    }
}
