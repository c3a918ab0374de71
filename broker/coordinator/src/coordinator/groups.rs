//! The parts of the coordinator runtime that are specific to groups.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::StreamsGroupTopologyDescriptionUpdateRequest;
use uuid::Uuid;

use super::{Answer, Coordinator, Coordinators};
use crate::group::{GroupError, JOINING_EPOCH, Lookup, MetadataSource, Now, Shard, Token};
use node::Node;

/// Returns a source of the node's current metadata image, which yields `None` after the node is dropped.
pub(super) fn metadata_source(node: &Weak<Node>) -> MetadataSource {
    let node = node.clone();
    Box::new(move || node.upgrade().map(|node| Arc::clone(&node.image())))
}

impl Coordinator {
    /// Like [`Coordinator::call`], for a request that may create the group.
    ///
    /// # Errors
    /// Also POLICY_VIOLATION, if a new group would exceed `weir.max.groups`.
    pub fn call_for(
        &self,
        group_id: &str,
        handle: impl FnOnce(&mut Shard, Token, Now),
    ) -> Result<Answer, ResponseError> {
        let context = &self.context;
        let is_admitted =
            |shard: &Shard| context.weight.load(Ordering::Relaxed) < context.max_weight || shard.has_group(group_id);
        self.call_with_limit(is_admitted, handle)
    }

    /// Passes a heartbeat to the shard. Only a joining member's heartbeat may create the group.
    ///
    /// # Errors
    /// As [`Coordinator::call_for`].
    pub fn call_for_member(
        &self,
        group_id: &str,
        member_epoch: i32,
        handle: impl FnOnce(&mut Shard, Token, Now),
    ) -> Result<Answer, ResponseError> {
        match member_epoch {
            JOINING_EPOCH => self.call_for(group_id, handle),
            _ => self.call(handle),
        }
    }

    /// See [`Shard::missing_topics_tried`].
    pub fn missing_topics_tried(&self, group_id: &str, error: Option<&str>) {
        self.update_shard(|shard, _| shard.missing_topics_tried(group_id, error));
    }

    /// See [`Shard::store_topology_description`].
    pub fn store_topology_description(
        &self,
        request: StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<(), GroupError> {
        self.read(|_| ())?;
        let mut result = Err(ResponseError::NotCoordinator.into());
        self.update_shard(|shard, _| result = shard.store_topology_description(request));
        result
    }

    /// Evaluates a regex lookup outside the lock and passes the result to the shard. May be slow: do not call on an I/O
    /// thread. Only topics that pass `is_visible` can match.
    pub fn look_up(&self, lookup: Lookup, is_visible: impl Fn(&str) -> bool) {
        let result = lookup.run(is_visible);
        self.update_shard(|shard, now| shard.apply_lookup(result, now));
    }
}

impl Coordinators {
    /// The coordinator of a group.
    ///
    /// # Errors
    /// NOT_COORDINATOR if the group's partition is not on this node, or `__consumer_offsets` does not exist yet.
    pub fn find(&self, group_id: &str) -> Result<Arc<Coordinator>, ResponseError> {
        self.groups.find(group_id)
    }

    /// Removes the offsets of deleted topics after a load, and once more after a deletion. The first removal can miss a
    /// commit that was validated just before the deletion, and its append can fail.
    pub(super) fn purge_deleted_topics(&self) {
        let Some(node) = self.node.upgrade() else { return };
        let has_deletions = self.has_new_deletions.swap(false, Ordering::AcqRel);
        let may_lag = node.metadata_partition().may_be_replicated();
        let purge = |shard: &mut Shard, now: Now| {
            let image = node.image();
            let is_obsolete = |name: &str, id: Uuid| {
                // In a cluster, a missing topic may be newer than this node's metadata.
                let is_known = || !may_lag || (id.is_nil() && node.reuses_topic_name(name, id));
                node.is_deleted(id) || (image.topic(name).is_none() && is_known())
            };
            shard.remove_offsets(is_obsolete, now);
        };
        self.groups.for_each(|coordinator| {
            if coordinator.take_just_loaded() || has_deletions {
                coordinator.update_shard(purge);
            }
        });
    }

    /// Removes a deleted topic from the loaded groups. If this node's metadata lags, they may already have offsets of
    /// a new topic with the same name.
    pub(super) fn topic_deleted(&self, topic: &str, topic_id: Uuid) {
        self.groups.for_each(|coordinator| {
            coordinator.update_shard(|shard, now| {
                shard.remove_offsets(|name, id| id == topic_id || (id.is_nil() && name == topic), now);
            });
            coordinator.update_shard(|shard, now| shard.forget_share_states(topic_id, now));
        });
        self.has_new_deletions.store(true, Ordering::Release);
    }
}
