//! A partition's replicas as clients see them: without the [tie-breaker](node::metadata::image::Image::tie_breaker).
//!
//! Invariant: the leader is among the replicas and in the ISR. While a tie-breaker leads, it takes the place of the listed replica
//! that is about to take over, so the replication factor and the number of replicas out of sync do not change.

use std::borrow::Cow;

use client::admin::{TIE_BREAKER_TAG, TieBreakerState};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use node::metadata::image::{Partition, Topic};
use storage::journal::GroupId;

use super::View;

/// The replicas and ISR that clients see.
pub(super) struct ListedReplicas<'p> {
    pub(super) replicas: Cow<'p, [i32]>,
    pub(super) in_sync: Cow<'p, [i32]>,
}

impl View<'_> {
    pub(super) fn listed_replicas<'p>(
        &self,
        (topic, index): (&Topic, i32),
        partition: &'p Partition,
        leader: i32,
    ) -> ListedReplicas<'p> {
        let mut replicas = Cow::Borrowed(&*partition.replicas);
        let mut in_sync = self.in_sync_replicas(topic, index, partition);
        if !self.image.has_any_tie_breakers() || !self.image.has_tie_breakers(topic.id) {
            return ListedReplicas { replicas, in_sync };
        }
        replicas = self.image.listed_replicas(GroupId::new(topic.id, index), partition);
        if partition.replicas.contains(&leader) {
            if !replicas.contains(&leader) {
                insert_tie_breaker_leader(replicas.to_mut(), &in_sync, leader);
            }
            // A local replica learns of a new leader before that leader has reported its ISR.
            if !in_sync.contains(&leader) {
                in_sync.to_mut().push(leader);
            }
        }
        in_sync.to_mut().retain(|node| replicas.contains(node));
        ListedReplicas { replicas, in_sync }
    }

    /// Adds the [`TieBreakerState`] to the partitions of a Metadata response that have one.
    pub(super) fn tag_tie_breakers(&self, described: &mut MetadataResponseTopic) {
        let Some(topic) = self.image.topic_by_id(described.topic_id) else {
            return;
        };
        for (shown, partition) in described.partitions.iter_mut().zip(&topic.partitions) {
            let group = GroupId::new(topic.id, shown.partition_index);
            let is_unlisted = |node: &i32| self.image.is_unlisted(group, *node);
            let has_one = self.image.tie_breaker(group).is_some() || partition.replicas.iter().any(is_unlisted);
            let Some(placement) = has_one.then(|| self.image.placement(group)).flatten() else {
                continue;
            };
            let mut state = TieBreakerState::new(placement.tie_breaker, placement.listed);
            let in_sync = self.in_sync_replicas(topic, group.partition, partition);
            state.is_in_sync = shown.leader_id.0 >= 0 && state.broker.is_some_and(|node| in_sync.contains(&node));
            state.counts = !self.image.tie_breaker_shares_rack(group);
            state.is_moving = partition.is_changing();
            shown.unknown_tagged_fields.insert(TIE_BREAKER_TAG, state.encode());
        }
    }
}

/// Adds a leading tie-breaker to the list, never as the preferred replica. It replaces a replica, except during a
/// reassignment, when the list is longer anyway.
fn insert_tie_breaker_leader(replicas: &mut Vec<i32>, in_sync: &[i32], leader: i32) {
    if replicas.len() == 2 {
        let successor = replicas.iter().rposition(|node| in_sync.contains(node));
        replicas.remove(successor.unwrap_or(1));
    }
    replicas.push(leader);
}
