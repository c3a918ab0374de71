//! What only the groups' coordinators need of their shell.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use client::streams::TopologyDescriptionUpdateRequest;
use kafka_protocol::ResponseError;

use super::{Answer, Coordinator, Coordinators};
use crate::group::{GroupError, JOINING_EPOCH, Lookup, MetadataSource, Now, Shard, Token};
use node::Node;

/// The metadata as a node has it, for as long as there is the node.
pub(super) fn metadata_of(node: &Weak<Node>) -> MetadataSource {
    let node = node.clone();
    Box::new(move || node.upgrade().map(|node| Arc::clone(&node.image())))
}

impl Coordinator {
    /// As [`Coordinator::call`], for a request that may make the group.
    ///
    /// # Errors
    /// POLICY_VIOLATION as well: there are `weir.max.groups` of them.
    pub fn call_for(
        &self,
        group_id: &str,
        handle: impl FnOnce(&mut Shard, Token, Now),
    ) -> Result<Answer, ResponseError> {
        let kind = &self.kind;
        let has_room =
            |shard: &Shard| kind.weight.load(Ordering::Relaxed) < kind.max_weight || shard.has_group(group_id);
        self.call_admitted(has_room, handle)
    }

    /// Hands a heartbeat to the shard. Only that of a member that joins may make the group.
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
    pub fn missing_topics_tried(&self, group_id: &str, refusal: Option<&str>) {
        self.tell(|shard, _| shard.missing_topics_tried(group_id, refusal));
    }

    /// See [`Shard::store_topology_description`].
    pub fn store_topology_description(&self, request: TopologyDescriptionUpdateRequest) -> Result<(), GroupError> {
        self.read(|_| ())?;
        let mut result = Err(ResponseError::NotCoordinator.into());
        self.tell(|shard, _| result = shard.store_topology_description(request));
        result
    }

    /// Runs a lookup of its shard, without the lock, and gives that the result. It may take long: not for an I/O thread.
    pub fn look_up(&self, lookup: Lookup) {
        self.look_up_among(lookup, |_| true);
    }

    /// The same, where only some topics can match.
    pub fn look_up_among(&self, lookup: Lookup, is_seen: impl Fn(&str) -> bool) {
        let result = lookup.run_among(is_seen);
        self.tell(|shard, now| shard.looked_up(result, now));
    }
}

impl Coordinators {
    /// The coordinator of a group.
    ///
    /// # Errors
    /// NOT_COORDINATOR: the group's partition is not held here, or there is no `__consumer_offsets` yet.
    pub fn find(&self, group_id: &str) -> Result<Arc<Coordinator>, ResponseError> {
        self.groups.find(group_id)
    }

    /// A topic's offsets are removed when it is; a commit that passed its checks just before comes too late for that,
    /// and an append may have failed. So it is done once more.
    pub(super) fn remove_gone_topics(&self) {
        let gone = std::mem::take(&mut *self.gone.lock());
        let Some(node) = self.node.upgrade().filter(|_| !gone.is_empty()) else {
            return;
        };
        let image = node.image();
        for topic in gone.iter().filter(|topic| image.topic(topic).is_none()) {
            self.topic_deleted(topic);
        }
    }

    pub(super) fn topic_deleted(&self, topic: &str) {
        self.groups
            .each(|coordinator| coordinator.tell(|shard, now| shard.topic_deleted(topic, now)));
    }

    /// Looks, once it has loaded, for offsets of topics that were deleted meanwhile.
    pub(super) fn note_gone_topics(&self, coordinator: &Coordinator) {
        if let Some(node) = self.node.upgrade().filter(|_| coordinator.take_was_loaded()) {
            let image = node.image();
            let topics = coordinator.read(Shard::topics).unwrap_or_default().into_iter();
            self.gone
                .lock()
                .extend(topics.filter(|topic| image.topic(topic).is_none()));
        }
    }
}
